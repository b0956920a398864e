//! Recognises the updates that change no used column of a table which no read set lists.
//!
//! ```sql
//! select id, name from users where lower(email) = :email
//! ```
//!
//! Any user could match, so a change to `users` reaches all results. They share one digest of
//! `id, name, email` for each row. A round lists the first digests, and the stream adds the others:
//!
//! ```text
//! position 10   the table is listed        user 7 has the digest A since 10
//! commit 11     sets `last_seen`           still A since 10, so no result is read
//! commit 12     sets `name`                B since 12, so all are read
//! ```
//!
//! A row without a digest counts as changed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use database::{Change, Commit, Row, Statement, TableId, Value};
use sql::{Reach, ReadPlan};

use super::index::{Postings, Term, tuple_term};
use super::read_set::{digest, key_term};
use crate::limits::lowered_in_tests;

/// The rows that one listing reads.
const LISTED_ROWS_MAX: usize = lowered_in_tests(20_000, 8);

/// The digests of all tables together, at about 50 bytes each.
const DIGESTS_MAX: usize = lowered_in_tests(250_000, 20);

#[derive(Debug, Default)]
pub(crate) struct Digests {
    /// By the ID of their [`term`].
    tables: BTreeMap<(TableId, u64), Table>,
    /// The terms whose listing has failed.
    unlistable: BTreeSet<u64>,
}

#[derive(Debug)]
struct Table {
    /// One of the reaches that use the same columns.
    reach: Reach,
    /// By the hash of a row's key.
    rows: HashMap<u64, Version, foldhash::fast::RandomState>,
    is_listed: bool,
}

#[derive(Clone, Copy, Debug)]
struct Version {
    digest: u64,
    /// No commit after this position has changed the digest.
    since: u64,
}

/// A read of some rows of a table, whatever their values.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(super) plan: Arc<ReadPlan>,
    pub(super) reach: usize,
    pub(crate) rows: Vec<Row>,
}

/// An instance has this term for as long as it uses the digests of `reach`.
fn term(reach: &Reach) -> Term<'_> {
    Term::Digests(reach.id, &reach.table.revision, &reach.columns)
}

impl Listing {
    pub(crate) fn id(&self) -> u64 {
        term(&self.plan.reaches[self.reach]).id()
    }

    pub(crate) fn statement(&self) -> Statement {
        self.plan.listing(self.reach, LISTED_ROWS_MAX)
    }
}

impl Digests {
    /// Keeps digests for `reach` while an instance has the returned term.
    pub(super) fn add<'a>(&mut self, reach: &'a Reach) -> Term<'a> {
        let entry = self.tables.entry((reach.id, term(reach).id()));
        entry.or_insert_with(|| Table::new(reach));
        term(reach)
    }

    /// Must precede each round, because the stream can lack commits to a table without a reader.
    /// Drops the digests that have none, and returns the IDs of the listings that are not needed.
    pub(crate) fn prune(&mut self, terms: &Postings) -> BTreeSet<u64> {
        self.tables.retain(|(_, id), _| terms.has_any(*id));
        let listed = self.tables.iter().filter(|(_, table)| table.is_listed);
        let listed = listed.map(|((_, id), _)| *id);
        listed.chain(self.unlistable.iter().copied()).collect()
    }

    /// Takes the next commit of the stream.
    pub(crate) fn record(&mut self, commit: &Commit) {
        let all_of = |table: TableId| (table, 0)..=(table, u64::MAX);
        let mut has_recorded = false;
        for change in &commit.changes {
            for (_, table) in self.tables.range_mut(all_of(change.table)) {
                table.record(change, commit.seq);
                has_recorded = true;
            }
        }
        // An unlisted change can follow the listed ones.
        for id in &commit.invalidated {
            for (_, table) in self.tables.range_mut(all_of(*id)) {
                table.clear();
            }
        }
        if has_recorded {
            self.shrink();
        }
    }

    /// Takes a listing at the position `head`. `later` are the commits that its snapshot lacks.
    pub(crate) fn load(&mut self, listing: Listing, later: &[&Commit], head: u64) {
        let id = listing.id();
        let reach = &listing.plan.reaches[listing.reach];
        let trace = listing.plan.trace(listing.reach);
        let mut table = Table::new(reach);
        table.is_listed = true;
        for row in listing.rows {
            table.insert(&trace.table_row(row), head);
        }
        for commit in later {
            let changes = commit.changes.iter();
            for change in changes.filter(|change| change.table == reach.id) {
                table.record(change, head);
            }
            if commit.invalidated.contains(&reach.id) {
                table.clear();
            }
        }
        self.tables.insert((reach.id, id), table);
        self.shrink();
    }

    /// Leaves it to the stream to add the digests of `listing`.
    pub(crate) fn give_up(&mut self, listing: &Listing) {
        self.unlistable.insert(listing.id());
    }

    /// True if the commit `seq`, which has been recorded, has left the used columns of `row` alone.
    pub(super) fn is_unchanged(&self, reach: &Reach, row: &[Value], seq: u64) -> bool {
        let table = self.tables.get(&(reach.id, term(reach).id()));
        let version = table.and_then(|table| table.rows.get(&key_term(reach, row)));
        version.is_some_and(|version| version.since < seq)
    }

    /// Empties the largest tables, which the stream then fills with the rows that are in use.
    fn shrink(&mut self) {
        let len = |table: &Table| table.rows.len();
        while self.tables.values().map(len).sum::<usize>() > DIGESTS_MAX
            && let Some(largest) = self.tables.values_mut().max_by_key(|table| len(table))
        {
            largest.rows = HashMap::default();
        }
    }
}

impl Table {
    fn new(reach: &Reach) -> Self {
        Self {
            reach: reach.clone(),
            rows: HashMap::default(),
            is_listed: false,
        }
    }

    fn clear(&mut self) {
        self.rows = HashMap::default();
        self.is_listed = false;
    }

    fn record(&mut self, change: &Change, seq: u64) {
        let reach = &self.reach;
        let row = change.row.as_deref();
        if row.is_some_and(|row| row.len() != reach.table.columns.len()) {
            // A migration has changed the table, and ended the results that used these digests.
            return self.clear();
        }
        let old_key = change.old_key.as_ref();
        let old_key = old_key.map(|key| tuple_term(reach.id, &reach.table.key, key));
        let old = old_key.and_then(|key| Some((key, self.rows.remove(&key)?)));
        match (old, row) {
            // The digest includes the key.
            (Some((key, old)), Some(row)) if old.digest == digest(reach, row) => {
                self.rows.insert(key, old);
            }
            (_, Some(row)) => self.insert(row, seq),
            (_, None) => {}
        }
    }

    fn insert(&mut self, row: &[Value], since: u64) {
        let digest = digest(&self.reach, row);
        let key = key_term(&self.reach, row);
        self.rows.insert(key, Version { digest, since });
    }
}
