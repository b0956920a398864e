//! Chooses the passage of a document that shows best why it matches.
//!
//! A short text is read whole. Of a long one, only the positions of the query's terms are read, and
//! then the passages around the best of them.

use std::collections::VecDeque;
use std::ops::Range;

use super::database::{Database, Result};
use super::ranking::Ranking;
use super::record::SCANNED_BYTES_MAX;
use super::text::Passage;
use super::words::terms;

/// The matches of an excerpt lie within this many bytes.
const WINDOW_BYTES: usize = 150;

/// The text that is shown before the window, and after it.
const CONTEXT_BYTES: usize = 40;

/// A passage of plain text on one line. `…` marks where it was cut.
#[derive(Clone, Debug, Default)]
pub struct Excerpt {
    /// Consecutive pieces, and for each whether it matches the query.
    pub(crate) parts: Vec<(String, bool)>,
    /// Where its first match stands. `None` for a search without words.
    pub location: Option<Location>,
}

/// A place in a document.
#[derive(Clone, Debug)]
pub struct Location {
    /// The version that was searched.
    pub version: u64,
    /// The enclosing headings, such as `Plan#Tasks`.
    pub section: Option<String>,
    /// The byte of the body at which the line starts, or in a long line one shortly before.
    pub offset: usize,
}

/// What an excerpt needs from the database.
pub(super) struct Source {
    version: u64,
    /// At least one.
    passages: Vec<Passage>,
    text: String,
    /// The best matches in the text of the whole document. `None` if `text` has to be searched.
    matches: Option<Vec<Range<usize>>>,
    /// The bytes of text and the positions that were read.
    pub(super) cost: usize,
}

impl Source {
    /// Reads up to `matches_max` positions of each term.
    pub(super) fn read(
        database: &Database,
        id: i64,
        ranking: &Ranking,
        matches_max: usize,
    ) -> Result<Self> {
        let (passages, text) = database.passages(id, 0..SCANNED_BYTES_MAX + 1)?;
        let mut source = Self {
            version: database.version(id)?,
            cost: text.len(),
            passages,
            text,
            matches: None,
        };
        if source.text.len() <= SCANNED_BYTES_MAX {
            return Ok(source);
        }
        let mut found = Vec::new();
        for (index, term) in ranking.terms.iter().enumerate() {
            let positions = database.positions(id, term, matches_max)?;
            found.extend(positions.into_iter().map(|range| (range, index)));
        }
        source.cost += found.len();
        found.sort_by_key(|(range, _)| (range.start, range.end));
        found.dedup_by(|one, other| one.0 == other.0);
        let matches = best_window(found.into_iter(), &ranking.weights);
        // The margins show whether the excerpt is cut.
        let first = matches.first().map_or(0, |range| range.start);
        let shown = first.saturating_sub(2 * CONTEXT_BYTES)..first + 2 * WINDOW_BYTES;
        (source.passages, source.text) = database.passages(id, shown)?;
        source.cost += source.text.len();
        source.matches = Some(matches);
        Ok(source)
    }

    pub(super) fn into_excerpt(mut self, ranking: &Ranking) -> Excerpt {
        let matches = self.matches.take().unwrap_or_else(|| {
            let found = terms(&self.text).filter_map(|word| {
                let term = ranking
                    .terms
                    .iter()
                    .position(|term| term.matches(&word.folded))?;
                Some((word.range, term))
            });
            best_window(found, &ranking.weights)
        });
        let base = self.passages[0].start;
        let within = |offset: usize| self.text.floor_char_boundary(offset.saturating_sub(base));
        let ranges = matches
            .iter()
            .map(|range| within(range.start)..within(range.end));
        Excerpt {
            location: Some(self.locate(matches.first().map_or(0, |range| range.start))),
            ..Excerpt::of(&self.text, ranges.collect())
        }
    }

    fn locate(&self, position: usize) -> Location {
        let passage = self
            .passages
            .iter()
            .rfind(|passage| passage.start <= position);
        let passage = passage.unwrap_or(&self.passages[0]);
        let mark = passage.marks.iter().rfind(|(start, _)| *start <= position);
        Location {
            version: self.version,
            section: passage.section.clone(),
            offset: mark.map_or(0, |(_, offset)| *offset),
        }
    }
}

impl Excerpt {
    /// Returns the passage.
    pub fn text(&self) -> String {
        self.parts.iter().map(|(text, _)| &**text).collect()
    }

    fn of(text: &str, matches: Vec<Range<usize>>) -> Self {
        let first = matches.first().map_or(0, |range| range.start);
        let last = matches.iter().map(|range| range.end).max().unwrap_or(0);

        let mut start = text.floor_char_boundary(first.saturating_sub(CONTEXT_BYTES));
        let before = &text[start..first];
        let space = || before.find(' ').filter(|_| start > 0);
        start += before.rfind('\n').or_else(space).map_or(0, |at| at + 1);
        let end = text.floor_char_boundary(first + WINDOW_BYTES + CONTEXT_BYTES);
        let mut end = end.max(last);
        if end < text.len() {
            end = text[last..end]
                .rfind([' ', '\n'])
                .map_or(end, |at| last + at);
        }

        let mut excerpt = Self::default();
        if start > 0 && !text[..start].ends_with('\n') {
            excerpt.push("…", false);
        }
        for range in matches {
            // Pairs of characters overlap.
            let from = range.start.max(start);
            excerpt.push(&text[start..from], false);
            start = range.end.max(from);
            excerpt.push(&text[from..start], true);
        }
        excerpt.push(text[start..end].trim_end(), false);
        if !text[end..].trim_start().is_empty() {
            excerpt.push("…", false);
        }
        excerpt
    }

    fn push(&mut self, text: &str, is_match: bool) {
        let text = text.replace(char::is_control, " ");
        match self.parts.last_mut() {
            Some((last, was_match)) if *was_match == is_match => last.push_str(&text),
            _ if text.is_empty() => {}
            _ => self.parts.push((text, is_match)),
        }
    }
}

/// Returns the first window whose distinct terms have the greatest sum of `weights`. Each of the
/// `matches` has the index of its term.
fn best_window(
    matches: impl Iterator<Item = (Range<usize>, usize)>,
    weights: &[f32],
) -> Vec<Range<usize>> {
    let mut window = VecDeque::<(Range<usize>, usize)>::new();
    let mut counts = vec![0_usize; weights.len()];
    let mut best = Vec::new();
    let mut best_score = 0.0;
    for (word, term) in matches {
        while let Some((range, oldest)) = window.front()
            && word.end > range.start + WINDOW_BYTES
        {
            counts[*oldest] -= 1;
            window.pop_front();
        }
        // A word that is longer than the window is cut.
        window.push_back((word.start..word.end.min(word.start + WINDOW_BYTES), term));
        counts[term] += 1;
        if counts[term] > 1 {
            continue;
        }
        let present = counts.iter().zip(weights).filter(|(count, _)| **count > 0);
        let score: f32 = present.map(|(_, weight)| weight).sum();
        if score > best_score {
            best_score = score;
            best = window.iter().map(|(range, _)| range.clone()).collect();
        }
        if !counts.contains(&0) {
            break;
        }
    }
    best
}
