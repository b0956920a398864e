//! The declarations, planned against one version of the database's schema.

mod load;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use auth::Claims;
use database::{Capture, Catalog, Database, Error, TableId};
use source::Access;
use sql::{MutationPlan, QueryPlan};

use wire::ChannelScope;

pub(crate) use self::load::definition_digest;
use crate::config::Limits;
use crate::origin::RecordOrigin;
use crate::record::KeySecret;
use crate::shape::ShapeEntity;

/// Every declaration that could be planned, and what is wrong with the others.
#[derive(Debug)]
pub struct Schema {
    /// The declarations that cannot be used.
    pub problems: Vec<Problem>,
    /// Declarations that work, but may disclose more than their author meant to.
    pub warnings: Vec<String>,
    /// What the change stream must cover.
    pub capture: Capture,
    /// A channel's records are the query `CHANNEL/ENTITY`, which no scope can name.
    pub(crate) queries: BTreeMap<String, Arc<Query>>,
    pub(crate) mutations: BTreeMap<String, Arc<Mutation>>,
    /// The entities that declare `shape`.
    pub(crate) shapes: Vec<Arc<ShapeEntity>>,
    pub(crate) key_secret: Option<KeySecret>,
    /// The number of declarations that were left out, because a table of theirs was locked.
    pub(crate) locked: usize,
    /// The tables that posted statements can read.
    live_tables: BTreeSet<TableId>,
    entities: BTreeMap<TableId, String>,
    /// The columns of each declared entity.
    exposed: BTreeMap<TableId, Vec<usize>>,
}

/// What is wrong with the configuration key `section.name.key`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// `entities`, `queries`, `mutations` or `channels`.
    pub section: &'static str,
    /// The declaration's name.
    pub name: String,
    /// The key within the declaration.
    pub key: &'static str,
    /// The cause and the fix.
    pub message: String,
    /// True if no change to the database can correct it.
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

#[derive(Clone, Debug)]
pub(crate) struct Query {
    pub(crate) name: String,
    pub(crate) description: Option<String>,
    /// How often its results are read without a write.
    pub(crate) refresh: Option<Duration>,
    /// The record type.
    pub(crate) kind: String,
    /// Where its rows contain records, unless they are records themselves.
    pub(crate) origins: Vec<RecordOrigin>,
    pub(crate) plan: QueryPlan,
    pub(crate) catalog: Arc<Catalog>,
    /// A digest of everything that gives the rows their meaning.
    pub(crate) definition: u64,
    /// A digest of its configuration, which a reload can change but a migration cannot.
    pub(crate) declaration: u64,
    /// In a cluster, see [`Database::generation_of`]. It is set once the stream covers the query.
    pub(crate) generation: OnceLock<String>,
    /// True if a backend has posted it.
    pub(crate) is_posted: bool,
    pub(crate) is_channel: bool,
    /// True if browsers may store the result.
    pub(crate) is_persistent: bool,
    pub(crate) is_ad_hoc: bool,
    /// Set if the key is not selected, and must not be disclosed.
    pub(crate) key_secret: Option<KeySecret>,
    /// Only for a shape, which keeps a change log in place of a history: its own limits.
    pub(crate) shape_limits: Option<Arc<Limits>>,
    /// Its place in the queue for connections. The shapes of an entity share one.
    pub(crate) lane: Arc<str>,
}

impl Query {
    pub(crate) fn new(name: String, kind: String, plan: QueryPlan, catalog: Arc<Catalog>) -> Self {
        Self {
            lane: name.as_str().into(),
            name,
            description: None,
            refresh: None,
            kind,
            origins: Vec::new(),
            plan,
            catalog,
            definition: 0,
            declaration: 0,
            generation: OnceLock::new(),
            is_posted: false,
            is_channel: false,
            is_persistent: false,
            is_ad_hoc: false,
            key_secret: None,
            shape_limits: None,
        }
    }

    /// What the stream must cover for it.
    pub(crate) fn capture(&self) -> Capture {
        Capture {
            catalog: self.catalog.clone(),
            tables: self.plan.audit.tables.clone(),
            names: self.plan.audit.names.clone(),
            needs_receipts: false,
        }
    }

    /// True if its plan is valid with `catalog` too.
    pub(crate) fn fits(&self, catalog: &Arc<Catalog>) -> bool {
        Arc::ptr_eq(&self.catalog, catalog) || is_unchanged(&self.capture(), catalog)
    }

    pub(crate) fn learn_generation(&self, database: &dyn Database) {
        if let Some(generation) = database.generation_of(&self.plan.audit.names) {
            self.generation.get_or_init(|| generation);
        }
    }

    /// False if no parameters give this caller access.
    pub(crate) fn is_usable(&self, claims: &Claims, access: &Access) -> bool {
        let is_exposed = !self.is_channel && (!self.is_ad_hoc || access.grants.is_dev());
        is_exposed && self.plan.callers.admits(claims, None)
    }

    pub(crate) const fn is_shape(&self) -> bool {
        self.shape_limits.is_some()
    }

    pub(crate) fn limits<'a>(&'a self, default: &'a Limits) -> &'a Limits {
        self.shape_limits.as_deref().unwrap_or(default)
    }

    pub(crate) const fn plan_name(&self) -> &'static str {
        if self.plan.window.is_ok() {
            "incremental"
        } else {
            "re-executed"
        }
    }
}

#[derive(Debug)]
pub(crate) struct Mutation {
    pub(crate) plan: MutationPlan,
    pub(crate) description: Option<String>,
    pub(crate) action: Option<http::Uri>,
    /// True for an action that does not declare its parameters.
    pub(crate) accepts_any_params: bool,
    /// Channels, whose values may be `{parameter}`, and event names.
    pub(crate) publish: Vec<(ChannelScope, String)>,
}

impl Schema {
    /// What the stream covers once posted statements have used every table that they can.
    pub fn possible_capture(&self) -> Capture {
        self.capture_with(&self.live_tables)
    }

    /// Its capture, and those of `tables` that posted statements can read.
    pub(crate) fn capture_with(&self, tables: &BTreeSet<TableId>) -> Capture {
        let mut capture = self.capture.clone();
        for &id in self.live_tables.intersection(tables) {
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
    pub(crate) fn entity(&self, id: TableId) -> String {
        let table = &self.capture.catalog.tables[id];
        match self.entities.get(&id) {
            Some(name) => name.clone(),
            None if table.is_visible && self.declared(&table.name).is_none() => table.name.clone(),
            None => format!("{}.{}", table.schema, table.name),
        }
    }

    /// True if this declaration exists but could not be planned.
    pub(crate) fn is_broken(&self, section: &str, name: &str) -> bool {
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

/// True if a plan that needs `capture` is valid with `catalog` too.
pub(crate) fn is_unchanged(capture: &Capture, catalog: &Catalog) -> bool {
    let known = &capture.catalog;
    let is_same_table = |id: &usize| known.tables.get(*id) == catalog.tables.get(*id);
    let is_same_definition =
        |name: &String| known.definitions.get(name) == catalog.definitions.get(name);
    capture.is_current(catalog)
        && capture.tables.iter().all(is_same_table)
        && capture.names.iter().all(is_same_definition)
}

/// The name in `{name}`.
pub(crate) fn placeholder(value: &str) -> Option<&str> {
    value.strip_prefix('{')?.strip_suffix('}')
}
