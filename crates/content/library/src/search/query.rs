//! Parses a search: words, `prefixes*` and `"phrases"`. All other punctuation separates words.

use std::collections::HashSet;

use thiserror::Error;
use unicode_normalization::UnicodeNormalization;

use super::english;
use super::words::{Word, words};
use crate::limits::{PHRASE_WORDS_MAX, QUERY_BYTES_MAX};

/// A word of this many characters also matches the beginnings of words in a body. Shorter ones
/// would match too much, and do so only in titles, tags and aliases.
pub(super) const PREFIX_CHARS_MIN: usize = 4;

/// The same for a word that ends with `*`.
const STARRED_CHARS_MIN: usize = 2;

/// A full-text search.
#[derive(Clone, Debug, Default)]
pub struct SearchQuery {
    /// Distinct. Without phrases, a document must match one of them.
    pub(super) terms: Vec<Term>,
    /// Words separated by spaces. A document must contain each phrase.
    pub(super) phrases: Vec<String>,
    /// True for `*` and for a blank query.
    pub(super) matches_all: bool,
}

/// One word of a query.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Term {
    pub(super) word: String,
    /// The word and its inflections.
    pub(super) forms: Vec<String>,
    pub(super) prefix: Prefix,
}

/// Where a term also matches the beginnings of words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Prefix {
    Anywhere,
    InNames,
    Nowhere,
}

/// A query that exceeds a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum QueryTooLong {
    /// The whole query is too long.
    #[error("a search can have at most {QUERY_BYTES_MAX} bytes; shorten it")]
    Bytes,
    /// Its phrases are too long.
    #[error(
        "the quoted phrases of a search can have at most {PHRASE_WORDS_MAX} words, or characters \
         in scripts without spaces; shorten them, or remove the quotes"
    )]
    Phrases,
}

impl SearchQuery {
    /// Parses any text that is short enough. A quote that is not closed extends to the end.
    pub fn parse(text: &str) -> Result<Self, QueryTooLong> {
        if text.len() > QUERY_BYTES_MAX {
            return Err(QueryTooLong::Bytes);
        }
        let text = String::from_iter(text.nfc());
        let mut query = Self {
            matches_all: matches!(text.trim(), "" | "*"),
            ..Self::default()
        };
        let mut phrase_words = 0;
        let mut seen = HashSet::new();
        for (index, part) in text.split(['"', '“', '”', '„']).enumerate() {
            let words = Vec::from_iter(words(part));
            let is_phrase = index % 2 == 1 && !words.is_empty();
            if is_phrase {
                phrase_words += words.len();
                let folded = Vec::from_iter(words.iter().map(|word| &*word.folded));
                query.phrases.push(folded.join(" "));
            }
            for word in paired(&words) {
                let term = Term::new(word, part, is_phrase);
                if seen.insert(term.clone()) {
                    query.terms.push(term);
                }
            }
        }
        if !query.terms.iter().all(Term::is_stop_word) {
            query.terms.retain(|term| !term.is_stop_word());
        }
        if phrase_words > PHRASE_WORDS_MAX {
            return Err(QueryTooLong::Phrases);
        }
        Ok(query)
    }
}

impl Term {
    fn new(word: Word, text: &str, is_in_phrase: bool) -> Self {
        let is_starred = text[word.range.end..].starts_with('*');
        let chars_min = if is_starred {
            STARRED_CHARS_MIN
        } else {
            PREFIX_CHARS_MIN
        };
        let prefix = if is_in_phrase || word.is_unspaced {
            Prefix::Nowhere
        } else if word.folded.chars().count() >= chars_min {
            Prefix::Anywhere
        } else {
            Prefix::InNames
        };
        Self {
            forms: english::forms(&word.folded),
            word: word.folded,
            prefix,
        }
    }

    /// True if the term matches this word of a body.
    pub(super) fn matches(&self, word: &str) -> bool {
        word.bytes().next() == self.word.bytes().next()
            && (self.prefix == Prefix::Anywhere && word.starts_with(&self.word)
                || self.forms.iter().any(|form| form == word))
    }

    /// `the*` is a prefix, and not the article.
    fn is_stop_word(&self) -> bool {
        let is_starred = self.prefix == Prefix::Anywhere && self.word.len() < PREFIX_CHARS_MIN;
        !is_starred && english::is_stop_word(&self.word)
    }
}

/// Replaces each run of characters in a script without spaces with its pairs.
fn paired(words: &[Word]) -> Vec<Word> {
    let mut terms = Vec::new();
    let mut is_covered = false;
    for (index, word) in words.iter().enumerate() {
        let pair = words.get(index + 1).and_then(|next| word.pair(next));
        if !is_covered && pair.is_none() {
            terms.push(word.clone());
        }
        is_covered = pair.is_some();
        terms.extend(pair);
    }
    terms
}
