//! Ranks the documents that one caller can read with BM25, plus a bonus for a match in a name.
//!
//! Permissions come first: the number of documents, their average length and each term's rarity are
//! computed from the readable documents alone. The result is what it would be without the others.
//!
//! Among 100 notes, a search for "recover note" finds `note` in 80 and `recover` in 3. Their
//! weights are ln(1 + 20.5 / 80.5) = 0.2 and ln(1 + 97.5 / 3.5) = 3.4. A note of average length
//! scores a term's weight once for one occurrence, and at most three times for many.

use std::ops::ControlFlow;

use documents::{Lookup, Match};
use views::CanRead;
use wire::limits::LOOKUP_ROWS_MAX;

use super::database::{Database, Document, LEVELS, Result};
use super::query::{PREFIX_CHARS_MIN, Prefix, SearchQuery, Term};
use super::record::{FREQUENCIES, INFIX};
use crate::limits::QUERY_TERMS_MAX;

/// BM25's parameters: how slowly repetitions stop counting, and how much length matters.
const K1: f32 = 2.0;
const B: f32 = 0.75;

/// A term in the title, file name, tags or aliases adds its weight this many times.
const NAME_BONUS: f32 = 1.5;

/// What a word counts as if only a part of it matches.
const PREFIX_SHARE: f32 = 0.5;

/// Terms with this many matches count as equally common, which bounds the cost of a long query.
const COMMON_MATCHES_MIN: usize = 128;

pub(super) struct Ranking {
    /// The best matches and their ids, up to one more than the limit.
    pub(super) matches: Vec<(i64, Match)>,
    /// The terms that were looked for.
    pub(super) terms: Vec<Term>,
    /// The weight of each term.
    pub(super) weights: Vec<f32>,
}

/// The working memory of a search, which the next one reuses. Otherwise the allocator would keep
/// megabytes for each thread that has ever searched.
#[derive(Debug, Default)]
pub(super) struct Scratch {
    /// One for each of the database's documents. The other fields have indexes into both.
    entries: Vec<Entry>,
    /// The documents that have the current term.
    found: Vec<usize>,
    /// The documents that match the query.
    candidates: Vec<usize>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    is_readable: bool,
    score: f32,
    count: Count,
}

/// How often the current term occurs in one document.
#[derive(Clone, Copy, Debug, Default)]
struct Count {
    is_found: bool,
    in_text: f32,
    in_text_as_part: f32,
    in_names: f32,
}

pub(super) fn rank(
    database: &Database,
    scratch: &mut Scratch,
    query: &SearchQuery,
    lookup: &Lookup,
    can_read: CanRead<'_>,
) -> Result<Ranking> {
    let mut ranker = Ranker::new(database, scratch, can_read);
    let is_narrowed = lookup.has_filter() || !query.phrases.is_empty();
    let mut weights = Vec::new();
    let terms = ranker.rarest(&query.terms)?;
    for term in &terms {
        ranker.count_term(term, is_narrowed)?;
        weights.push(ranker.add_scores());
    }
    if !query.phrases.is_empty() {
        let phrases = query.phrases.iter().map(|phrase| format!("\"{phrase}\""));
        ranker.count("phrases", &Vec::from_iter(phrases).join(" AND "), |_, _| {})?;
        ranker.scratch.candidates.clear();
        ranker.scratch.candidates.append(&mut ranker.scratch.found);
    }
    let matches = ranker.best_matches(lookup)?;
    Ok(Ranking {
        matches,
        terms,
        weights,
    })
}

/// One search. After a pass over the permissions, a term costs only as much as its matches.
struct Ranker<'a> {
    database: &'a Database,
    scratch: &'a mut Scratch,
    readable_count: usize,
    average_length: f32,
}

impl<'a> Ranker<'a> {
    fn new(database: &'a Database, scratch: &'a mut Scratch, can_read: CanRead<'_>) -> Self {
        scratch.found.clear();
        scratch.candidates.clear();
        scratch.entries.clear();
        let mut readable_count = 0;
        let mut length = 0;
        for document in &database.documents {
            let is_readable = can_read(&document.path);
            if is_readable {
                readable_count += 1;
                length += u64::from(document.length);
            }
            scratch.entries.push(Entry {
                is_readable,
                ..Entry::default()
            });
        }
        Self {
            database,
            scratch,
            readable_count,
            average_length: (length as f32 / readable_count.max(1) as f32).max(1.0),
        }
    }

    /// Returns up to [`QUERY_TERMS_MAX`] terms: those with the fewest readable matches. Terms
    /// without any come last, as they can only match the beginning of a word.
    fn rarest(&self, terms: &[Term]) -> Result<Vec<Term>> {
        if terms.len() <= QUERY_TERMS_MAX {
            return Ok(terms.to_vec());
        }
        let mut counted = Vec::new();
        for term in terms {
            let forms = Vec::from_iter(term.forms.iter().map(|form| format!("\"{form}\"")));
            let forms = forms.join(" OR ");
            let count = match self.count_rows("terms", LEVELS, &forms)? {
                0 => self.count_rows("names", 1, &forms)?,
                count => count,
            };
            counted.push((count, term));
        }
        counted.sort_by_key(|(count, _)| (*count == 0, *count));
        counted.truncate(QUERY_TERMS_MAX);
        Ok(counted.into_iter().map(|(_, term)| term.clone()).collect())
    }

    /// Counts readable matches, up to [`COMMON_MATCHES_MIN`].
    fn count_rows(&self, table: &str, levels: i64, expression: &str) -> Result<usize> {
        let documents = &self.database.documents;
        let mut rows = 0;
        self.database.for_each_match(table, expression, |rowid| {
            let found = documents.binary_search_by_key(&(rowid / levels), |document| document.id);
            rows += usize::from(found.is_ok_and(|index| self.scratch.entries[index].is_readable));
            if rows < COMMON_MATCHES_MIN {
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(rows)
    }

    fn count_term(&mut self, term: &Term, is_narrowed: bool) -> Result<()> {
        // One query for each form is faster than their disjunction.
        let forms = Vec::from_iter(term.forms.iter().map(|form| format!("\"{form}\"")));
        for form in &forms {
            self.count("terms", form, |count, frequency| count.in_text += frequency)?;
        }
        // Prefixes cost several times as much, and whole words already fill the largest page.
        let is_common = |matches: usize| !is_narrowed && matches > LOOKUP_ROWS_MAX;
        let mut parts = format!("\"{}\" *", term.word);
        if term.prefix == Prefix::Anywhere && !is_common(self.scratch.found.len()) {
            self.count("terms", &parts, |count, frequency| {
                count.in_text_as_part += frequency;
            })?;
        }
        if term.word.chars().count() >= PREFIX_CHARS_MIN {
            parts += &format!(" OR \"{INFIX}{}\" *", term.word);
        }
        let named = self.count("names", &forms.join(" OR "), |count, _| {
            count.in_names = 1.0
        })?;
        if term.prefix != Prefix::Nowhere && !is_common(named) {
            self.count("names", &parts, |count, _| {
                count.in_names = count.in_names.max(PREFIX_SHARE);
            })?;
        }
        Ok(())
    }

    /// Marks each readable match as found, and passes its count and frequency to `update`. Only
    /// `terms` counts repetitions, and can have several rows for a document. Returns the number of
    /// readable rows.
    fn count(
        &mut self,
        table: &str,
        expression: &str,
        update: fn(&mut Count, f32),
    ) -> Result<usize> {
        let levels = if table == "terms" { LEVELS } else { 1 };
        let documents = self.database.documents.as_slice();
        let Scratch { entries, found, .. } = &mut *self.scratch;
        let mut index = 0;
        let mut rows = 0;
        self.database.for_each_match(table, expression, |rowid| {
            let id = rowid / levels;
            index = seek(documents, index, id);
            if index < documents.len() && documents[index].id == id && entries[index].is_readable {
                let count = &mut entries[index].count;
                if !count.is_found {
                    count.is_found = true;
                    found.push(index);
                }
                update(count, FREQUENCIES[(rowid % levels) as usize] as f32);
                rows += 1;
            }
            ControlFlow::Continue(())
        })?;
        Ok(rows)
    }

    /// Moves the current term's counts into the scores, and returns its weight.
    fn add_scores(&mut self) -> f32 {
        let found = self.scratch.found.len() as f32;
        let weight = ((self.readable_count as f32 - found + 0.5) / (found + 0.5)).ln_1p();
        while let Some(index) = self.scratch.found.pop() {
            let entry = &mut self.scratch.entries[index];
            if entry.score == 0.0 {
                self.scratch.candidates.push(index);
            }
            let count = std::mem::take(&mut entry.count);
            let frequency = count.in_text.max(PREFIX_SHARE * count.in_text_as_part);
            let length = self.database.documents[index].length as f32;
            let length = 1.0 - B + B * length / self.average_length;
            let in_text = frequency * (K1 + 1.0) / (frequency + K1 * length);
            entry.score += weight * (in_text + NAME_BONUS * count.in_names);
        }
        weight
    }

    /// Sorts only as many candidates as the filter of `lookup` needs, in batches of growing size.
    fn best_matches(&mut self, lookup: &Lookup) -> Result<Vec<(i64, Match)>> {
        let documents = &self.database.documents;
        let entries = &self.scratch.entries;
        let order = |one: &usize, other: &usize| {
            let by_score = entries[*other].score.total_cmp(&entries[*one].score);
            by_score.then_with(|| documents[*one].path.cmp(&documents[*other].path))
        };
        let mut matches = Vec::new();
        let mut rest = self.scratch.candidates.as_mut_slice();
        let mut batch_len = lookup.limit() + 1;
        while !rest.is_empty() {
            batch_len = batch_len.min(rest.len());
            rest.select_nth_unstable_by(batch_len - 1, order);
            let (batch, later) = rest.split_at_mut(batch_len);
            batch.sort_unstable_by(order);
            for index in batch {
                let Document { id, path, .. } = &documents[*index];
                let row = self.database.select(*id, path, lookup)?;
                matches.extend(row.map(|row| (*id, row)));
                if matches.len() > lookup.limit() {
                    return Ok(matches);
                }
            }
            rest = later;
            batch_len *= 8;
        }
        Ok(matches)
    }
}

/// Returns the first index from `start` whose id is at least `id`.
///
/// If id 10 is at `start`, id 13 is three places further, or nearer if 11 or 12 was removed.
fn seek(documents: &[Document], start: usize, id: i64) -> usize {
    let distance = documents.get(start).map_or(0, |first| id - first.id);
    let end = documents.len().min(start + distance.max(0) as usize);
    if end < documents.len() && documents[end].id == id {
        return end;
    }
    start + documents[start..end].partition_point(|document| document.id < id)
}
