//! Collects each transaction for the log of a cluster, whose nodes decode it for their own tables.
//!
//! It leaves out the rows of other databases, and the strings of statements. Where the rows of a
//! table exceed the limit, it keeps only the table's number from each kind of event. A decoder
//! cannot split that into rows, so it invalidates the table and whatever the write can cascade to.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashMap};

use database::Error;
use serde::{Deserialize, Serialize};

use super::framer::{Ending, Event, Framer, Part};
use super::literals::without_literals;
use super::reader::Reader;

/// The length of the number with which a table map and a row event begin.
const NUMBER_LEN: usize = 6;

type TableNumber = [u8; NUMBER_LEN];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Transaction {
    /// The position after it.
    pub(crate) seq: u64,
    pub(super) ending: Ending,
    pub(super) parts: Vec<Part<'static>>,
}

#[derive(Debug)]
pub(crate) struct Assembler {
    framer: Framer,
    /// In lower case, since the server may ignore case.
    database: String,
    bytes_max: usize,
    parts: Vec<Part<'static>>,
    /// The size of the parts that `bytes_max` applies to.
    bytes: usize,
    tables: HashMap<TableNumber, TableRows>,
}

/// What becomes of the rows of a table in the open transaction.
#[derive(Debug)]
enum TableRows {
    Kept,
    Foreign,
    /// The type codes of the events so far.
    Summarized(BTreeSet<u8>),
}

impl row_log::Transaction for Transaction {
    /// The high bit stands for MySQL, and the rest for version 1.
    const FORMAT: u8 = 0x81;
}

impl Transaction {
    /// The approximate memory that it uses.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.parts.iter().map(bytes_of).sum::<usize>()
    }
}

impl Assembler {
    /// Starts at `position`, which is between transactions.
    pub(crate) fn new(position: u64, database: &str, bytes_max: usize) -> Self {
        Self {
            framer: Framer::new(position),
            database: database.to_lowercase(),
            bytes_max,
            parts: Vec::new(),
            bytes: 0,
            tables: HashMap::new(),
        }
    }

    /// Returns the transaction that `event` ends.
    pub(crate) fn push(&mut self, event: Event<'_>) -> Result<Option<Transaction>, Error> {
        let (part, ending) = self.framer.push(event)?;
        if let Some(part) = part
            && self.add(part).is_none()
        {
            self.mark(Part::AnyWrite);
        }
        Ok(ending.map(|ending| {
            self.bytes = 0;
            self.tables.clear();
            Transaction {
                seq: self.framer.committed(),
                ending,
                parts: std::mem::take(&mut self.parts),
            }
        }))
    }

    /// Returns `None` if `part` is malformed.
    fn add(&mut self, part: Part<'_>) -> Option<()> {
        let fits = self.bytes + bytes_of(&part) <= self.bytes_max;
        match part {
            Part::TableMap(body) => self.map_table(&body)?,
            Part::Rows { type_code, body } => {
                let number = *body.first_chunk()?;
                match self.tables.get(&number)? {
                    TableRows::Foreign => {}
                    TableRows::Kept if fits => self.keep(Part::Rows {
                        type_code,
                        body: body.into_owned().into(),
                    }),
                    TableRows::Kept | TableRows::Summarized(_) => self.summarize(number, type_code),
                }
            }
            Part::Statement { database, sql } if fits && let Some(sql) = without_literals(&sql) => {
                self.keep(Part::Statement {
                    database: database.into_owned().into(),
                    sql: sql.into(),
                })
            }
            Part::Statement { .. } | Part::AnyStatement => self.mark(Part::AnyStatement),
            Part::Doubt => self.mark(Part::Doubt),
            Part::AnyWrite => self.mark(Part::AnyWrite),
        }
        Some(())
    }

    /// Each statement repeats the map, but a number keeps its meaning throughout a transaction.
    fn map_table(&mut self, body: &[u8]) -> Option<()> {
        let (number, rest) = body.split_first_chunk()?;
        if self.tables.contains_key(number) {
            return Some(());
        }
        let mut reader = Reader(rest);
        let _flags = reader.bytes(2)?;
        if String::from_utf8_lossy(reader.prefixed(1)?).to_lowercase() == self.database {
            self.tables.insert(*number, TableRows::Kept);
            self.parts.push(Part::TableMap(body.to_vec().into()));
        } else {
            self.tables.insert(*number, TableRows::Foreign);
        }
        Some(())
    }

    fn keep(&mut self, part: Part<'static>) {
        self.bytes += bytes_of(&part);
        self.parts.push(part);
    }

    /// Adds a part that has no contents, unless it has been added since the last rows.
    fn mark(&mut self, mark: Part<'static>) {
        let newest_first = self.parts.iter().rev();
        let mut since_rows = newest_first.take_while(|part| !matches!(part, Part::Rows { .. }));
        if !since_rows.any(|part| *part == mark) {
            self.parts.push(mark);
        }
    }

    fn summarize(&mut self, number: TableNumber, type_code: u8) {
        let mut wanted = BTreeSet::from([type_code]);
        let mut listed = BTreeSet::new();
        match self.tables.remove(&number) {
            Some(TableRows::Summarized(type_codes)) => listed = type_codes,
            _ => self.parts.retain(|part| match part {
                Part::Rows { type_code, body } if body.starts_with(&number) => {
                    wanted.insert(*type_code);
                    self.bytes -= bytes_of(part);
                    false
                }
                _ => true,
            }),
        }
        for type_code in wanted {
            if listed.insert(type_code) {
                let body = Cow::Owned(number.to_vec());
                self.parts.push(Part::Rows { type_code, body });
            }
        }
        self.tables.insert(number, TableRows::Summarized(listed));
    }
}

fn bytes_of(part: &Part<'_>) -> usize {
    size_of::<Part<'_>>()
        + match part {
            Part::TableMap(body) | Part::Rows { body, .. } => body.len(),
            Part::Statement { database, sql } => database.len() + sql.len(),
            Part::Doubt | Part::AnyWrite | Part::AnyStatement => 0,
        }
}
