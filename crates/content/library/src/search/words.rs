//! Splits text into the terms that are indexed and searched for.
//!
//! Chinese, Japanese and some other scripts have no spaces, so each of their characters is a word,
//! and each pair of neighbours is a term too: `Café 東京都` has the terms `cafe`, `東`, `京`, `東京`,
//! `都` and `京都`. Invisible characters, such as soft hyphens, do not end a word. A change here
//! needs a new format version of the index.

use std::ops::Range;

use documents::is_invisible;
use unicode_normalization::char::is_combining_mark;

/// Longer words are compared by their beginnings.
const WORD_BYTES_MAX: usize = 64;

/// The zero-width space and non-joiner, which mark the parts of a compound, as in Persian.
const PART_SEPARATORS: [char; 2] = ['\u{200b}', '\u{200c}'];

/// A word, or a pair of characters.
#[derive(Clone, Debug)]
pub(super) struct Word {
    /// Without case and accents. Its ASCII characters are letters and digits, so FTS5 reads it as
    /// one token, and it cannot contain query syntax.
    pub(super) folded: String,
    /// Its bytes in the text.
    pub(super) range: Range<usize>,
    pub(super) is_unspaced: bool,
}

impl Word {
    /// Joins this character and the `next`, if they are neighbours in a script without spaces.
    pub(super) fn pair(&self, next: &Self) -> Option<Self> {
        let is_pair = self.is_unspaced && next.is_unspaced && self.range.end == next.range.start;
        is_pair.then(|| Self {
            folded: format!("{}{}", self.folded, next.folded),
            range: self.range.start..next.range.end,
            is_unspaced: true,
        })
    }

    /// Returns the parts of this word of `text`, if it has several.
    fn parts(&self, text: &str) -> Vec<Self> {
        let mut parts = Vec::new();
        let whole = &text[self.range.clone()];
        if self.is_unspaced || whole.is_ascii() || !whole.contains(PART_SEPARATORS) {
            return parts;
        }
        let mut start = self.range.start;
        for part in whole.split_inclusive(PART_SEPARATORS) {
            parts.extend(words(part).map(|word| Self {
                range: start + word.range.start..start + word.range.end,
                ..word
            }));
            start += part.len();
        }
        parts.retain(|part| part.folded != self.folded);
        parts
    }
}

/// Returns the words of `text`, which must be in Unicode form NFC.
pub(super) fn words(text: &str) -> impl Iterator<Item = Word> {
    let mut characters = text.char_indices().peekable();
    let words = std::iter::from_fn(move || {
        let (start, first) = characters.find(|(_, next)| is_letter(*next) || is_unspaced(*next))?;
        let is_unspaced = is_unspaced(first);
        let continues =
            |next: char| is_mark(next) || is_invisible(next) || !is_unspaced && is_letter(next);
        while characters.next_if(|(_, next)| continues(*next)).is_some() {}
        let end = characters.peek().map_or(text.len(), |(end, _)| *end);
        let mut folded = documents::fold(&text[start..end]);
        folded.retain(|letter| letter.is_ascii_alphanumeric() || !letter.is_ascii());
        folded.truncate(folded.floor_char_boundary(WORD_BYTES_MAX));
        Some(Word {
            folded,
            range: start..end,
            is_unspaced,
        })
    });
    words.filter(|word| !word.folded.is_empty())
}

/// Returns the words of `text`, their parts and its pairs of characters, ordered by their starts.
pub(super) fn terms(text: &str) -> impl Iterator<Item = Word> {
    let mut words = words(text).peekable();
    let groups = std::iter::from_fn(move || {
        let word = words.next()?;
        let pair = words.peek().and_then(|next| word.pair(next));
        let parts = word.parts(text);
        Some(std::iter::once(word).chain(pair).chain(parts))
    });
    groups.flatten()
}

fn is_letter(character: char) -> bool {
    character.is_alphanumeric() && !is_unspaced(character)
}

/// Includes the voicing marks of half-width katakana, which Unicode counts as letters.
fn is_mark(character: char) -> bool {
    !character.is_ascii()
        && (is_combining_mark(character) || matches!(character, '\u{ff9e}' | '\u{ff9f}'))
}

/// Korean has spaces, but attaches particles to its words.
fn is_unspaced(character: char) -> bool {
    match character {
        // Symbols and emoji.
        '\u{2600}'..='\u{27bf}' | '\u{2b00}'..='\u{2bff}' | '\u{1f000}'..='\u{1faff}' => true,
        // Thai, Lao, Myanmar and Khmer.
        '\u{e00}'..='\u{eff}' | '\u{1000}'..='\u{109f}' | '\u{1780}'..='\u{17ff}'
        // Kana, ideographs and Hangul.
        | '\u{3000}'..='\u{9fff}' | '\u{ac00}'..='\u{d7af}' | '\u{f900}'..='\u{faff}'
        | '\u{ff66}'..='\u{ff9f}' | '\u{20000}'..='\u{3ffff}' => character.is_alphanumeric(),
        _ => false,
    }
}
