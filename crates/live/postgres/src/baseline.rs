//! What a stream covers, and the state of the catalogs for which that is valid.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use database::{Capture, Commit, Error, Row, Statement, TableId};

use crate::client::pool::Pool;
use crate::publication::{self, Coverage, Fingerprint};
use crate::revision::{Check, Revision};
use crate::schema::{self, Schema};
use crate::text::{self, Fields};
use crate::transaction::rewrite_check;
use crate::views::Views;

/// The columns of [`schema::relations`] that are part of a cluster's generation, which is a format.
const GENERATION_COLUMNS: usize = 13;

#[derive(Clone)]
pub(crate) struct Baseline {
    pub(crate) capture: Capture,
    pub(crate) coverage: Coverage,
    pub(crate) rewrite_check: Statement,
    pub(crate) revision: Arc<Revision>,
    pub(crate) publication: Fingerprint,
    /// The OIDs of the views whose definitions are unknown because of a lock.
    pub(crate) locked_views: Vec<u32>,
    /// The tables to which row policies can begin to apply without a message in the stream.
    guarded_tables: BTreeSet<TableId>,
    /// The rows of [`schema::relations`].
    relations: Vec<Row>,
    definitions: BTreeMap<String, String>,
}

impl Baseline {
    /// Fails if the catalog of `capture` is out of date. The caller fills in `publication`.
    pub(crate) async fn load(pool: &Pool, views: &Views, capture: Capture) -> Result<Self, Error> {
        let schema = Schema::load(pool, views, Some(&capture.names)).await?;
        let coverage = Coverage::new(&capture, &schema)?;
        let definitions = schema.catalog.definitions;
        if !agree(&capture.names, &capture.catalog.definitions, &definitions) {
            return Err(Error::SchemaChanged);
        }
        Ok(Self {
            rewrite_check: rewrite_check(coverage.targets.keys()),
            revision: Revision::new(&schema.fingerprint, &definitions).into(),
            publication: Fingerprint::default(),
            locked_views: schema.locked_views,
            guarded_tables: guarded_tables(&capture, &schema.fingerprint, &definitions),
            relations: schema.fingerprint,
            capture,
            coverage,
            definitions,
        })
    }

    /// A copy with another `publication`, for which no revision is verified yet.
    pub(crate) fn with_publication(&self, publication: Fingerprint) -> Self {
        Self {
            publication,
            revision: Revision::new(&self.relations, &self.definitions).into(),
            ..self.clone()
        }
    }

    /// True if the schema must be verified before the rows of `commit` are delivered.
    pub(crate) fn has_guarded_rows(&self, commit: &Commit) -> bool {
        let mut tables = commit.changes.iter().map(|change| change.table);
        !self.guarded_tables.is_empty() && tables.any(|table| self.guarded_tables.contains(&table))
    }

    /// The number of names and tables.
    pub(crate) fn size(&self) -> usize {
        self.capture.names.len() + self.capture.tables.len()
    }

    /// The queries whose results [`compare`](Self::compare) takes.
    pub(crate) fn queries(&self) -> [Statement; 4] {
        let names = text::array(&self.capture.names);
        let [state, members] = self.coverage.fingerprint();
        [
            schema::relations(names.clone()),
            schema::definitions(names),
            state,
            members,
        ]
    }

    /// Fails if the schema or the publication has changed.
    pub(crate) fn compare(&self, results: [Vec<Row>; 4]) -> Result<(), Error> {
        let [relations, definitions, publication @ ..] = results;
        if relations != self.relations || schema::revisions(&definitions) != self.definitions {
            return Err(Error::SchemaChanged);
        }
        if !publication::continues(&publication, &self.publication) {
            return Err(publication::altered());
        }
        Ok(())
    }

    /// Fails if the schema or the publication had changed when [`Revision::query`] returned
    /// `revision`.
    pub(crate) async fn verify(&self, pool: &Pool, revision: Vec<Row>) -> Result<(), Error> {
        let check = Check::parse(&revision)?;
        let mut verified = self.revision.verified.lock().await;
        if *verified != check.versions {
            self.compare(pool.read(self.queries()).await?)?;
            verified.clone_from(&check.versions);
        }
        self.revision.remember(check);
        Ok(())
    }

    /// Fails if replacing `earlier` would hide a change from the monitor.
    pub(crate) fn check_extends(&self, earlier: &Self) -> Result<(), Error> {
        let names = &earlier.capture.names;
        let relations = BTreeSet::from_iter(&self.relations);
        if !earlier.relations.iter().all(|row| relations.contains(row))
            || !earlier.capture.is_current(&self.capture.catalog)
            || !agree(names, &self.definitions, &earlier.definitions)
        {
            return Err(Error::SchemaChanged);
        }
        let is_earlier = |oid| earlier.coverage.targets.contains_key(&oid);
        if !publication::continues(&self.publication_of(is_earlier), &earlier.publication) {
            return Err(publication::altered());
        }
        Ok(())
    }

    /// False while a lock keeps one of its tables out of the publication.
    pub(crate) fn is_published(&self) -> bool {
        self.publication[1].iter().all(publication::is_published)
    }

    /// True if each of its tables has been published without a break since `earlier` covered it.
    pub(crate) fn is_published_since(&self, earlier: &Self) -> bool {
        let [state, members] = &self.publication;
        let [earlier_state, earlier_members] = &earlier.publication;
        let earlier_members = BTreeSet::from_iter(earlier_members);
        state == earlier_state
            && self.is_published()
            && members.iter().all(|row| earlier_members.contains(row))
    }

    /// The fingerprints of the schema and of the publication, for these names alone.
    pub(crate) fn fingerprints_of(&self, names: &BTreeSet<String>) -> (Vec<Row>, Fingerprint) {
        let relations = self.relations_of(names);
        let relations = Vec::from_iter(relations.map(|row| Row::from(&row[..GENERATION_COLUMNS])));
        let oids = BTreeSet::from_iter(relations.iter().map(|row| row.oid(0)));
        (relations, self.publication_of(|oid| oids.contains(&oid)))
    }

    fn publication_of(&self, is_selected: impl Fn(u32) -> bool) -> Fingerprint {
        let [state, members] = &self.publication;
        let members = members.iter().filter(|member| is_selected(member.oid(0)));
        [state.clone(), members.cloned().collect()]
    }

    /// The relations with these names, and their descendants.
    fn relations_of(&self, names: &BTreeSet<String>) -> impl Iterator<Item = &Row> {
        let by_oid = BTreeMap::from_iter(self.relations.iter().map(|row| (row.oid(0), row)));
        let is_named = |row: &&Row| names.contains(&row.text(2).to_ascii_lowercase());
        let mut pending = Vec::from_iter(self.relations.iter().filter(is_named));
        let mut selected = BTreeSet::new();
        while let Some(row) = pending.pop() {
            if selected.insert(row.oid(0)) {
                let children = row.numbers(9);
                pending.extend(children.iter().filter_map(|oid| by_oid.get(oid)));
            }
        }
        self.relations
            .iter()
            .filter(move |row| selected.contains(&row.oid(0)))
    }
}

/// A partition's parent can gain row-level security, and a role can lose its exemption from it.
fn guarded_tables(
    capture: &Capture,
    relations: &[Row],
    definitions: &BTreeMap<String, String>,
) -> BTreeSet<TableId> {
    let has_roles = schema::has_roles(definitions);
    let children = relations
        .iter()
        .filter(|row| !row.numbers(schema::ANCESTORS_COLUMN).is_empty());
    let names = BTreeSet::from_iter(children.map(|row| (row.text(1), row.text(2))));
    let is_guarded = |id: &TableId| {
        let table = &capture.catalog.tables[*id];
        names.contains(&(&*table.schema, &*table.name)) || has_roles && table.has_row_security
    };
    capture.tables.iter().copied().filter(is_guarded).collect()
}

fn agree(
    names: &BTreeSet<String>,
    left: &BTreeMap<String, String>,
    right: &BTreeMap<String, String>,
) -> bool {
    names.iter().all(|name| left.get(name) == right.get(name))
}
