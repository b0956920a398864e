//! Statistics for each query, from which an operator finds the slow and the costly ones.
//!
//! | Query | Name of its statistics |
//! |---|---|
//! | declared | its own, such as `board` |
//! | a channel's records or policy | `CHANNEL/ENTITY` or `CHANNEL#POLICY` |
//! | the shapes of an entity, whose filters clients choose | `shape:ENTITY` |
//! | a posted statement | `live:` and 12 hex digits of its hash; people see its `title` |
//! | a posted statement beyond `UNDECLARED_MAX` | `live:other` |
//!
//! Each result refers to the `Recorder` of its query, so recording needs no lookup, and a change
//! that is applied without a read records nothing. Recorders have their own locks, so a scrape does
//! not wait for the matcher. No statistic contains the value of a parameter, a claim or a row.
//! An `Example` and the database's last message can, so only the console receives them.

mod collector;
mod history;
mod lagging;
mod observer;
mod old_values;
mod recorder;
mod title;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use database::Catalog;
use matcher::{Query, QueryKind};
use mutex::lock;
use prometheus_client::registry::Registry;
use sql::QueryPlan;

use self::collector::StatsCollector;
use self::history::{INTERVAL, INTERVALS_KEPT};
pub use self::lagging::Lagging;
pub use self::observer::warn_of_repair;
pub use self::old_values::{explain_unlisted, old_values_sql};
pub(crate) use self::recorder::{Details, Example, Recorder};
pub use self::recorder::{QueryActivity, QueryStats, table_name, title_by_tables};
use crate::metrics::Metrics;
use crate::schema::Schema;

/// The most queries that have statistics of their own without being declared.
const UNDECLARED_MAX: usize = 100;

/// How long such a query keeps its statistics after its last result.
const UNDECLARED_RETENTION: Duration = Duration::from_secs(15 * 60);

const OTHER: &str = "live:other";
const OTHER_TITLE: &str = "other posted queries";
const POSTED_NAME_LEN: usize = "live:".len() + 12;

/// The recorders of all queries. Clones share them.
#[derive(Clone, Debug)]
pub struct Stats {
    recorders: Arc<Mutex<Recorders>>,
    /// The totals of all queries, to which each recorder adds.
    metrics: Arc<Metrics>,
    slow_read: Duration,
}

#[derive(Debug, Default)]
struct Recorders {
    /// Each with the digest of its declaration.
    declared: BTreeMap<String, (u64, Arc<Recorder>)>,
    /// Posted statements, and queries that were removed or are disabled.
    undeclared: BTreeMap<String, Arc<Recorder>>,
    other: Option<Arc<Recorder>>,
    /// When the current interval of every history began.
    interval_began: Option<Instant>,
}

impl Recorders {
    fn all(&self) -> impl Iterator<Item = &Arc<Recorder>> {
        let declared = self.declared.values().map(|(_, recorder)| recorder);
        declared.chain(self.undeclared.values()).chain(&self.other)
    }
}

impl Stats {
    /// A round of reads that takes `slow_read` is logged.
    pub(crate) fn register(
        registry: &mut Registry,
        metrics: Arc<Metrics>,
        slow_read: Duration,
    ) -> Self {
        let stats = Self {
            recorders: Arc::default(),
            metrics,
            slow_read,
        };
        registry
            .sub_registry_with_prefix("tidings_query")
            .register_collector(Box::new(StatsCollector(stats.clone())));
        stats
    }

    /// Gives each declaration of `schema` a recorder. One that has changed starts from zero.
    pub(crate) fn declare(&self, schema: &Schema) {
        let recorders = &mut *lock(&self.recorders);
        let mut previous = std::mem::take(&mut recorders.declared);
        let mut add = |name: String, digest: u64, plan: &QueryPlan, catalog: &Catalog| {
            // A query that was disabled may still have results, which refer to its recorder.
            let kept = match previous.remove(&name) {
                Some((known, recorder)) => (known == digest).then_some(recorder),
                None => recorders.undeclared.remove(&name),
            };
            let recorder = kept.unwrap_or_else(|| Recorder::new(&name, plan, catalog, self));
            recorders.declared.insert(name, (digest, recorder));
        };
        let queries = schema.queries.values();
        for query in queries.filter(|query| !matches!(query.kind, QueryKind::AdHoc)) {
            add(
                name_of(query),
                query.declaration,
                &query.plan,
                &query.catalog,
            );
        }
        for entity in &schema.shapes {
            let catalog = &schema.capture.catalog;
            add(
                shape_name(&entity.name),
                entity.declaration,
                &entity.plan,
                catalog,
            );
        }
        for (name, (_, recorder)) in previous {
            recorders.undeclared.insert(name, recorder);
        }
    }

    /// The recorder for a new result of `query`.
    pub(crate) fn recorder(&self, query: &Query) -> Arc<Recorder> {
        let name = name_of(query);
        let recorders = &mut *lock(&self.recorders);
        let create = |name: &str| {
            let recorder = Recorder::new(name, &query.plan, &query.catalog, self);
            if name == OTHER {
                recorder.set_title(OTHER_TITLE.into());
            } else if matches!(query.kind, QueryKind::Posted) {
                recorder.set_title(title_by_tables(query));
            }
            recorder
        };
        if let Some((_, recorder)) = recorders.declared.get(&name) {
            recorder.clone()
        } else if recorders.undeclared.len() < UNDECLARED_MAX
            || recorders.undeclared.contains_key(&name)
        {
            let entry = recorders.undeclared.entry(name);
            entry.or_insert_with_key(|name| create(name)).clone()
        } else {
            recorders.other.get_or_insert_with(|| create(OTHER)).clone()
        }
    }

    /// Adds the `name` that a backend has given a posted statement to its title.
    pub fn label(&self, query: &Query, name: &str) {
        self.recorder(query).add_name(name);
    }

    /// What the log calls a posted statement.
    pub fn title(&self, query: &Query) -> Arc<str> {
        let recorder = self.find(&name_of(query));
        let title = recorder.and_then(|recorder| recorder.title_of(query));
        title.unwrap_or_else(|| title_by_tables(query))
    }

    /// Counts a read of `sql` for the shapes of `entity`, which has begun at `began`.
    pub fn record_shape_read(&self, entity: &str, sql: &Arc<str>, began: Instant) {
        let recorder = lock(&self.recorders)
            .declared
            .get(&shape_name(entity))
            .cloned();
        if let Some((_, recorder)) = recorder {
            let now = Instant::now();
            recorder.record_time(sql, 1, now - began, now);
        }
    }

    /// Forgets the undeclared queries that have had no result for long enough.
    pub(crate) fn expire(&self, now: Instant) {
        lock(&self.recorders)
            .undeclared
            .retain(|_, recorder| recorder.idle_time(now) < UNDECLARED_RETENTION);
    }

    /// Ends the intervals of each history that have passed.
    pub(crate) fn advance(&self, now: Instant) {
        let recorders = &mut *lock(&self.recorders);
        let began = recorders.interval_began.get_or_insert(now);
        let passed = ((now - *began).as_secs() / INTERVAL.as_secs()) as u32;
        *began += INTERVAL * passed;
        for _ in 0..INTERVALS_KEPT.min(passed as usize) {
            recorders.all().for_each(|recorder| recorder.end_interval());
        }
    }

    /// Every recorder.
    pub(crate) fn recorders(&self) -> Vec<Arc<Recorder>> {
        lock(&self.recorders).all().cloned().collect()
    }

    /// The recorder whose statistics have this name.
    pub(crate) fn find(&self, name: &str) -> Option<Arc<Recorder>> {
        let recorders = lock(&self.recorders);
        let mut all = recorders.all();
        all.find(|recorder| recorder.name() == name).cloned()
    }

    /// The statistics of every query, by descending database time.
    pub(crate) fn snapshot(&self) -> Vec<QueryStats> {
        let mut stats = Vec::from_iter(self.recorders().iter().map(|recorder| recorder.snapshot()));
        stats.sort_by(|left, right| right.database_seconds.total_cmp(&left.database_seconds));
        stats
    }
}

fn name_of(query: &Query) -> String {
    match query.kind {
        QueryKind::Shape(_) => shape_name(&query.record_type),
        QueryKind::Posted => query.name.chars().take(POSTED_NAME_LEN).collect(),
        QueryKind::Declared | QueryKind::DevOnly | QueryKind::AdHoc | QueryKind::Channel => {
            query.name.clone()
        }
    }
}

fn shape_name(entity: &str) -> String {
    format!("shape:{entity}")
}
