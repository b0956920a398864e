//! One row of a result, and its JSON form.

use std::collections::HashMap;
use std::fmt;
use std::io::Write;
use std::sync::Arc;

use database::identity::Digest;
use database::{Row, Value};
use serde::{Deserialize, Serialize};
use sql::OutputColumn;
use wire::ContentHash;

use crate::query::Query;
use crate::results::encode::write_column;

/// Turns a primary key into a digest that reveals nothing about it.
#[derive(Clone, PartialEq, Eq)]
pub struct KeySecret(Arc<str>);

impl KeySecret {
    /// Servers with the same `secret` send the same keys.
    pub fn new(secret: &str) -> Self {
        Self(secret.into())
    }

    /// The key to send in place of `parts`, for a record of the type `kind`.
    pub fn hide(&self, kind: &str, parts: &[String]) -> Vec<String> {
        vec![self.digest(kind, parts)]
    }

    /// A keyed hash of `kind` and `parts`, in 32 hex digits.
    pub fn digest(&self, kind: &str, parts: &[String]) -> String {
        let text = serde_json::json!([&*self.0, kind, parts]).to_string();
        let mut digest = ContentHash::of(text.as_bytes()).hex();
        digest.truncate(32);
        digest
    }
}

impl fmt::Debug for KeySecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeySecret")
    }
}

/// One row of a result.
#[derive(Debug, Serialize, Deserialize)]
pub struct Record {
    /// A JSON array of strings.
    pub(crate) key: Box<str>,
    /// Stands in for the visible values after a restart.
    pub(crate) digest: u64,
    /// Never stored.
    #[serde(skip)]
    pub(crate) values: Row,
}

impl Record {
    /// The values of the selected columns.
    pub fn values(&self) -> &[Value] {
        &self.values
    }

    pub(crate) fn new(values: Row, query: &Query) -> Self {
        Self {
            key: key_json(visible_key(&values, query)),
            digest: Digest::new()
                .row(&values[..query.plan.columns.len()])
                .finish(),
            values,
        }
    }

    /// The records of a read. Repeated keys get a further part: `#2`, `#3` and so on.
    pub(crate) fn list(rows: Vec<Row>, query: &Query) -> Vec<Arc<Self>> {
        let mut counts = HashMap::with_capacity(rows.len());
        let record = |values| {
            let mut record = Self::new(values, query);
            let count = counts
                .entry(record.key.clone())
                .and_modify(|it| *it += 1)
                .or_insert(1);
            if *count > 1 {
                let mut parts = visible_key(&record.values, query);
                parts.push(format!("#{count}"));
                record.key = key_json(parts);
            }
            Arc::new(record)
        };
        rows.into_iter().map(record).collect()
    }
}

/// The parts of a key, as clients receive them.
pub fn key_parts<'a>(values: impl IntoIterator<Item = &'a Value>) -> Vec<String> {
    values.into_iter().map(text).collect()
}

fn visible_key(values: &[Value], query: &Query) -> Vec<String> {
    let parts = key_parts(query.plan.key.iter().map(|index| &values[*index]));
    match &query.key_secret {
        Some(secret) => secret.hide(&query.record_type, &parts),
        None => parts,
    }
}

fn key_json(parts: Vec<String>) -> Box<str> {
    serde_json::Value::from(parts).to_string().into()
}

/// Appends an object with the columns whose values differ from `old`, which may be empty.
pub fn write_row(columns: &[OutputColumn], values: &[Value], old: &[Value], out: &mut Vec<u8>) {
    let changed = columns
        .iter()
        .enumerate()
        .filter(|(index, _)| old.get(*index) != values.get(*index));
    write_list(b"{}", changed, out, |(index, column), out| {
        write_json(&column.name, out);
        out.push(b':');
        write_column(&values[index], column, out);
    });
}

pub(crate) fn write_list<T>(
    [open, close]: &[u8; 2],
    items: impl IntoIterator<Item = T>,
    out: &mut Vec<u8>,
    mut write: impl FnMut(T, &mut Vec<u8>),
) {
    out.push(*open);
    for (index, item) in items.into_iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        write(item, out);
    }
    out.push(*close);
}

/// Appends `value` as JSON.
pub fn write_json(value: &impl Serialize, out: &mut impl Write) {
    serde_json::to_writer(out, value).expect("plain data is written to memory");
}

/// A value as Postgres prints it.
pub fn text(value: &Value) -> String {
    match value {
        Value::Null | Value::Unchanged => String::new(),
        Value::Int(int) => int.to_string(),
        Value::Float(float) => float.to_string().replace("inf", "Infinity"),
        Value::Text(text) => text.to_string(),
        Value::Blob(blob) => {
            let digits = blob.iter().flat_map(|byte| [byte >> 4, byte & 15]);
            "\\x"
                .chars()
                .chain(digits.filter_map(|it| char::from_digit(it.into(), 16)))
                .collect()
        }
    }
}
