//! Encodes messages as JSON, a chunk at a time, so that a large snapshot takes little memory.

use std::sync::Arc;

use database::{Column, Row, Table, Value, quote};
use matcher::{Mark, Record, RowChange, Transaction};
use serde::Serialize;
use serde_json::{Value as Json, json};

use crate::offset::lsn;
use crate::value;

const CHUNK_BYTES: usize = 64 << 10;

/// What is constant in the messages of one shape.
#[derive(Debug)]
pub(crate) struct Layout {
    columns: Vec<Column>,
    /// The positions of the primary key in `columns`.
    key: Vec<usize>,
    key_prefix: String,
    relation: String,
}

/// The messages of one response, or of one consistent point in a stream.
#[derive(Debug)]
pub struct Batch {
    pub(crate) layout: Arc<Layout>,
    pub(crate) has_old_values: bool,
    pub(crate) must_refetch: bool,
    pub(crate) rows: Vec<Arc<Record>>,
    /// Each with the ID of its transaction, if that is known.
    pub(crate) transactions: Vec<(Arc<Transaction>, Option<u64>)>,
    /// The headers of `snapshot-end`, without `control`.
    pub(crate) snapshot: Option<Json>,
    pub(crate) end: End,
}

#[derive(Debug)]
pub(crate) enum End {
    UpToDate(Mark),
    /// The batch is a subset, with this metadata.
    Subset(Json),
}

/// How the messages of a batch are joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// An array or, for a subset, an object that contains one.
    Json,
    /// One server-sent event for each.
    Sse,
}

enum Message {
    Change(Arc<Transaction>, Option<u64>, usize),
    Control(&'static str, Json),
    Row(Arc<Record>),
}

impl Batch {
    /// Encodes it. There is at least one chunk.
    pub fn into_chunks(self, framing: Framing) -> impl Iterator<Item = Vec<u8>> + Send + Unpin {
        let ([open, separator, close], up_to_date) = match (self.end, framing) {
            (End::Subset(metadata), _) => (
                [
                    format!(r#"{{"metadata":{metadata},"data":["#),
                    ",".into(),
                    "]}".into(),
                ],
                None,
            ),
            (End::UpToDate(mark), Framing::Json) => (["[", ",", "]"].map(String::from), Some(mark)),
            (End::UpToDate(mark), Framing::Sse) => (
                ["data: ", "\n\ndata: ", "\n\n"].map(String::from),
                Some(mark),
            ),
        };
        let changes = self.transactions.into_iter().flat_map(|(it, txid)| {
            (0..it.changes.len()).map(move |at| Message::Change(it.clone(), txid, at))
        });
        let up_to_date = up_to_date.map(|it| json!({"global_last_seen_lsn": lsn(it).to_string()}));
        let refetch = self
            .must_refetch
            .then(|| Message::Control("must-refetch", json!({})));
        let mut messages = refetch
            .into_iter()
            .chain(self.rows.into_iter().map(Message::Row))
            .chain(changes)
            .chain(self.snapshot.map(|it| Message::Control("snapshot-end", it)))
            .chain(up_to_date.map(|it| Message::Control("up-to-date", it)))
            .enumerate();
        let (layout, has_old_values) = (self.layout, self.has_old_values);
        let mut next = Some(open.into_bytes());
        std::iter::from_fn(move || {
            let mut out = next.take()?;
            for (index, message) in messages.by_ref() {
                if index > 0 {
                    out.extend_from_slice(separator.as_bytes());
                }
                layout.write(message, has_old_values, &mut out);
                if out.len() >= CHUNK_BYTES {
                    next = Some(Vec::with_capacity(2 * CHUNK_BYTES));
                    return Some(out);
                }
            }
            out.extend_from_slice(close.as_bytes());
            Some(out)
        })
    }
}

impl Layout {
    /// `columns` includes the primary key.
    pub(crate) fn new(table: &Table, columns: &[usize]) -> Self {
        let position = |key: &usize| columns.iter().position(|it| it == key);
        Self {
            columns: columns
                .iter()
                .map(|it| table.columns[*it].clone())
                .collect(),
            key: table.key.iter().filter_map(position).collect(),
            key_prefix: table.sql_name(),
            relation: json!([table.schema, table.name]).to_string(),
        }
    }

    /// The values of a row's primary key.
    pub(crate) fn key_of(&self, record: &Record) -> Row {
        let values = record.values();
        self.key.iter().map(|it| values[*it].clone()).collect()
    }

    fn write(&self, message: Message, has_old_values: bool, out: &mut Vec<u8>) {
        match message {
            Message::Control(control, mut headers) => {
                headers["control"] = control.into();
                return write_json(&json!({"headers": headers}), out);
            }
            Message::Row(row) => self.write_start("insert", row.values(), None, |_| true, out),
            Message::Change(transaction, txid, at) => {
                self.write_change(&transaction.changes[at], has_old_values, out);
                let lsn = lsn(Mark {
                    seq: transaction.seq,
                    digest: 0,
                });
                out.extend(format!(r#","lsn":"{lsn}","op_position":{at}"#).bytes());
                if let Some(txid) = txid {
                    out.extend(format!(r#","txids":[{txid}]"#).bytes());
                }
                if at + 1 == transaction.changes.len() {
                    out.extend_from_slice(br#","last":true"#);
                }
            }
        }
        out.extend_from_slice(b"}}");
    }

    fn write_change(&self, change: &RowChange, has_old_values: bool, out: &mut Vec<u8>) {
        let [old, new] = [&change.old, &change.new].map(|it| it.as_ref().map(|it| it.values()));
        let is_required = |at: usize| has_old_values || self.key.contains(&at);
        match (old, new) {
            (Some(old), Some(new)) => {
                let is_sent = |at: usize| is_required(at) || old[at] != new[at];
                self.write_start("update", new, has_old_values.then_some(old), is_sent, out);
            }
            (Some(old), None) => self.write_start("delete", old, None, is_required, out),
            (None, new) => self.write_start("insert", new.unwrap_or_default(), None, |_| true, out),
        }
    }

    /// Writes a message about a row, and leaves its headers open.
    fn write_start(
        &self,
        operation: &str,
        row: &[Value],
        old: Option<&[Value]>,
        is_sent: impl Fn(usize) -> bool,
        out: &mut Vec<u8>,
    ) {
        let mut key = self.key_prefix.clone();
        for &at in &self.key {
            key.push('/');
            key += &value::text(&row[at], &self.columns[at])
                .map_or_else(|| "_".into(), |it| quote(&it));
        }
        out.extend_from_slice(br#"{"key":"#);
        write_json(&key, out);
        out.extend_from_slice(br#","value":"#);
        self.write_row(row, is_sent, out);
        if let Some(old) = old {
            out.extend_from_slice(br#","old_value":"#);
            self.write_row(old, |at| old[at] != row[at], out);
        }
        for part in [
            r#","headers":{"operation":""#,
            operation,
            r#"","relation":"#,
            &self.relation,
        ] {
            out.extend_from_slice(part.as_bytes());
        }
    }

    fn write_row(&self, row: &[Value], is_sent: impl Fn(usize) -> bool, out: &mut Vec<u8>) {
        out.push(b'{');
        for (count, at) in (0..self.columns.len())
            .filter(|it| is_sent(*it))
            .enumerate()
        {
            if count > 0 {
                out.push(b',');
            }
            write_json(&self.columns[at].name, out);
            out.push(b':');
            write_json(&value::parsable_text(&row[at], &self.columns[at]), out);
        }
        out.push(b'}');
    }
}

fn write_json(value: &impl Serialize, out: &mut Vec<u8>) {
    serde_json::to_writer(out, value).expect("plain data is written to memory");
}
