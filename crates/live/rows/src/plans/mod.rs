//! Keeps the matcher on the current plan of each query, as statements are posted, the configuration
//! is reloaded and the schema changes.

mod cache;
mod statement;
mod turns;

use std::collections::HashSet;
use std::sync::Arc;

use database::{Capture, Error};
use matcher::{Matcher, Query};
use source::{Code, Fault};

use self::cache::PlanCache;
pub(crate) use self::cache::Planned;
pub use self::statement::{PlanContext, PlanFailure, Statement, StatementQuota};
pub(crate) use self::turns::Turns;
use crate::fault;
use crate::schema::Schema;
use crate::stream::Stream;

/// Unused plans are evicted beyond this many for each statement of the limit. A recorded statement
/// has a plan for each tenant's schema, and `limits.queries.results` bounds those that are in use.
const PLANS_PER_STATEMENT: usize = 5;

/// It shares the matcher's lock, so that no read begins with the plan of another stream.
#[derive(Debug)]
pub(crate) struct Plans {
    /// The declarations of the running stream.
    schema: Option<Arc<Schema>>,
    /// Set while `schema` predates a migration.
    resumed: Option<Resumed>,
    pub(crate) posted: PlanCache,
    statements_max: usize,
}

/// What a stream has continued after a migration.
#[derive(Debug)]
struct Resumed {
    capture: Capture,
    /// The names of the declared queries that it continues.
    declared: HashSet<String>,
}

impl Resumed {
    /// True if a plan of a declared query or a shape is usable.
    fn admits(&self, query: &Query) -> bool {
        if query.is_shape() {
            continues(&self.capture, query)
        } else {
            self.declared.contains(&query.name)
        }
    }
}

/// True if the results of `query` stay valid in a stream that resumes with `capture`.
fn continues(capture: &Capture, query: &Query) -> bool {
    query.survives(capture) && capture.covers(&query.capture())
}

impl Plans {
    pub(crate) fn new(statements_max: usize) -> Self {
        Self {
            schema: None,
            resumed: None,
            posted: PlanCache::default(),
            statements_max,
        }
    }

    /// Notes that the stream has ended.
    pub(crate) fn pause(&mut self) {
        self.schema = None;
        self.resumed = None;
        self.posted.pause();
    }

    /// Notes that a stream has started, which continues no earlier one.
    pub(crate) fn start(&mut self, schema: &Arc<Schema>) {
        self.schema = Some(schema.clone());
        self.posted.resume(|_| false);
    }

    /// Continues `stream` from `seq`, with the plans and results that a migration has not affected.
    pub(crate) fn resume(
        &mut self,
        matcher: &mut Matcher,
        stream: &Stream,
        capture: &Capture,
        seq: u64,
    ) {
        let queries = stream.schema.queries.values();
        let declared = queries.filter(|query| continues(capture, query));
        self.resumed = Some(Resumed {
            capture: capture.clone(),
            declared: declared.map(|query| query.name.clone()).collect(),
        });
        self.schema = Some(stream.schema.clone());
        self.posted.resume(|query| continues(capture, query));
        matcher.resume(&stream.database, stream.is_clustered, seq, |query| {
            let has_plan = match &self.resumed {
                _ if query.is_posted() => self.posted.current(&query.name).is_some(),
                resumed => resumed
                    .as_ref()
                    .is_some_and(|resumed| resumed.admits(query)),
            };
            has_plan && continues(capture, query)
        });
    }

    /// Replaces the declarations that predate a migration, and lets their results be read.
    pub(crate) fn replace_outdated(&mut self, matcher: &mut Matcher, schema: &Arc<Schema>) {
        self.schema = Some(schema.clone());
        if let Some(resumed) = self.resumed.take() {
            // Another table can change the record type of a query whose own tables are the same.
            let is_changed = |query: &Query| {
                !query.is_posted()
                    && !schema.declares(query)
                    && resumed.admits(query)
                    && continues(&resumed.capture, query)
            };
            matcher.retire(is_changed, &fault::unavailable());
        }
        matcher.end_wait(|_| true);
    }

    /// Replaces the declarations of a stream that continues. The subscribers of a changed one are
    /// asked to subscribe again, which applies its new policy.
    pub(crate) fn reload(&mut self, matcher: &mut Matcher, schema: &Arc<Schema>) {
        if let Some(running) = &mut self.schema {
            *running = schema.clone();
        }
        let is_changed = |query: &Query| !query.is_posted() && !schema.declares(query);
        matcher.retire(is_changed, &fault::unavailable());
        self.resumed = None;
        matcher.end_wait(|_| true);
    }

    /// Ends the subscriptions of some posted statements, and forgets their plans.
    pub(crate) fn retire(
        &mut self,
        matcher: &mut Matcher,
        is_retired: impl Fn(&Query) -> bool,
        fault: &Fault,
    ) {
        matcher.retire(&is_retired, fault);
        self.posted.remove_if(is_retired);
    }

    /// Evicts statements without subscribers, if a further one would exceed the limit.
    pub(crate) fn make_room_for(
        &mut self,
        matcher: &mut Matcher,
        statement: &dyn Statement,
        name: &str,
    ) -> Result<(), Fault> {
        let limit = self.statements_max;
        let StatementQuota {
            key,
            is_recorded,
            is_exempt,
        } = statement.quota();
        if is_exempt || self.posted.len(is_recorded) < limit || self.posted.last(name).is_some() {
            return Ok(());
        }
        let is_full = |posted: &PlanCache| {
            let keys = posted.quota_keys(is_recorded);
            keys.len() >= limit && !keys.contains(&*key)
        };
        let is_crowded = self.posted.len(is_recorded) >= limit.saturating_mul(PLANS_PER_STATEMENT);
        if !is_crowded && !is_full(&self.posted) {
            return Ok(());
        }
        let used = HashSet::from_iter(matcher.used_queries().map(|query| &*query.name));
        let evicted = self.posted.evictable(is_recorded, &used);
        if evicted.is_empty() && is_full(&self.posted) {
            let detail = format!(
                "at most {limit} distinct statements can be live (`limits.queries.statements`); \
                 raise that limit, or pass the values that vary as parameters"
            );
            return Err(Fault::detailed(Code::SubscriptionLimit, detail));
        }
        self.retire(
            matcher,
            |query| evicted.contains(&query.name),
            &fault::busy(),
        );
        Ok(())
    }

    pub(crate) fn add(&mut self, matcher: &mut Matcher, planned: Planned) {
        matcher.end_wait(|name| name == planned.query.name);
        self.posted.insert(planned, matcher.is_running());
        matcher.retry_now();
    }

    /// The running stream's plan for `query`, or `None` if the query no longer exists. Fails with
    /// [`Error::SchemaChanged`] while it is being planned.
    pub(crate) fn current(&mut self, query: &Arc<Query>) -> Result<Option<Arc<Query>>, Error> {
        let schema = self.schema.as_ref().ok_or_else(fault::interrupted)?;
        let is_outdated = |resumed: &Resumed| !query.is_posted() && !resumed.admits(query);
        if self.resumed.as_ref().is_some_and(is_outdated) {
            Err(Error::SchemaChanged)
        } else if query.is_shape() {
            Ok(schema.declares(query).then(|| query.clone()))
        } else if let Some(declared) = schema.queries.get(&query.name) {
            Ok(Some(declared.clone()))
        } else if let Some(planned) = self.posted.current(&query.name) {
            Ok(Some(planned.query.clone()))
        } else if self.posted.last(&query.name).is_some() {
            Err(if self.posted.request(&query.name) {
                Error::SchemaChanged
            } else {
                Error::Unavailable("the statement could not be planned after a migration".into())
            })
        } else if query.is_posted() {
            Ok(None)
        } else if schema.locked > 0 {
            Err(Error::Locked)
        } else {
            Err(Error::Sql(
                "the query no longer fits the database schema".to_owned(),
            ))
        }
    }
}
