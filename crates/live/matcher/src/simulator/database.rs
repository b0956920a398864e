//! The simulated database: its transactions, its stream and its snapshots.
//!
//! The rows after each transaction are kept in memory. To run a statement on any of those states,
//! the difference is written to an in-memory SQLite.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use database::{Change, Commit, Row, Statement, Table, TableId, Value, Visibility};
use fastrand::Rng;
use rusqlite::types::ValueRef;
use rusqlite::{Connection, params_from_iter};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::schedule::Write;
use super::workload::{SCHEMA, catalog};

/// How commits reach the matcher. The SQL is always SQLite's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Stream {
    /// As the net effect of consecutive transactions. Each is visible at once.
    Sqlite,
    /// One by one, possibly before they are visible, and without large values that are unchanged.
    Postgres,
    /// Likewise, under `REPLICA IDENTITY FULL`.
    PostgresWithOldRows,
    /// One by one, with old rows, and possibly before they are visible. They become visible in
    /// their order, but a snapshot has only bounds for its position. Most commits that are not
    /// listed have patterns for some edits, and list the others.
    Mysql(Bounds),
}

/// What the matcher learns of a MySQL snapshot. With one bound alone, it must miss changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Bounds {
    Both,
    /// An uncertain commit counts only as missing.
    Lower,
    /// An uncertain commit counts only as included.
    Upper,
}

/// Every row, by its table and key.
pub(super) type State = BTreeMap<(TableId, Row), Rc<Row>>;

/// One row before and after a write.
struct Edit {
    table: TableId,
    old: Option<Rc<Row>>,
    new: Option<Rc<Row>>,
}

struct Transaction {
    edits: Vec<Edit>,
    is_listed: bool,
    is_visible: bool,
    /// The rows after it and all earlier ones.
    state: Rc<State>,
}

#[derive(Clone)]
pub(super) struct Snapshot {
    pub(super) state: Rc<State>,
    pub(super) visibility: Visibility,
    /// The position of the last commit that it includes.
    pub(super) last: u64,
}

pub(super) struct Database {
    stream: Stream,
    /// The index of a transaction is its position and its ID. The first two are empty.
    log: Vec<Transaction>,
    /// The position up to which the matcher has the commits.
    pub(super) delivered: u64,
    /// The snapshots that lack one commit and include a later one, and others that are published
    /// at an earlier position than their last commit.
    pub(super) reordered: Vec<Snapshot>,
}

impl Database {
    pub(super) fn new(stream: Stream) -> Self {
        let empty = || Transaction {
            edits: Vec::new(),
            is_listed: true,
            is_visible: true,
            state: Rc::default(),
        };
        Self {
            stream,
            log: vec![empty(), empty()],
            delivered: 1,
            reordered: Vec::new(),
        }
    }

    pub(super) fn head(&self) -> u64 {
        self.log.len() as u64 - 1
    }

    pub(super) fn state(&self, seq: u64) -> &Rc<State> {
        &self.log[seq as usize].state
    }

    pub(super) fn commit(&mut self, writes: &[Write], is_listed: bool, is_visible: bool) {
        let mut state = State::clone(self.state(self.head()));
        let mut edits = Vec::new();
        for write in writes {
            if let Some(edit) = Edit::of(write, &state) {
                edit.apply(&mut state);
                edits.push(edit);
            }
        }
        self.append(edits, state, is_listed, is_visible);
    }

    /// Commits the inverse of the last transaction.
    pub(super) fn undo(&mut self, is_listed: bool, is_visible: bool) {
        let inverse = |edit: &Edit| Edit {
            table: edit.table,
            old: edit.new.clone(),
            new: edit.old.clone(),
        };
        let undone = &self.log[self.head() as usize].edits;
        let edits = undone.iter().rev().map(inverse).collect();
        let state = State::clone(self.state(self.head() - 1));
        self.append(edits, state, is_listed, is_visible);
    }

    pub(super) fn has_visible_write(&self, seq: u64, table: TableId) -> bool {
        let transaction = &self.log[seq as usize];
        transaction.is_visible && transaction.edits.iter().any(|edit| edit.table == table)
    }

    fn append(&mut self, edits: Vec<Edit>, state: State, is_listed: bool, is_visible: bool) {
        // A transaction holds its row locks until it is visible.
        let locked = BTreeSet::from_iter(edits.iter().flat_map(Edit::keys));
        for earlier in self.log.iter_mut().filter(|earlier| !earlier.is_visible) {
            let mut keys = earlier.edits.iter().flat_map(Edit::keys);
            earlier.is_visible = keys.any(|key| locked.contains(&key));
        }
        self.log.push(Transaction {
            edits,
            is_listed,
            is_visible: is_visible || self.stream == Stream::Sqlite,
            state: state.into(),
        });
        self.reveal_prefix();
    }

    fn reveal_prefix(&mut self) {
        if let Stream::Mysql(_) = self.stream {
            let earlier = self
                .log
                .iter_mut()
                .rev()
                .skip_while(|logged| !logged.is_visible);
            earlier.for_each(|logged| logged.is_visible = true);
        }
    }

    pub(super) fn reveal(&mut self, number: usize) {
        let mut hidden = Vec::from_iter(self.log.iter_mut().filter(|logged| !logged.is_visible));
        let index = number % hidden.len().max(1);
        if let Some(transaction) = hidden.get_mut(index) {
            transaction.is_visible = true;
        }
        self.reveal_prefix();
    }

    /// Takes a snapshot, which includes at least the commits up to `floor`.
    pub(super) fn snapshot(&mut self, floor: u64) -> Snapshot {
        for transaction in &mut self.log[..=floor as usize] {
            transaction.is_visible = true;
        }
        let last = self
            .log
            .iter()
            .rposition(|logged| logged.is_visible)
            .unwrap();
        let hidden =
            Vec::from_iter((0..last as u32).filter(|seq| !self.log[*seq as usize].is_visible));
        let mut snapshot = Snapshot {
            state: self.log[last].state.clone(),
            visibility: match self.stream {
                Stream::Sqlite => Visibility::UpTo(last as u64),
                Stream::Mysql(bounds) => bounds.of(floor, self.head()),
                Stream::Postgres | Stream::PostgresWithOldRows => Visibility::Transactions {
                    xmax: last as u32 + 1,
                    in_progress: hidden.clone(),
                },
            },
            last: last as u64,
        };
        if let Some(first) = hidden.first().map(|seq| *seq as usize) {
            let mut state = State::clone(&self.log[first - 1].state);
            for transaction in self.log[first..].iter().filter(|logged| logged.is_visible) {
                transaction
                    .edits
                    .iter()
                    .for_each(|edit| edit.apply(&mut state));
            }
            snapshot.state = state.into();
            self.reordered.push(snapshot.clone());
        }
        snapshot
    }

    /// Takes a snapshot of every commit, as the engine does while the stream is behind.
    pub(super) fn poll(&mut self) -> Snapshot {
        Snapshot {
            visibility: Visibility::UpTo(self.head()),
            ..self.snapshot(self.head())
        }
    }

    /// Takes the commits that follow the delivered ones, up to the position `last`.
    pub(super) fn deliver(&mut self, last: u64) -> Vec<Commit> {
        let pending = self.delivered + 1..=last.min(self.head());
        self.delivered = self.delivered.max(*pending.end());
        match self.stream {
            _ if pending.is_empty() => Vec::new(),
            Stream::Sqlite => vec![self.net_effect(*pending.start(), *pending.end())],
            _ => pending.map(|seq| self.decoded(seq)).collect(),
        }
    }

    fn net_effect(&self, first: u64, last: u64) -> Commit {
        let merged = &self.log[first as usize..=last as usize];
        let invalidated = BTreeSet::from_iter(merged.iter().flat_map(Transaction::invalidated));
        let edits = merged.iter().flat_map(|transaction| &transaction.edits);
        let listed = edits.filter(|edit| !invalidated.contains(&edit.table));
        let mut counts = BTreeMap::<_, usize>::new();
        for key in listed.flat_map(|edit| BTreeSet::from_iter(edit.keys())) {
            *counts.entry(key).or_default() += 1;
        }
        let change = |key: (TableId, Row)| Change {
            table: key.0,
            row: self.state(last).get(&key).map(|row| Row::clone(row)),
            old_key: Some(key.1),
            old_row: None,
        };
        let changes = counts.keys().cloned().map(change).collect();
        counts.retain(|_, count| *count > 1);
        Commit {
            seq: last,
            xid: 0,
            is_visible: true,
            changes,
            invalidated,
            rewritten: counts.into_keys().collect(),
            ..Commit::default()
        }
    }

    fn decoded(&self, seq: u64) -> Commit {
        let transaction = &self.log[seq as usize];
        let invalidated = BTreeSet::from_iter(transaction.invalidated());
        let is_mysql = matches!(self.stream, Stream::Mysql(_));
        let change = |edit: &Edit| {
            let mut row = edit.new.as_deref().cloned();
            for (new, old) in row
                .iter_mut()
                .flatten()
                .zip(edit.old.iter().flat_map(|old| old.iter()))
            {
                // This text stands for a large one.
                if *old == "b".into() && new == old && !is_mysql {
                    *new = Value::Unchanged;
                }
            }
            Change {
                table: edit.table,
                old_key: edit.old.as_ref().map(|old| key(edit.table, old).1),
                old_row: edit
                    .old
                    .as_deref()
                    .cloned()
                    .filter(|_| is_mysql || self.stream == Stream::PostgresWithOldRows),
                row,
            }
        };
        let mut rng = Rng::with_seed(seq);
        let has_cascades = is_mysql && rng.u8(..8) > 0;
        let mut patterns = BTreeMap::<_, Vec<_>>::new();
        let mut listed = Vec::new();
        for edit in &transaction.edits {
            if !invalidated.contains(&edit.table) || has_cascades && edit.has_key() && rng.bool() {
                listed.push(edit);
            } else if has_cascades {
                let known = patterns.entry(edit.table).or_default();
                known.extend(edit.patterns(&mut rng));
            }
        }
        Commit {
            seq,
            xid: if is_mysql { 0 } else { seq as u32 },
            changes: listed.into_iter().map(change).collect(),
            invalidated,
            patterns,
            ..Commit::default()
        }
    }
}

impl Bounds {
    const fn of(self, lower: u64, upper: u64) -> Visibility {
        match self {
            Self::Both => Visibility::Between { lower, upper },
            Self::Lower => Visibility::Between {
                lower,
                upper: lower,
            },
            Self::Upper => Visibility::Between {
                lower: upper,
                upper,
            },
        }
    }
}

impl Snapshot {
    /// The position that the stream must reach before it is read.
    pub(super) fn awaited(&self) -> u64 {
        match self.visibility {
            Visibility::Between { upper, .. } => upper.max(self.last),
            Visibility::UpTo(_) | Visibility::Transactions { .. } => self.last,
        }
    }
}

impl Transaction {
    fn invalidated(&self) -> impl Iterator<Item = TableId> {
        let tables = self.edits.iter().map(|edit| edit.table);
        tables.filter(|table| !self.is_listed || catalog().tables[*table].key.is_empty())
    }
}

impl Edit {
    /// Returns `None` if the write finds no row, or would repeat a key.
    fn of(write: &Write, state: &State) -> Option<Self> {
        let (Write::Put(name, values)
        | Write::Update(name, values, ..)
        | Write::Delete(name, values)) = write;
        let table = catalog()
            .tables
            .iter()
            .position(|table| table.name == *name)
            .unwrap();
        let values = Row::from_iter(values.iter().map(from_json));
        // In a table without a key, the empty key finds the first row.
        let find = |wanted: &Row| {
            let ((found, key), row) = state.range((table, wanted.clone())..).next()?;
            (*found == table && key.starts_with(wanted)).then(|| row.clone())
        };
        let (old, new) = match write {
            Write::Put(..) => (find(&key(table, &values).1), Some(values)),
            Write::Delete(..) => (Some(find(&values)?), None),
            Write::Update(_, _, column, value) => {
                let old = find(&values)?;
                let columns = &catalog().tables[table].columns;
                let mut new = Row::clone(&old);
                new[columns
                    .iter()
                    .position(|known| known.name == *column)
                    .unwrap()] = from_json(value);
                if key(table, &new) != key(table, &old) && state.contains_key(&key(table, &new)) {
                    return None;
                }
                (Some(old), Some(new))
            }
        };
        Some(Self {
            table,
            old,
            new: new.map(Rc::new),
        })
    }

    fn has_key(&self) -> bool {
        !catalog().tables[self.table].key.is_empty()
    }

    /// Its rows without some of their values, as after a cascade.
    fn patterns(&self, rng: &mut Rng) -> Vec<Row> {
        let mut blur = |value: &Value| match rng.u8(..4) {
            0 => Value::Unchanged,
            _ => value.clone(),
        };
        let rows = self.old.iter().chain(&self.new);
        rows.map(|row| row.iter().map(&mut blur).collect())
            .collect()
    }

    fn keys(&self) -> impl Iterator<Item = (TableId, Row)> {
        self.old
            .iter()
            .chain(&self.new)
            .map(|row| key(self.table, row))
    }

    fn apply(&self, state: &mut State) {
        if let Some(old) = &self.old {
            state.remove(&key(self.table, old));
        }
        state.extend(
            self.new
                .iter()
                .map(|new| (key(self.table, new), new.clone())),
        );
    }
}

/// All columns identify a row of a table without a key.
fn key_columns(table: &Table) -> impl Iterator<Item = usize> {
    (0..table.columns.len()).filter(|column| table.key.is_empty() || table.key.contains(column))
}

fn key(table: TableId, row: &Row) -> (TableId, Row) {
    let columns = key_columns(&catalog().tables[table]);
    (table, columns.map(|column| row[column].clone()).collect())
}

/// Evaluates SQL on any state.
pub(super) struct Sqlite {
    connection: Connection,
    loaded: Rc<State>,
    /// For each table, the statements that delete and insert a row.
    writes: Vec<[String; 2]>,
}

impl Sqlite {
    pub(super) fn new() -> Self {
        let connection = Connection::open_in_memory().unwrap();
        connection.set_prepared_statement_cache_capacity(4_096);
        connection.execute_batch(SCHEMA).unwrap();
        connection.execute_batch("begin").unwrap();
        let writes = catalog().tables.iter().map(|table| {
            let tests =
                key_columns(table).map(|column| format!("{} is ?", table.columns[column].name));
            [
                format!(
                    "delete from {} where {}",
                    table.name,
                    Vec::from_iter(tests).join(" and ")
                ),
                format!(
                    "insert into {} values ({})",
                    table.name,
                    vec!["?"; table.columns.len()].join(",")
                ),
            ]
        });
        Self {
            connection,
            loaded: Rc::default(),
            writes: writes.collect(),
        }
    }

    pub(super) fn select(&mut self, state: &Rc<State>, sql: &str, params: &[Value]) -> Vec<Row> {
        self.load(state);
        let mut statement = self.connection.prepare_cached(sql).expect(sql);
        let width = statement.column_count();
        let params = params_from_iter(params.iter().take(statement.parameter_count()).map(to_sql));
        let rows = statement.query_map(params, |row| {
            Ok((0..width)
                .map(|column| from_sql(row.get_ref_unwrap(column)))
                .collect())
        });
        rows.unwrap().map(Result::unwrap).collect()
    }

    pub(super) fn select_all<S>(
        &mut self,
        state: &Rc<State>,
        statements: &[(S, Statement)],
    ) -> Vec<Vec<Row>> {
        let select =
            |(_, statement): &(S, Statement)| self.select(state, &statement.sql, &statement.params);
        statements.iter().map(select).collect()
    }

    fn load(&mut self, state: &Rc<State>) {
        let loaded = std::mem::replace(&mut self.loaded, state.clone());
        if Rc::ptr_eq(&loaded, state) {
            return;
        }
        let lacks =
            |state: &State, key, row| state.get(key).is_none_or(|own| !Rc::ptr_eq(own, row));
        let gone = loaded.iter().filter(|(key, row)| lacks(state, *key, *row));
        let added = state.iter().filter(|(key, row)| lacks(&loaded, *key, *row));
        let deletes = gone.map(|((table, key), _)| (&self.writes[*table][0], key));
        let inserts = added.map(|((table, _), row)| (&self.writes[*table][1], &**row));
        for (sql, values) in deletes.chain(inserts) {
            let mut statement = self.connection.prepare_cached(sql).unwrap();
            // U+FFFD stands for text that is not UTF-8, which a lookup cannot find again.
            let params = values.iter().map(|value| match value {
                Value::Text(text) if &**text == "\u{fffd}" => ValueRef::Text(b"\xff"),
                value => to_sql(value),
            });
            assert_eq!(statement.execute(params_from_iter(params)).unwrap(), 1);
        }
    }
}

pub(super) fn from_json(json: &Json) -> Value {
    match json {
        Json::String(text) => text.as_str().into(),
        Json::Number(number) => number
            .as_i64()
            .map_or_else(|| Value::Float(number.as_f64().unwrap()), Value::Int),
        _ => Value::Null,
    }
}

pub(crate) fn to_sql(value: &Value) -> ValueRef<'_> {
    match value {
        Value::Int(int) => ValueRef::Integer(*int),
        Value::Float(float) => ValueRef::Real(*float),
        Value::Text(text) => ValueRef::Text(text.as_bytes()),
        _ => ValueRef::Null,
    }
}

pub(crate) fn from_sql(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Integer(int) => Value::Int(int),
        ValueRef::Real(float) => Value::Float(float),
        ValueRef::Text(text) => Value::Text(String::from_utf8_lossy(text).into()),
        _ => Value::Null,
    }
}
