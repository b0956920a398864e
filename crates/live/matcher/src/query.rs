//! A planned query, as the matcher needs it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use auth::Claims;
use database::{Capture, Catalog, Database, Table, TableId};
use source::Access;
use sql::{QueryPlan, RecordedPlan};

use crate::limits::Limits;
use crate::origin::RecordOrigin;
use crate::results::record::KeySecret;

/// A query, planned against one version of the database's schema.
#[derive(Clone, Debug)]
pub struct Query {
    /// Unique among the queries of all kinds.
    pub name: String,
    /// Where it comes from.
    pub kind: QueryKind,
    /// What it is for, in its author's words.
    pub description: Option<String>,
    /// How often its results are read without a write.
    pub refresh: Option<Duration>,
    /// True if it reads a relation that can never be streamed. Its results are then polled, at the
    /// interval `refresh` if it has one and is not recorded.
    pub is_polled: bool,
    /// The type of its rows, for clients.
    pub record_type: String,
    /// Where its rows contain records, unless they are records themselves.
    pub origins: Vec<RecordOrigin>,
    /// How it is read and kept live.
    pub plan: QueryPlan,
    /// The schema that the plan refers to.
    pub catalog: Arc<Catalog>,
    /// A digest of everything that gives the rows their meaning.
    pub definition: u64,
    /// A digest of its configuration, which a reload can change but a migration cannot.
    pub declaration: u64,
    /// In a cluster, see [`Database::generation_of`]. It is set once the stream covers the query.
    pub generation: OnceLock<String>,
    /// True if browsers may store the result.
    pub is_persistent: bool,
    /// Set if the key is not selected, and must not be disclosed.
    pub key_secret: Option<KeySecret>,
    /// Its place in the queue for connections. The shapes of an entity share one.
    pub lane: Arc<str>,
}

/// Where a query comes from.
#[derive(Clone, Debug)]
pub enum QueryKind {
    /// `[queries.NAME]` in the configuration.
    Declared,
    /// The same, with a policy that holds only in development mode.
    DevOnly,
    /// A developer has typed it. It is usable only in development mode.
    AdHoc,
    /// The records or a policy of a channel.
    Channel,
    /// A backend has posted it.
    Posted,
    /// A shape, which has limits of its own, and keeps a change log in place of a history.
    Shape(Arc<Limits>),
}

impl Query {
    /// A query without options, in a lane of its own.
    pub fn new(
        name: String,
        kind: QueryKind,
        record_type: String,
        plan: QueryPlan,
        catalog: Arc<Catalog>,
    ) -> Self {
        Self {
            lane: name.as_str().into(),
            name,
            kind,
            description: None,
            refresh: None,
            is_polled: !plan.audit.polled.is_empty(),
            record_type,
            origins: Vec::new(),
            plan,
            catalog,
            definition: 0,
            declaration: 0,
            generation: OnceLock::new(),
            is_persistent: false,
            key_secret: None,
        }
    }

    /// What the stream must cover for it.
    pub fn capture(&self) -> Capture {
        Capture {
            catalog: self.catalog.clone(),
            tables: self.plan.streamed_tables().collect(),
            names: self.plan.audit.names.clone(),
            needs_receipts: false,
        }
    }

    /// True if its plan is valid with `catalog` too.
    pub fn fits(&self, catalog: &Arc<Catalog>) -> bool {
        match &self.plan.recorded {
            _ if Arc::ptr_eq(&self.catalog, catalog) => true,
            Some(recorded) if self.plan.audit.fallback.is_none() => {
                self.has_same_relations(recorded, catalog)
            }
            _ => self.capture().is_unchanged(catalog),
        }
    }

    /// Unlike [`Capture::is_unchanged`], it disregards the namesakes of its relations in other
    /// schemas, such as those of other tenants.
    fn has_same_relations(&self, recorded: &RecordedPlan, catalog: &Catalog) -> bool {
        let known = &self.catalog;
        let names = &self.plan.audit.names;
        let is_same_relation = |id: &TableId| known.tables.get(*id) == catalog.tables.get(*id);
        let is_same_definition =
            |name: &String| known.definitions.get(name) == catalog.definitions.get(name);
        // On our own search path, a relation that is hidden by a new one is no longer the same.
        let may_hide_another = |(id, table): (TableId, &Arc<Table>)| {
            let is_same_name = |old: &Arc<Table>| old.sql_name() == table.sql_name();
            recorded.search_path.contains(&table.schema)
                && names.contains(&table.name.to_ascii_lowercase())
                && !known.tables.get(id).is_some_and(is_same_name)
        };
        recorded.relations.iter().all(is_same_relation)
            && names.iter().all(is_same_definition)
            && !catalog.tables.iter().enumerate().any(may_hide_another)
    }

    /// True if its plan and its rows are the same after the migration that has led to `capture`.
    ///
    /// A function or type can matter to a plan that does not record it, as a new overload does. So
    /// a change to any of them counts for every query, and so does one to a grant that is in use.
    pub fn survives(&self, capture: &Capture) -> bool {
        let audit = &self.plan.audit;
        let known = &self.catalog.definitions;
        let current = &capture.catalog.definitions;
        let is_same = |name: &String| known.get(name) == current.get(name);
        audit.fallback.is_none()
            && (audit.is_confirmed || known == current)
            && self.catalog.has_same_code(&capture.catalog)
            && capture.names.iter().all(is_same)
            && self.catalog.session == capture.catalog.session
            && self.fits(&capture.catalog)
    }

    /// Sets [`generation`](Self::generation). The stream of `database` must cover the query.
    pub fn learn_generation(&self, database: &dyn Database) {
        if let Some(generation) = database.generation_of(&self.plan.audit.names) {
            self.generation.get_or_init(|| generation);
        }
    }

    /// False if an update of `table` that changes only these `columns` cannot affect it.
    pub(crate) fn uses_any(&self, table: TableId, columns: &[usize]) -> bool {
        let plan = &self.plan;
        let gates = plan
            .gate
            .iter()
            .flat_map(|gate| [&gate.verdict, &gate.shared]);
        let traces = plan.recorded.iter().map(|recorded| &recorded.unbounded);
        let reads = gates.chain(traces).chain([&plan.read]);
        let mut reaches = reads.flat_map(|read| &read.reaches);
        plan.window
            .as_ref()
            .is_ok_and(|window| window.table == table)
            || reaches.any(|reach| {
                let is_used = |column| reach.columns.contains(column);
                reach.id == table && (reach.counts_every_update() || columns.iter().any(is_used))
            })
    }

    /// False if no parameters let this caller use the query by its name.
    pub fn is_usable(&self, claims: &Claims, access: &Access) -> bool {
        let is_exposed = match self.kind {
            QueryKind::Declared => true,
            QueryKind::AdHoc | QueryKind::DevOnly => access.grants.is_dev(),
            QueryKind::Channel | QueryKind::Posted | QueryKind::Shape(_) => false,
        };
        is_exposed && self.plan.callers.admits(claims, None)
    }

    /// True for [`QueryKind::Channel`].
    pub const fn is_channel(&self) -> bool {
        matches!(self.kind, QueryKind::Channel)
    }

    /// True for the policy of a channel, whose name is `CHANNEL#LABEL`.
    pub(crate) fn is_channel_policy(&self) -> bool {
        self.is_channel() && self.name.contains('#')
    }

    /// True for [`QueryKind::Posted`].
    pub const fn is_posted(&self) -> bool {
        matches!(self.kind, QueryKind::Posted)
    }

    /// True if an application has recorded it. Nobody receives its rows, which are only compared.
    pub const fn is_recorded(&self) -> bool {
        self.plan.recorded.is_some()
    }

    /// True for [`QueryKind::Shape`].
    pub const fn is_shape(&self) -> bool {
        matches!(self.kind, QueryKind::Shape(_))
    }

    /// The limits of its results.
    pub fn limits<'a>(&'a self, default: &'a Limits) -> &'a Limits {
        match &self.kind {
            QueryKind::Shape(limits) => limits,
            _ => default,
        }
    }

    /// How its results are kept live, in one word.
    pub const fn plan_name(&self) -> &'static str {
        if self.plan.window.is_ok() {
            "incremental"
        } else {
            "re-executed"
        }
    }
}
