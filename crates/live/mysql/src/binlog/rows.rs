//! Collects the changes of one transaction from its row events.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use database::{Change, Commit, Row, TableId, Value, sql_name};

use super::column::Storage;
use super::coverage::{Coverage, CoveredTable};
use super::reader::Reader;
use crate::schema::Encoding;
use crate::schema::cascade::{Values, Write};

/// The rows of one transaction whose cascades are narrowed. The matcher tests the patterns of each
/// against every result on the child.
const CASCADING_ROWS_MAX: usize = 64;

/// Further rows of an uncaptured table are not counted, so that a bulk load of it stays cheap.
const UNCAPTURED_ROWS_MAX: u64 = 10_000;

/// InnoDB's limit for an index, so no foreign key refers to a longer value.
const KEY_BYTES_MAX: usize = 3_072;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Insert,
    Update,
    Delete,
}

/// What follows the table's number and the flags in a row event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// MariaDB's: the rows.
    Version1,
    /// MySQL's: extra data, and then the rows.
    Version2,
    /// Compressed rows, or differences between JSON values.
    Opaque,
}

#[derive(Debug, Default)]
pub(super) struct Changes {
    /// By the number that the server has given each. `None` for a table that is not covered.
    tables: HashMap<u64, Option<Arc<MappedTable>>>,
    /// The name and the columns of each table of our database that is not captured, by its number.
    uncaptured_tables: HashMap<u64, (String, Option<Vec<Storage>>)>,
    /// See [`Commit::uncaptured`].
    uncaptured: BTreeMap<String, u64>,
    changes: Vec<Change>,
    bytes: usize,
    invalidated: BTreeSet<TableId>,
    /// The writes that can cascade to captured tables, each with the name of its own.
    cascading: Vec<(String, Write)>,
}

#[derive(Debug)]
struct MappedTable {
    covered: Arc<CoveredTable>,
    /// `None` if a type is unknown, or the catalog has other columns.
    columns: Option<Vec<Storage>>,
}

/// One column of a row image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cell<'a> {
    /// Left out, as by `binlog_row_image = MINIMAL`.
    Absent,
    Null,
    Stored(&'a [u8]),
}

impl Changes {
    /// Takes the event that precedes a statement's rows. Returns `None` if it is malformed.
    pub(super) fn map_table(&mut self, body: &[u8], coverage: &Coverage) -> Option<()> {
        let mut reader = Reader(body);
        let number = reader.integer(6)?;
        let _flags = reader.bytes(2)?;
        let mut name = || {
            let name = String::from_utf8_lossy(reader.prefixed(1)?);
            reader.byte().map(|_terminator| name)
        };
        let database = name()?;
        let name = name()?;
        let covered = coverage.table(&database, &name);
        if coverage.is_ours(&database) && covered.is_none_or(|covered| covered.id.is_none()) {
            let table = (sql_name(&database, &name), parse_columns(Reader(reader.0)));
            self.uncaptured_tables.insert(number, table);
        }
        let table = covered.map(|covered| MappedTable {
            columns: parse_columns(reader).filter(|logged| logged.len() == covered.encodings.len()),
            covered: covered.clone(),
        });
        self.tables.insert(number, table.map(Arc::new));
        Some(())
    }

    /// Takes a row event. Returns `None` if its table is unknown.
    pub(super) fn add_rows(
        &mut self,
        body: &[u8],
        operation: Operation,
        format: Format,
        bytes_max: usize,
    ) -> Option<()> {
        let mut reader = Reader(body);
        let number = reader.integer(6)?;
        if let Some((name, columns)) = self.uncaptured_tables.get(&number) {
            let rows = self.uncaptured.entry(name.clone()).or_default();
            let columns = columns.as_deref().filter(|_| *rows < UNCAPTURED_ROWS_MAX);
            let count = |columns| count_rows(Reader(reader.0), columns, operation, format);
            *rows += columns.and_then(count).unwrap_or(1);
        }
        let Some(table) = self.tables.get(&number)?.clone() else {
            return Some(());
        };
        let covered = &table.covered;
        let decoded = self.decode(&table, reader, operation, format, bytes_max);
        if decoded.is_none() {
            self.invalidate(&covered.id);
            match operation {
                Operation::Insert => {}
                Operation::Update => self.invalidate(covered.on_update.values().flatten()),
                Operation::Delete => self.invalidate(&covered.on_delete),
            }
        }
        Some(())
    }

    /// Also drops their changes, which would no longer be all, nor the last ones to their rows.
    pub(super) fn invalidate<'a>(&mut self, tables: impl IntoIterator<Item = &'a TableId>) {
        for &table in tables {
            if self.invalidated.insert(table) {
                self.changes.retain(|change| change.table != table);
                self.bytes = self.changes.iter().map(Change::bytes).sum();
            }
        }
    }

    /// Stops relying on the rows so far, which may not have been committed.
    pub(super) fn doubt(&mut self) {
        let tables = BTreeSet::from_iter(self.changes.iter().map(|change| change.table));
        self.invalidate(&tables);
    }

    pub(super) fn into_commit(mut self, seq: u64, coverage: &Coverage) -> Commit {
        let mut patterns = BTreeMap::<_, Vec<_>>::new();
        for (parent, write) in std::mem::take(&mut self.cascading) {
            for (table, pattern) in coverage.cascade(&parent, write) {
                match pattern {
                    Some(pattern) => patterns.entry(table).or_default().push(pattern),
                    None => self.invalidate(&[table]),
                }
            }
        }
        patterns.retain(|table, _| !self.invalidated.contains(table));
        for rows in patterns.values_mut() {
            rows.sort_unstable();
            rows.dedup();
        }
        self.invalidated.extend(patterns.keys());
        Commit {
            seq,
            changes: self.changes,
            invalidated: self.invalidated,
            patterns,
            uncaptured: self.uncaptured,
            ..Commit::default()
        }
    }

    /// Returns `None` if the event cannot be split into rows.
    fn decode(
        &mut self,
        table: &MappedTable,
        mut reader: Reader<'_>,
        operation: Operation,
        format: Format,
        bytes_max: usize,
    ) -> Option<()> {
        let covered = &table.covered;
        let columns = table.columns.as_ref()?;
        let [in_before, in_after] = read_header(&mut reader, columns, operation, format)?;
        let can_cascade = match operation {
            Operation::Insert => false,
            Operation::Update => !covered.on_update.is_empty(),
            Operation::Delete => !covered.on_delete.is_empty(),
        };
        while !reader.0.is_empty() {
            let id = covered.id.filter(|id| !self.invalidated.contains(id));
            if id.is_none() && !can_cascade {
                break;
            }
            let remaining = reader.0.len();
            let mut image = |present: &Option<Vec<bool>>| match present {
                Some(present) => read_image(&mut reader, columns, present).map(Some),
                None => Some(None),
            };
            let before = image(&in_before)?;
            let after = image(&in_after)?;
            if reader.0.len() == remaining {
                return None;
            }
            if let Some(before) = before.as_ref().filter(|_| can_cascade) {
                self.cascade(table, before, after.as_deref());
            }
            if let Some(id) = id {
                let change = table.to_change(id, before.as_deref(), after.as_deref());
                self.add(id, change, bytes_max);
            }
        }
        Some(())
    }

    /// Takes a row that was deleted, or updated to `after`.
    fn cascade(&mut self, table: &MappedTable, before: &[Cell<'_>], after: Option<&[Cell<'_>]>) {
        let covered = &table.covered;
        let has_changed = |column: &usize| {
            after.is_some_and(|row| ![Cell::Absent, before[*column]].contains(&row[*column]))
        };
        let changed = covered.on_update.keys().copied().filter(has_changed);
        if after.is_some() && changed.clone().next().is_none() {
            return;
        }
        if self.cascading.len() >= CASCADING_ROWS_MAX || covered.is_versioned {
            self.invalidate(changed.flat_map(|column| &covered.on_update[&column]));
            self.invalidate(covered.on_delete.iter().filter(|_| after.is_none()));
            return;
        }
        let is_short = |column: &usize| match before[*column] {
            Cell::Stored(bytes) => bytes.len() <= KEY_BYTES_MAX,
            Cell::Absent | Cell::Null => true,
        };
        let write = Write {
            old: table.values(before, (0..before.len()).filter(is_short)),
            new: after.map(|after| table.values(after, changed)),
        };
        self.cascading.push((covered.name.clone(), write));
    }

    fn add(&mut self, table: TableId, change: Option<Change>, bytes_max: usize) {
        match change {
            _ if self.invalidated.contains(&table) => {}
            Some(change) if self.bytes + change.bytes() <= bytes_max => {
                self.bytes += change.bytes();
                self.changes.push(change);
            }
            _ => self.invalidate(&[table]),
        }
    }
}

impl MappedTable {
    /// The values of `columns`, with [`Value::Unchanged`] for one that is unknown.
    fn values(&self, image: &[Cell<'_>], columns: impl IntoIterator<Item = usize>) -> Values {
        let value = |column| self.value(image, column).unwrap_or(Value::Unchanged);
        let entries = columns.into_iter().map(|column| (column, value(column)));
        entries.collect()
    }

    /// Returns `None` if the table has no key, or an image lacks a captured column.
    fn to_change(
        &self,
        id: TableId,
        before: Option<&[Cell<'_>]>,
        after: Option<&[Cell<'_>]>,
    ) -> Option<Change> {
        let key = Some(&self.covered.key).filter(|key| !key.is_empty())?;
        let decode = |image: Option<&[Cell<'_>]>| match image {
            Some(image) => self.to_row(image).map(Some),
            None => Some(None),
        };
        let old_row = decode(before)?;
        let key_of = |row: &Row| key.iter().map(|column| row[*column].clone()).collect();
        Some(Change {
            table: id,
            old_key: old_row.as_ref().map(key_of),
            old_row,
            row: decode(after)?,
        })
    }

    fn to_row(&self, image: &[Cell<'_>]) -> Option<Row> {
        let values = (0..image.len()).map(|column| self.value(image, column));
        values.collect()
    }

    fn value(&self, image: &[Cell<'_>], column: usize) -> Option<Value> {
        match (&self.covered.encodings[column], image[column]) {
            (Encoding::Unknown, _) => Some(Value::Unchanged),
            (_, Cell::Absent) => None,
            (_, Cell::Null) => Some(Value::Null),
            (encoding, Cell::Stored(bytes)) => {
                self.columns.as_ref()?[column].decode(encoding, bytes)
            }
        }
    }
}

fn parse_columns(mut reader: Reader<'_>) -> Option<Vec<Storage>> {
    let count = reader.count()?;
    let type_codes = reader.bytes(count)?;
    let metadata_len = reader.count()?;
    let mut metadata = Reader(reader.bytes(metadata_len)?);
    let parse = |type_code: &u8| Storage::parse(*type_code, &mut metadata);
    type_codes.iter().map(parse).collect()
}

/// Returns which columns are present in the images before and after the write, if it has them.
fn read_header(
    reader: &mut Reader<'_>,
    columns: &[Storage],
    operation: Operation,
    format: Format,
) -> Option<[Option<Vec<bool>>; 2]> {
    let _flags = reader.bytes(2)?;
    let extra_len = match format {
        Format::Version1 => 0,
        // The length includes its own two bytes.
        Format::Version2 => reader.integer(2)?.checked_sub(2)?,
        Format::Opaque => return None,
    };
    reader.bytes(extra_len as usize)?;
    let count = reader.count().filter(|count| *count == columns.len())?;
    let mut present = |has_image: bool| match has_image {
        true => reader.bitmap(count).map(|bits| Some(Vec::from_iter(bits))),
        false => Some(None),
    };
    let in_before = present(operation != Operation::Insert)?;
    let in_after = present(operation != Operation::Delete)?;
    Some([in_before, in_after])
}

/// Returns `None` if the event cannot be split into rows.
fn count_rows(
    mut reader: Reader<'_>,
    columns: &[Storage],
    operation: Operation,
    format: Format,
) -> Option<u64> {
    let images = read_header(&mut reader, columns, operation, format)?;
    let mut rows = 0;
    while !reader.0.is_empty() {
        let remaining = reader.0.len();
        for present in images.iter().flatten() {
            read_image(&mut reader, columns, present)?;
        }
        if reader.0.len() == remaining {
            return None;
        }
        rows += 1;
    }
    Some(rows)
}

/// An image has a bit for each `present` column that is NULL, and then the other values.
fn read_image<'a>(
    reader: &mut Reader<'a>,
    columns: &[Storage],
    present: &[bool],
) -> Option<Vec<Cell<'a>>> {
    let mut nulls = reader.bitmap(present.iter().filter(|is_present| **is_present).count())?;
    let read = |(storage, is_present): (&Storage, &bool)| match is_present {
        false => Some(Cell::Absent),
        true if nulls.next()? => Some(Cell::Null),
        true => storage.read(reader).map(Cell::Stored),
    };
    columns.iter().zip(present).map(read).collect()
}
