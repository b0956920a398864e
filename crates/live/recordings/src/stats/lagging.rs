//! The recorded statements whose results are polled, slowed or behind.
//!
//! A statement is shown by its tables, because its text can contain a literal.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use matcher::{Lag, Query};
use mutex::lock;
use rows::stats::{Lagging, title_by_tables};
use serde::Serialize;

/// A page of the console.
const SHOWN_MAX: usize = 50;

/// It has an entry only while one of the statement's results lags, so their limit bounds it.
#[derive(Debug, Default)]
pub(super) struct LaggingStatements(Mutex<HashMap<String, LaggingStatement>>);

#[derive(Debug, Serialize)]
pub(super) struct LaggingStatement {
    title: Arc<str>,
    lagging: Lagging,
}

impl LaggingStatements {
    pub(super) fn change(&self, query: &Query, from: Option<Lag>, to: Option<Lag>) {
        let mut statements = lock(&self.0);
        let entry = statements.entry(query.name.clone());
        let statement = entry.or_insert_with(|| LaggingStatement {
            title: title_by_tables(query),
            lagging: Lagging::default(),
        });
        statement.lagging.change(from, to);
        if statement.lagging == Lagging::default() {
            statements.remove(&query.name);
        }
    }

    /// One entry for each set of tables, the worst first.
    pub(super) fn worst(&self) -> Vec<LaggingStatement> {
        let mut by_title = BTreeMap::<_, Lagging>::new();
        for LaggingStatement { title, lagging } in lock(&self.0).values() {
            by_title.entry(title.clone()).or_default().add(*lagging);
        }
        let entry = |(title, lagging)| LaggingStatement { title, lagging };
        let mut worst = Vec::from_iter(by_title.into_iter().map(entry));
        worst.sort_by_key(|LaggingStatement { lagging, .. }| {
            Reverse((lagging.slowed, lagging.behind, lagging.polled))
        });
        worst.truncate(SHOWN_MAX);
        worst
    }
}
