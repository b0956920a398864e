//! A client: it applies frames to its rows, and compares them with its SQL at each cursor.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use auth::Claims;
use database::{Row, Value};
use feed::Outlet;
use quota::Account;
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};
use source::{Batch, Code, ReadStatus, Reader, Since};
use wire::{Cursor, GapReason};

use super::database::{Database, Sqlite, from_json};
use super::posted;
use super::workload::PLANNED;
use crate::{Matcher, Observer, OutputGuard, OutputReader, Query, resume_id};

pub(super) struct Subscriber {
    query: Arc<Query>,
    param: u8,
    user: u8,
    pub(super) is_slow: bool,
    /// `None` while it has left, or its subscription has failed.
    pub(super) output: Option<OutputGuard>,
    reader: Option<OutputReader>,
    outlet: Arc<Outlet>,
    cursor: Option<Cursor>,
    /// The position at which its rows were last verified.
    pub(super) verified: u64,
    /// Each with its key.
    rows: Vec<(Json, Map<String, Json>)>,
    /// What its frames have reported.
    is_lagging: bool,
    /// The error that has ended its subscription.
    pub(super) failure: Option<Code>,
}

/// A snapshot, a patch or a heartbeat.
#[derive(Deserialize)]
struct Frame {
    #[serde(default)]
    lagging: bool,
    rows: Option<Vec<Entry>>,
    #[serde(default)]
    set: Vec<Entry>,
    #[serde(default)]
    drop: Vec<Json>,
}

#[derive(Deserialize)]
struct Entry {
    key: Json,
    row: Map<String, Json>,
    at: Option<usize>,
}

/// What a subscriber's rows are compared with.
pub(super) struct Truth<'a> {
    pub(super) database: &'a Database,
    pub(super) sqlite: &'a mut Sqlite,
}

impl Subscriber {
    pub(super) fn new(query: Arc<Query>, param: u8, user: u8, is_slow: bool) -> Self {
        Self {
            query,
            param,
            user,
            is_slow,
            output: None,
            reader: None,
            outlet: Outlet::new(),
            cursor: None,
            verified: 0,
            rows: Vec::new(),
            is_lagging: false,
            failure: None,
        }
    }

    pub(super) fn join(&mut self, matcher: &mut Matcher, observer: Arc<dyn Observer>) {
        let claims = Claims::new(Map::from_iter([("sub".into(), json!(self.user))]), None);
        let params = if self.query.is_posted() {
            posted::params(&PLANNED[&*self.query.name].truth, self.param)
        } else {
            Map::from_iter([("n".into(), json!(self.param))])
        };
        let inputs = self.query.plan.inputs.bind(&claims, &params).unwrap();
        let id = resume_id(&self.query.name, &inputs);
        let acquired =
            matcher.acquire(&self.query, inputs, id, &Account::of(&claims, None), || {
                observer
            });
        self.output = Some(acquired.unwrap().0);
    }

    pub(super) fn leave(&mut self) {
        self.reader = None;
        self.output = None;
    }

    /// Reads and verifies all that it can. Unless it is slow, only a wake-up makes it read.
    pub(super) fn read(&mut self, truth: &mut Truth<'_>) -> Result<(), String> {
        let Some(output) = self.output.clone() else {
            return Ok(());
        };
        let context = &mut Context::from_waker(Waker::noop());
        let mut should_read = self.outlet.poll_ready(context).is_ready() || self.is_slow;
        if self.reader.is_none() {
            match pin!(output.reached(0)).poll(context) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Err(fault)) => {
                    self.fail(fault.code);
                    return Ok(());
                }
                Poll::Ready(Ok(())) if self.query.is_shape() => {
                    return self.read_shape(&output, truth);
                }
                Poll::Ready(Ok(())) => {}
            }
            let since = self.cursor.clone().map_or(Since::Head, Since::After);
            let (reader, start) = output.open(&since, &self.outlet);
            if start.gap == Some(GapReason::Epoch) && truth.database.reordered.is_empty() {
                return Err(format!("`{}` has lost its history", self.query.name));
            }
            self.reader = Some(reader);
            // A client forgets the flag at each acknowledgement.
            self.is_lagging = false;
            if !self.is_slow {
                // Once it has caught up, it joins a cohort, whose reader receives every patch.
                self.read_frames(truth)?;
                self.reader = self
                    .output
                    .as_ref()
                    .map(|output| output.open_shared(&self.outlet));
                should_read = false;
            }
        }
        if should_read {
            self.read_frames(truth)?;
        }
        if self.reader.is_some() && self.verified > 0 && self.is_lagging != output.is_lagging() {
            let name = &self.query.name;
            return Err(format!("`{name}` has `lagging: {}`", self.is_lagging));
        }
        // A heartbeat has this cursor, so it vouches for the rows as a frame does.
        match self.reader.as_ref().map(Reader::position) {
            Some(cursor) if self.cursor.as_ref() != Some(&cursor) => self.advance(cursor, truth),
            _ => Ok(()),
        }
    }

    fn read_shape(&mut self, output: &OutputGuard, truth: &mut Truth<'_>) -> Result<(), String> {
        let read = output.read_log(|log, seq| {
            (
                Vec::from_iter(log.rows().map(|record| record.values().into())),
                seq,
            )
        });
        let (rows, seq) = read.unwrap();
        self.verify(&rows, seq, truth)
    }

    fn read_frames(&mut self, truth: &mut Truth<'_>) -> Result<(), String> {
        while let Some(reader) = &self.reader {
            let mut batch = Batch::default();
            let status = reader.next(&mut batch);
            for item in batch.iter() {
                self.apply(serde_json::from_slice(&item.data).unwrap());
                self.advance(item.cursor.clone(), truth)?;
            }
            match status {
                ReadStatus::Idle => break,
                ReadStatus::Denied(code) => self.fail(code),
                _ => {}
            }
        }
        Ok(())
    }

    fn fail(&mut self, code: Code) {
        self.failure = Some(code);
        self.leave();
    }

    fn apply(&mut self, frame: Frame) {
        self.is_lagging = frame.lagging;
        if let Some(rows) = frame.rows {
            self.rows = rows
                .into_iter()
                .map(|entry| (entry.key, entry.row))
                .collect();
        }
        self.rows.retain(|(key, _)| !frame.drop.contains(key));
        for entry in frame.set {
            let index = self.rows.iter().position(|(key, _)| *key == entry.key);
            let mut row = index
                .map(|index| self.rows.remove(index).1)
                .unwrap_or_default();
            row.extend(entry.row);
            self.rows
                .insert(entry.at.or(index).unwrap(), (entry.key, row));
        }
    }

    fn advance(&mut self, cursor: Cursor, truth: &mut Truth<'_>) -> Result<(), String> {
        let seq = cursor.seq.get();
        if seq < self.verified {
            return Err(format!(
                "`{}` went back from {} to {seq}",
                self.query.name, self.verified
            ));
        }
        self.cursor = Some(cursor);
        let columns = &self.query.plan.columns;
        let values = |row: &Map<_, _>| {
            columns
                .iter()
                .map(|column| from_json(&row[&column.name]))
                .collect()
        };
        let rows = Vec::from_iter(self.rows.iter().map(|(_, row)| values(row)));
        self.verify(&rows, seq, truth)
    }

    fn verify(&mut self, rows: &[Row], seq: u64, truth: &mut Truth<'_>) -> Result<(), String> {
        self.verified = seq;
        let is_lagging = self
            .output
            .as_ref()
            .is_some_and(|output| output.is_lagging());
        let Self {
            query, param, user, ..
        } = self;
        let sql = &PLANNED[&*query.name].truth;
        let text = query.is_posted().then(|| posted::text(sql, *param));
        let sql = text.as_ref().unwrap_or(sql);
        let params = [*param, *user].map(|number| Value::Int(number.into()));
        let expected = truth.sqlite.select(truth.database.state(seq), sql, &params);
        // A snapshot of Postgres can have commit 12 without commit 11. If 11 affects the result,
        // its rows are published at 10. In a cluster, a window waits for a better snapshot.
        let is_exact = query.generation.get().is_some() && query.plan.window.is_ok() && !is_lagging;
        let mut ahead = truth
            .database
            .reordered
            .iter()
            .filter(|snapshot| !is_exact && snapshot.last > seq);
        if rows == expected
            || ahead.any(|snapshot| rows == truth.sqlite.select(&snapshot.state, sql, &params))
        {
            return Ok(());
        }
        Err(format!(
            "`{}` with :n = {param} for user {user}, at position {seq}\n\
             received {rows:?}\nexpected {expected:?}",
            query.name
        ))
    }
}
