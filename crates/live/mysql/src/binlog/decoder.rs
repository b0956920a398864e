//! Turns the parts of each transaction into a commit. One that is malformed invalidates every
//! captured table.

use std::sync::Arc;

use database::{Commit, Error};

use super::assembler::Transaction;
use super::coverage::Coverage;
use super::framer::{Ending, Event, Framer, Kind, Part};
use super::rows::Changes;
use super::statement::invalidated_by;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Decoded {
    pub(crate) commit: Commit,
    pub(crate) ending: Ending,
}

/// Decodes events as they arrive.
#[derive(Debug)]
pub(crate) struct Decoder {
    framer: Framer,
    bytes_max: usize,
    open: Option<Open>,
}

#[derive(Debug)]
struct Open {
    /// What the stream covered at its first event.
    first_coverage: Arc<Coverage>,
    bytes_max: usize,
    changes: Changes,
}

impl Decoder {
    /// Decodes from `position`, which is between transactions. A commit's changes take at most
    /// `bytes_max`.
    pub(crate) const fn new(position: u64, bytes_max: usize) -> Self {
        Self {
            framer: Framer::new(position),
            bytes_max,
            open: None,
        }
    }

    /// Returns the commit that `event` ends. Fails with [`Error::SchemaChanged`] at DDL that may
    /// concern `coverage`, since rows are decoded by the positions of their columns.
    pub(crate) fn push(
        &mut self,
        event: Event<'_>,
        coverage: &Arc<Coverage>,
    ) -> Result<Option<Decoded>, Error> {
        let (part, ending) = self.framer.push(event)?;
        let begin = || Open::new(coverage, self.bytes_max);
        if let Some(part) = part {
            self.open.get_or_insert_with(begin).add(&part, coverage)?;
        }
        Ok(ending.map(|ending| {
            let open = self.open.take().unwrap_or_else(begin);
            open.finish(self.framer.committed(), ending, coverage)
        }))
    }
}

/// Like [`Decoder::push`], for all events of a transaction.
pub(crate) fn decode(
    transaction: &Transaction,
    coverage: &Arc<Coverage>,
    bytes_max: usize,
) -> Result<Decoded, Error> {
    let mut open = Open::new(coverage, bytes_max);
    for part in &transaction.parts {
        open.add(part, coverage)?;
    }
    Ok(open.finish(transaction.seq, transaction.ending, coverage))
}

impl Open {
    fn new(coverage: &Arc<Coverage>, bytes_max: usize) -> Self {
        Self {
            first_coverage: coverage.clone(),
            bytes_max,
            changes: Changes::default(),
        }
    }

    fn add(&mut self, part: &Part<'_>, coverage: &Coverage) -> Result<(), Error> {
        let changes = &mut self.changes;
        let understood = match part {
            Part::TableMap(body) => changes.map_table(body, coverage),
            Part::Rows { type_code, body } => match Kind::of(*type_code) {
                Kind::Rows(operation, format) => {
                    changes.add_rows(body, operation, format, self.bytes_max)
                }
                _ => None,
            },
            Part::Doubt => {
                changes.doubt();
                Some(())
            }
            Part::AnyWrite => None,
            Part::Statement { database, sql } => {
                changes.invalidate(&invalidated_by(sql, database, coverage)?);
                Some(())
            }
            Part::AnyStatement => return Err(Error::SchemaChanged),
        };
        if understood.is_none() {
            changes.invalidate(&coverage.captured);
        }
        Ok(())
    }

    fn finish(mut self, seq: u64, ending: Ending, coverage: &Arc<Coverage>) -> Decoded {
        if !Arc::ptr_eq(&self.first_coverage, coverage) {
            // It may have skipped rows of the tables that have been added since it began.
            let added = coverage.captured.difference(&self.first_coverage.captured);
            self.changes.invalidate(added);
        }
        let commit = Commit {
            is_visible: ending == Ending::Bookkeeping,
            ..self.changes.into_commit(seq, coverage)
        };
        Decoded { commit, ending }
    }
}
