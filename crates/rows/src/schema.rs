//! The declarations, planned against one version of the database's schema.

mod load;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use auth::Claims;
use database::{Capture, Catalog, Database, Error, TableId};
use source::Access;
use sql::{MutationPlan, QueryPlan};

use wire::ChannelScope;

use crate::config::Limits;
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

#[derive(Debug)]
pub(crate) struct Query {
    pub(crate) name: String,
    pub(crate) description: Option<String>,
    /// How often its results are read without a write.
    pub(crate) refresh: Option<Duration>,
    /// The record type.
    pub(crate) kind: String,
    pub(crate) plan: QueryPlan,
    pub(crate) catalog: Arc<Catalog>,
    /// A digest of everything that gives the rows their meaning.
    pub(crate) definition: u64,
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

/// The name in `{name}`.
pub(crate) fn placeholder(value: &str) -> Option<&str> {
    value.strip_prefix('{')?.strip_suffix('}')
}
