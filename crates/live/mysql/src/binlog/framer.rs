//! Finds where transactions end, and which of their events matter. It needs no schema.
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

use std::borrow::Cow;

use database::Error;
use serde::{Deserialize, Serialize};

use super::position;
use super::reader::Reader;
use super::rows::{Format, Operation};
use super::statement::{Class, classify};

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

/// What an event adds to its transaction. A cluster stores it, so its encoding is a format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Part<'a> {
    TableMap(Cow<'a, [u8]>),
    Rows {
        type_code: u8,
        body: Cow<'a, [u8]>,
    },
    /// The rows so far may not have been committed.
    Doubt,
    /// It can have written to any table.
    AnyWrite,
    /// A statement whose effect depends on the objects that it names.
    Statement {
        /// The session's default.
        database: Cow<'a, str>,
        sql: Cow<'a, str>,
    },
    /// A statement whose text is unknown, so it can be DDL.
    AnyStatement,
}

/// The event that has ended a commit. Its encoding is a format too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Ending {
    /// That of an InnoDB transaction.
    Xid,
    XaCommit,
    /// Any other end of a write.
    Statement,
    /// One that belongs to no transaction.
    Bookkeeping,
}

/// What one event means. Its part precedes its ending.
pub(super) type Step<'a> = (Option<Part<'a>>, Option<Ending>);

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Gtid,
    MariadbGtid,
    Query,
    CompressedQuery,
    TableMap,
    Rows(Operation, Format),
    Xid,
    XaPrepare,
    Rotate,
    /// Its offset is not its own.
    Heartbeat,
    /// A compressed transaction, whose events the library passes on after it.
    Payload,
    Harmless,
    Unknown,
}

#[derive(Debug)]
pub(super) struct Framer {
    /// Where the last event has ended.
    position: u64,
    /// That of the last commit.
    committed: u64,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    BetweenTransactions,
    /// The next statement ends the transaction.
    Standalone,
    AwaitingCommit,
}

impl Kind {
    pub(super) const fn of(type_code: u8) -> Self {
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
            40 => Self::Payload,
            162 => Self::MariadbGtid,
            165 => Self::CompressedQuery,
            // A file's header and end; the context of a statement; and Group Replication's records.
            3 | 15 | 35 | 161 | 163 | 164 | 5 | 13 | 14 | 28 | 29 | 160 | 36 | 37 => Self::Harmless,
            _ => Self::Unknown,
        }
    }
}

impl Framer {
    /// Starts at `position`, which is between transactions.
    pub(super) const fn new(position: u64) -> Self {
        Self {
            position,
            committed: position,
            state: State::BetweenTransactions,
        }
    }

    /// The position of the last commit.
    pub(super) const fn committed(&self) -> u64 {
        self.committed
    }

    pub(super) fn push<'a>(&mut self, event: Event<'a>) -> Result<Step<'a>, Error> {
        let kind = Kind::of(event.type_code);
        self.advance(kind, event)?;
        let (part, ending) = self.interpret(kind, event)?;
        if ending.is_some() {
            if self.position <= self.committed {
                return Err(discontinuity());
            }
            self.committed = self.position;
            self.state = State::BetweenTransactions;
        }
        Ok((part, ending))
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

    fn interpret<'a>(&mut self, kind: Kind, event: Event<'a>) -> Result<Step<'a>, Error> {
        let is_open = self.state != State::BetweenTransactions;
        let body = Cow::Borrowed(event.body);
        Ok(match kind {
            // The events that would have ended the last transaction were lost.
            Kind::Gtid | Kind::MariadbGtid if is_open => return Err(discontinuity()),
            Kind::Gtid => self.enter(State::Standalone),
            Kind::MariadbGtid => match body.get(12).ok_or_else(discontinuity)? & STANDALONE_FLAG {
                0 => self.enter(State::AwaitingCommit),
                _ => self.enter(State::Standalone),
            },
            Kind::Rotate | Kind::Heartbeat | Kind::Payload | Kind::Harmless => {
                let has_advanced = !is_open && self.position > self.committed;
                (None, has_advanced.then_some(Ending::Bookkeeping))
            }
            Kind::TableMap | Kind::Rows(..) if !is_open => return Err(discontinuity()),
            Kind::TableMap => (Some(Part::TableMap(body)), None),
            Kind::Rows(..) => {
                let type_code = event.type_code;
                (Some(Part::Rows { type_code, body }), None)
            }
            Kind::Query => self.interpret_query(event.body),
            Kind::CompressedQuery => self.statement(Some(Part::AnyStatement)),
            Kind::Xid => (None, Some(Ending::Xid)),
            // MySQL also logs a commit in one phase so.
            Kind::XaPrepare => (Some(Part::Doubt), Some(Ending::Statement)),
            Kind::Unknown => self.statement(Some(Part::AnyWrite)),
        })
    }

    fn interpret_query<'a>(&mut self, body: &'a [u8]) -> Step<'a> {
        let Some((database, sql)) = parse_query(body) else {
            return self.statement(Some(Part::AnyStatement));
        };
        let database = String::from_utf8_lossy(database);
        let sql = String::from_utf8_lossy(sql);
        match classify(&sql) {
            Class::Begin => self.enter(State::AwaitingCommit),
            Class::Commit => (None, Some(Ending::Statement)),
            Class::Rollback => (Some(Part::Doubt), Some(Ending::Statement)),
            Class::PartialRollback => self.statement(Some(Part::Doubt)),
            Class::XaCommit => (Some(Part::AnyWrite), Some(Ending::XaCommit)),
            Class::Harmless => self.statement(None),
            Class::Write => self.statement(Some(Part::AnyWrite)),
            Class::Other => self.statement(Some(Part::Statement { database, sql })),
        }
    }

    const fn enter<'a>(&mut self, state: State) -> Step<'a> {
        self.state = state;
        (None, None)
    }

    fn statement<'a>(&self, part: Option<Part<'a>>) -> Step<'a> {
        let is_last = self.state != State::AwaitingCommit;
        (part, is_last.then_some(Ending::Statement))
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
