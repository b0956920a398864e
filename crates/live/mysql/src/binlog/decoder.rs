//! Groups the events of the binary log into commits.
//!
//! ```text
//! MySQL                 MariaDB
//! GTID                  GTID           a transaction begins; the GTID can be anonymous
//! QUERY "BEGIN"                        without this, or MariaDB's flag, one statement is all of it
//! TABLE_MAP tasks       the same       the table gets a number, and its columns their lengths
//! UPDATE_ROWS           the same       its rows before and after
//! XID                   the same       the commit, whose position is where this event ends
//! ROTATE binlog.8       the same       an empty commit, which only advances the position
//! ```
//!
//! An event that is unknown or malformed invalidates every captured table.

use std::sync::Arc;

use database::{Commit, Error};

use super::coverage::Coverage;
use super::position;
use super::reader::Reader;
use super::rows::{Changes, Format, Operation};
use super::statement::{Effect, effect};

/// Of MariaDB's GTID event: no XID or COMMIT follows the next statement.
const STANDALONE_FLAG: u8 = 1;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Event<'a> {
    pub(crate) type_code: u8,
    /// The low bits of the offset at which it ends. It is 0 if the server has made the event up,
    /// and inside a compressed transaction.
    pub(crate) end: u32,
    /// Without the header and the checksum.
    pub(crate) body: &'a [u8],
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Decoded {
    pub(crate) commit: Commit,
    pub(crate) ending: Ending,
}

/// The event that has ended a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// That of an InnoDB transaction.
    Xid,
    XaCommit,
    /// Any other end of a write.
    Statement,
    /// One that belongs to no transaction.
    Bookkeeping,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Gtid,
    MariadbGtid,
    Query,
    /// Its text is unknown, so it can be DDL.
    CompressedQuery,
    TableMap,
    Rows(Operation, Format),
    Xid,
    XaPrepare,
    Rotate,
    /// Its offset is not its own.
    Heartbeat,
    Harmless,
    Unknown,
}

#[derive(Debug)]
pub(crate) struct Decoder {
    /// Where the last event has ended.
    position: u64,
    /// That of the last commit.
    committed: u64,
    bytes_max: usize,
    open: Option<Transaction>,
}

#[derive(Debug)]
struct Transaction {
    /// What the stream covered at its first event.
    first_coverage: Arc<Coverage>,
    /// True if its first statement ends it.
    is_standalone: bool,
    changes: Changes,
}

impl Kind {
    const fn of(type_code: u8) -> Self {
        match type_code {
            2 => Self::Query,
            4 => Self::Rotate,
            16 => Self::Xid,
            19 => Self::TableMap,
            23 => Self::Rows(Operation::Insert, Format::Version1),
            24 => Self::Rows(Operation::Update, Format::Version1),
            25 => Self::Rows(Operation::Delete, Format::Version1),
            30 => Self::Rows(Operation::Insert, Format::Version2),
            31 => Self::Rows(Operation::Update, Format::Version2),
            32 => Self::Rows(Operation::Delete, Format::Version2),
            166 | 169 => Self::Rows(Operation::Insert, Format::Opaque),
            39 | 167 | 170 => Self::Rows(Operation::Update, Format::Opaque),
            168 | 171 => Self::Rows(Operation::Delete, Format::Opaque),
            27 | 41 => Self::Heartbeat,
            33 | 34 | 42 => Self::Gtid,
            38 => Self::XaPrepare,
            162 => Self::MariadbGtid,
            165 => Self::CompressedQuery,
            // A file's header and end; the context of a statement; Group Replication's records;
            // and a compressed transaction, whose events the library passes on after it.
            3 | 15 | 35 | 161 | 163 | 164 | 5 | 13 | 14 | 28 | 29 | 160 | 36 | 37 | 40 => {
                Self::Harmless
            }
            _ => Self::Unknown,
        }
    }
}

impl Decoder {
    /// Decodes from `position`, which is between transactions. A commit's changes take at most
    /// `bytes_max`.
    pub(crate) const fn new(position: u64, bytes_max: usize) -> Self {
        Self {
            position,
            committed: position,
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
        let kind = Kind::of(event.type_code);
        self.advance(kind, event)?;
        let (mut transaction, ending) = match (self.open.take(), kind) {
            (None, Kind::Rotate | Kind::Heartbeat | Kind::Harmless) => {
                let commit = Commit {
                    seq: self.position,
                    is_visible: true,
                    ..Commit::default()
                };
                let has_advanced = self.position > self.committed;
                self.committed = self.position;
                let ending = Ending::Bookkeeping;
                return Ok(has_advanced.then_some(Decoded { commit, ending }));
            }
            // The events that would have ended it were lost.
            (Some(_), Kind::Gtid | Kind::MariadbGtid) => return Err(discontinuity()),
            (open, _) => {
                let mut transaction = open.unwrap_or_else(|| Transaction::new(coverage));
                let ending = transaction.push(kind, event.body, coverage, self.bytes_max)?;
                (transaction, ending)
            }
        };
        let Some(ending) = ending else {
            self.open = Some(transaction);
            return Ok(None);
        };
        if self.position <= std::mem::replace(&mut self.committed, self.position) {
            return Err(discontinuity());
        }
        if !Arc::ptr_eq(&transaction.first_coverage, coverage) {
            // It may have skipped rows of the tables that have been added since it began.
            let added = coverage
                .captured
                .difference(&transaction.first_coverage.captured);
            transaction.changes.invalidate(added);
        }
        let commit = transaction.changes.into_commit(self.position);
        Ok(Some(Decoded { commit, ending }))
    }

    fn advance(&mut self, kind: Kind, event: Event<'_>) -> Result<(), Error> {
        match kind {
            _ if event.end == 0 => {}
            Kind::Heartbeat => {}
            Kind::Rotate => {
                let mut reader = Reader(event.body);
                let offset = reader.integer(8).ok_or_else(discontinuity)?;
                let next = position(&String::from_utf8_lossy(reader.0), offset);
                let next = next.filter(|next| *next > self.position);
                self.position = next.ok_or_else(discontinuity)?;
            }
            _ => {
                // The offset wraps around at 4 GiB. No event is half as long.
                let len = event.end.wrapping_sub(self.position as u32).cast_signed();
                self.position += u64::try_from(len).unwrap_or(0);
            }
        }
        Ok(())
    }
}

impl Transaction {
    fn new(coverage: &Arc<Coverage>) -> Self {
        Self {
            first_coverage: coverage.clone(),
            is_standalone: true,
            changes: Changes::default(),
        }
    }

    /// Returns how `body` ends the transaction, if it does.
    fn push(
        &mut self,
        kind: Kind,
        body: &[u8],
        coverage: &Coverage,
        bytes_max: usize,
    ) -> Result<Option<Ending>, Error> {
        let understood = match kind {
            Kind::Gtid | Kind::Rotate | Kind::Heartbeat | Kind::Harmless => Some(()),
            Kind::MariadbGtid => {
                let flags = body.get(12).ok_or_else(discontinuity)?;
                self.is_standalone = flags & STANDALONE_FLAG != 0;
                Some(())
            }
            Kind::Query => return self.push_query(body, coverage),
            Kind::CompressedQuery => return Err(Error::SchemaChanged),
            Kind::TableMap => self.changes.map_table(body, coverage),
            Kind::Rows(operation, format) => {
                self.changes.add_rows(body, operation, format, bytes_max)
            }
            Kind::Xid => return Ok(Some(Ending::Xid)),
            // MySQL also logs a commit in one phase so.
            Kind::XaPrepare => {
                self.changes.doubt();
                return Ok(Some(Ending::Statement));
            }
            Kind::Unknown => None,
        };
        if understood.is_none() {
            self.changes.invalidate(&coverage.captured);
            return Ok(self.is_standalone.then_some(Ending::Statement));
        }
        Ok(None)
    }

    fn push_query(&mut self, body: &[u8], coverage: &Coverage) -> Result<Option<Ending>, Error> {
        let (database, sql) = parse_query(body).ok_or(Error::SchemaChanged)?;
        let database = String::from_utf8_lossy(database);
        match effect(&String::from_utf8_lossy(sql), &database, coverage) {
            Effect::Begin => self.is_standalone = false,
            Effect::Commit => return Ok(Some(Ending::Statement)),
            Effect::Rollback => {
                self.changes.doubt();
                return Ok(Some(Ending::Statement));
            }
            Effect::PartialRollback => self.changes.doubt(),
            Effect::XaCommit => {
                self.changes.invalidate(&coverage.captured);
                return Ok(Some(Ending::XaCommit));
            }
            Effect::Invalidate(tables) => self.changes.invalidate(&tables),
            Effect::SchemaChange => return Err(Error::SchemaChanged),
        }
        Ok(self.is_standalone.then_some(Ending::Statement))
    }
}

/// Returns the default database and the text.
fn parse_query(body: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut reader = Reader(body);
    let _thread_and_duration = reader.bytes(8)?;
    let database_len = reader.byte()?;
    let _error_code = reader.bytes(2)?;
    let _session = reader.prefixed(2)?;
    let database = reader.bytes(database_len.into())?;
    let _terminator = reader.byte()?;
    Some((database, reader.0))
}

fn discontinuity() -> Error {
    Error::Unavailable("the binary log does not continue where it was".into())
}
