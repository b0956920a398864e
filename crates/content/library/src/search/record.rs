//! What the index stores of one document. A change here needs a new format version.

use std::collections::{BTreeMap, HashMap};

use documents::{Fetched, Summary};
use unicode_normalization::UnicodeNormalization;

use super::query::PREFIX_CHARS_MIN;
use super::text::{Passage, PlainText};
use super::words::{Word, terms, words};
use crate::comments::{visible_summary, without_comments};
use crate::visit::stem;

/// A term's number of occurrences in a document is rounded down to one of these.
pub(super) const FREQUENCIES: [u32; 8] = [1, 2, 3, 5, 8, 13, 21, 34];

/// The occurrences that a word in a heading counts as, beyond the one in the text.
const HEADING_BONUS: u32 = 1;

/// A token that no word folds to. It keeps a phrase from spanning two blocks.
const BLOCK_END: &str = "¶ ";

/// Precedes the ending of a word in a title, by which `link` finds `Backlinks`.
pub(super) const INFIX: char = '§';

/// The excerpt of a text up to this length is found by reading it. A longer one has `positions`.
pub(super) const SCANNED_BYTES_MAX: usize = 4 << 10;

pub(super) struct Record {
    pub(super) title: String,
    /// Separated by commas.
    pub(super) tags: String,
    /// The body without markup and comments, one block per line.
    pub(super) text: String,
    /// The parts in which `text` is stored.
    pub(super) passages: Vec<Passage>,
    /// Where each term occurs in a long text.
    pub(super) positions: BTreeMap<String, Positions>,
    /// The number of terms in `text`.
    pub(super) length: u32,
    /// The terms of the title, file name, tags and aliases, and the infixes of the first two.
    pub(super) names: String,
    /// The distinct terms of the text, for each of [`FREQUENCIES`].
    pub(super) terms: [String; FREQUENCIES.len()],
    /// The words of the names and the text, in order.
    pub(super) sequence: String,
}

/// The occurrences of a term, each as its distance from the previous one and its length.
#[derive(Default)]
pub(super) struct Positions {
    pub(super) encoded: Vec<u8>,
    last_start: usize,
}

impl Positions {
    fn push(&mut self, word: &Word) {
        let occurrence = (word.range.start - self.last_start, word.range.len());
        let written = postcard::to_extend(&occurrence, &mut self.encoded);
        written.expect("a vector takes any bytes");
        self.last_start = word.range.start;
    }
}

impl Record {
    pub(super) fn of(fetched: &Fetched) -> Self {
        let summary = visible_summary(fetched);
        let body = String::from_utf8_lossy(&fetched.body);
        let start = body.len() - Summary::text(&fetched.body).len();
        let PlainText {
            text,
            headings,
            passages,
            ..
        } = PlainText::of(&body, start, &summary.text);
        let title = without_comments(&summary.title);
        let mut names = vec![stem(&title), stem(fetched.path.name())];
        let infixes = infixes(&String::from_iter(names.join(" ").nfc()));
        let others = summary.tags.iter().chain(&summary.aliases);
        names.extend(others.map(String::as_str));
        let names = String::from_iter(without_comments(&names.join("\n")).nfc());

        let mut counts = HashMap::<String, u32>::new();
        let mut length = 0;
        let mut positions = HashMap::<String, Positions>::new();
        for term in terms(&text) {
            if text.len() > SCANNED_BYTES_MAX {
                positions
                    .entry(term.folded.clone())
                    .or_default()
                    .push(&term);
            }
            *counts.entry(term.folded).or_default() += 1;
            length += 1;
        }
        for term in terms(&headings) {
            *counts.entry(term.folded).or_default() += HEADING_BONUS;
        }
        let mut by_frequency = <[String; FREQUENCIES.len()]>::default();
        for (term, count) in &counts {
            let level = FREQUENCIES.partition_point(|frequency| frequency <= count) - 1;
            by_frequency[level].extend([term, " "]);
        }
        let mut sequence = String::new();
        for line in names.lines().chain(text.lines()) {
            words(line).for_each(|word| sequence.extend([&word.folded, " "]));
            sequence.push_str(BLOCK_END);
        }
        Self {
            names: infixes + &String::from_iter(terms(&names).map(|term| term.folded + " ")),
            title,
            tags: summary.tags.join(","),
            text,
            passages,
            positions: positions.into_iter().collect(),
            length,
            terms: by_frequency,
            sequence,
        }
    }
}

/// Returns the endings of each word that are long enough to be searched for.
fn infixes(title: &str) -> String {
    let mut infixes = String::new();
    for word in words(title) {
        let starts = word.folded.char_indices().rev().skip(PREFIX_CHARS_MIN - 1);
        for (start, _) in starts.filter(|(start, _)| *start > 0) {
            infixes.push(INFIX);
            infixes.extend([&word.folded[start..], " "]);
        }
    }
    infixes
}
