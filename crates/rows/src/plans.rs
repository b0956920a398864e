//! Keeps the matcher on the current plan of each query, as statements are posted, the configuration
//! is reloaded and the schema changes.

use std::collections::HashSet;
use std::sync::Arc;

use database::Error;
use matcher::{Matcher, Query};
use source::{Code, Fault};

use crate::fault;
use crate::live::cache::{PlanCache, Planned};
use crate::schema::Schema;

/// It shares the matcher's lock, so that no read begins with the plan of another stream.
#[derive(Debug)]
pub(crate) struct Plans {
    /// The declarations of the running stream.
    pub(crate) schema: Option<Arc<Schema>>,
    pub(crate) posted: PlanCache,
    statements_max: usize,
}

impl Plans {
    pub(crate) fn new(statements_max: usize) -> Self {
        Self {
            schema: None,
            posted: PlanCache::default(),
            statements_max,
        }
    }

    /// Notes that the stream has ended.
    pub(crate) fn stop(&mut self) {
        self.schema = None;
        self.posted.mark_outdated();
    }

    /// Replaces the declarations of a stream that continues. The subscribers of a changed one are
    /// asked to subscribe again, which applies its new policy.
    pub(crate) fn reload(&mut self, matcher: &mut Matcher, schema: &Arc<Schema>) {
        if let Some(running) = &mut self.schema {
            *running = schema.clone();
        }
        let is_changed = |query: &Query| !query.is_posted() && !schema.declares(query);
        matcher.retire(is_changed, &fault::unavailable());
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
    pub(crate) fn make_room_for(&mut self, matcher: &mut Matcher, name: &str) -> Result<(), Fault> {
        let limit = self.statements_max;
        if self.posted.len() < limit || self.posted.last(name).is_some() {
            return Ok(());
        }
        let used = HashSet::from_iter(matcher.used_queries().map(|query| &*query.name));
        let evicted = self.posted.evictable(&used);
        if evicted.is_empty() {
            let detail = format!(
                "at most {limit} distinct statements can be live (`limits.queries.statements`); \
                 pass values as parameters"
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
        self.posted.insert(planned);
        if !matcher.is_running() {
            self.posted.mark_outdated();
        }
        matcher.retry_now();
    }

    /// The running stream's plan for `query`, or `None` if the query no longer exists.
    pub(crate) fn current(&mut self, query: &Arc<Query>) -> Result<Option<Arc<Query>>, Error> {
        let schema = self.schema.as_ref().ok_or_else(fault::interrupted)?;
        if query.is_shape() {
            Ok(schema.declares(query).then(|| query.clone()))
        } else if let Some(declared) = schema.queries.get(&query.name) {
            Ok(Some(declared.clone()))
        } else if let Some(planned) = self.posted.current(&query.name) {
            Ok(Some(planned.query.clone()))
        } else if self.posted.last(&query.name).is_some() {
            self.posted.request(&query.name);
            Err(Error::SchemaChanged)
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
