//! The declarations, planned against one version of the database's schema.

mod load;
pub mod mutation;
mod names;
mod needs;
mod records;
mod refusals;
mod shape;
mod tenants;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use database::{Capture, Catalog, Database, Error, TableId};
use matcher::{KeySecret, Query};

pub use self::load::definition_digest;
use self::mutation::Mutation;
pub use self::needs::Needs;
pub use self::records::{RecordColumn, RecordTypes};
pub use self::shape::ShapeEntity;
use crate::config::Config;
use crate::tables;

/// Every declaration that could be planned, and what is wrong with the others.
#[derive(Debug)]
pub struct Schema {
    /// The declarations that cannot be used.
    pub problems: Vec<Problem>,
    /// What works, but should be written differently.
    pub warnings: Vec<String>,
    /// What the change stream must cover.
    pub capture: Capture,
    /// A channel's records are the query `CHANNEL/ENTITY`, which no scope can name.
    pub(crate) queries: BTreeMap<String, Arc<Query>>,
    /// The mutations, by name.
    pub mutations: BTreeMap<String, Arc<Mutation>>,
    /// The entities that declare `shape`.
    pub shapes: Vec<Arc<ShapeEntity>>,
    /// Hides the primary keys that are not among a row's columns.
    pub key_secret: Option<KeySecret>,
    /// The number of declarations that were left out, because a table of theirs was locked.
    pub locked: usize,
    /// The tables that posted and recorded statements can read, each with the key that lists it.
    listed_tables: BTreeMap<TableId, &'static str>,
    entities: BTreeMap<TableId, String>,
    /// The columns of each declared entity.
    exposed: BTreeMap<TableId, Vec<usize>>,
}

/// What is wrong with the configuration key `section.name.key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// `entities`, `queries`, `mutations`, `channels` or `events`.
    pub section: &'static str,
    /// The declaration's name.
    pub name: String,
    /// The key within the declaration.
    pub key: &'static str,
    /// The cause and the fix.
    pub message: String,
    /// True if it prevents a start, because the declaration is unsafe or wrong for any schema.
    pub is_fatal: bool,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{}.{}: {}",
            self.section, self.name, self.key, self.message
        )
    }
}

impl Schema {
    /// What the stream covers once statements have used every table that they can.
    pub fn possible_capture(&self) -> Capture {
        self.capture_with(&self.listed_tables.keys().copied().collect())
    }

    /// The configuration key that lists the table `id`, such as `live.tables`.
    pub fn listing_key(&self, id: TableId) -> &'static str {
        self.listed_tables.get(&id).unwrap_or(&"live.tables")
    }

    /// The listed tables that cannot be captured until their problem is fixed.
    pub fn unusable_tables(&self) -> impl Iterator<Item = (TableId, &str)> {
        self.listed_tables.keys().filter_map(|&id| {
            let table = &self.capture.catalog.tables[id];
            let is_table = table.view.is_none() && !table.is_placeholder();
            Some((id, table.problem.as_deref().filter(|_| is_table)?))
        })
    }

    /// The captured tables that the configuration does not read, and would not after a `GRANT`.
    pub async fn unused_tables(&self, database: &dyn Database) -> Result<Vec<String>, Error> {
        let mut wanted = self.possible_capture();
        for (id, _) in self.unusable_tables() {
            let name = wanted.catalog.tables[id].name.to_ascii_lowercase();
            wanted.tables.insert(id);
            wanted.names.insert(name);
        }
        database.unused_tables(&wanted).await
    }

    /// Its capture, and those of `tables` that the configuration lists.
    pub(crate) fn capture_with(&self, tables: &BTreeSet<TableId>) -> Capture {
        let mut capture = self.capture.clone();
        for &id in tables
            .iter()
            .filter(|id| self.listed_tables.contains_key(id))
        {
            let table = &self.capture.catalog.tables[id];
            if table.view.is_none() && table.problem.is_none() && !table.is_placeholder() {
                capture.tables.insert(id);
                capture.names.insert(table.name.to_ascii_lowercase());
            }
        }
        capture
    }

    /// True if a query or a shape that was planned earlier still has the same meaning.
    pub(crate) fn declares(&self, query: &Query) -> bool {
        if query.is_shape() {
            return self.fits_shape(query);
        }
        self.queries.get(&query.name).is_some_and(|current| {
            current.declaration == query.declaration && current.definition == query.definition
        })
    }

    /// Disables the queries on tables that the database does not let us capture, and returns what
    /// to diagnose in order to notice a fix.
    pub(crate) async fn exclude_blocked(
        &mut self,
        database: &dyn Database,
    ) -> Result<Vec<Capture>, Error> {
        let only = |capture: &Capture, table: Option<TableId>| Capture {
            tables: table.into_iter().collect(),
            ..capture.clone()
        };
        let mut blocked = Vec::new();
        if !database
            .diagnose(&only(&self.capture, None))
            .await?
            .is_empty()
        {
            return Ok(blocked);
        }
        for table in self.capture.tables.clone() {
            let capture = only(&self.capture, Some(table));
            let Some(message) = database.diagnose(&capture).await?.pop() else {
                continue;
            };
            self.capture.tables.remove(&table);
            for (name, _) in self
                .queries
                .extract_if(.., |_, it| it.plan.tables().any(|it| it == table))
            {
                self.problems.push(Problem {
                    section: "queries",
                    name,
                    key: "sql",
                    is_fatal: false,
                    message: message.clone(),
                });
            }
            for shape in self
                .shapes
                .extract_if(.., |it| it.plan.tables().any(|it| it == table))
            {
                self.problems.push(Problem {
                    section: "entities",
                    name: shape.name.clone(),
                    key: "shape",
                    is_fatal: false,
                    message: message.clone(),
                });
            }
            blocked.push(capture);
        }
        Ok(blocked)
    }

    /// The record type of a table.
    pub fn entity(&self, id: TableId) -> String {
        let table = &self.capture.catalog.tables[id];
        match self.entities.get(&id) {
            Some(name) => name.clone(),
            None if table.is_visible && self.declared(&table.name).is_none() => table.name.clone(),
            None => format!("{}.{}", table.schema, table.name),
        }
    }

    /// The declarations that have a problem, each as `SECTION.NAME`.
    pub(crate) fn disabled(&self) -> BTreeSet<String> {
        self.problems
            .iter()
            .map(|problem| format!("{}.{}", problem.section, problem.name))
            .collect()
    }

    /// True if this declaration exists but could not be planned.
    pub fn is_broken(&self, section: &str, name: &str) -> bool {
        self.problems
            .iter()
            .any(|it| it.section == section && it.name == name)
    }

    fn declared(&self, entity: &str) -> Option<TableId> {
        self.entities
            .iter()
            .find_map(|(id, name)| (name == entity).then_some(*id))
    }
}

/// The tables that are captured on their first use, each with the key that lists it.
fn listed_tables(config: &Config, catalog: &Catalog) -> BTreeMap<TableId, &'static str> {
    let mut listed = BTreeMap::new();
    if let Some(recordings) = &config.recordings {
        let ignored = tables::ignored(&recordings.ignore, catalog).tables;
        let followed = &tables::allowed(&recordings.tables, catalog) - &ignored;
        listed.extend(followed.into_iter().map(|id| (id, "recordings.tables")));
    }
    let posted = tables::allowed(&config.live_tables, catalog);
    listed.extend(posted.into_iter().map(|id| (id, "live.tables")));
    listed
}
