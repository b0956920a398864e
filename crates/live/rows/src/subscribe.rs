//! Subscriptions to a result, and the source of `query:` scopes.

use std::sync::Arc;

use feed::Outlet;
use matcher::{OutputGuard, Subscriber};
use serde_json::json;
use source::{
    Access, Client, Code, Decision, Fault, Opened, Principal, Reader, Recheck, Replacement,
    ShareKey, Since, Source, SourceStatus, SubscribeOptions, Subscription,
};
use wire::{Cursor, Epoch, Seq};

use crate::counters::Permit;
use crate::scope::QueryScope;
use crate::service::Rows;

impl Source for Rows {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        Ok(QueryScope::parse(scope)?.to_string())
    }

    fn authorize(
        &self,
        scopes: &[&str],
        _: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let scope = QueryScope::parse(only_scope(scopes)?)?;
        let permits = self.0.count_subscription(&client.principal.claims, &[])?;
        let acquired = self.acquire(&scope, &client.principal, access)?;
        let rows = self.clone();
        Ok(Box::pin(async move {
            let (output, scope) = (rows.0.current(acquired).await?, scope.to_string().into());
            Ok(Arc::new(QuerySubscription::new(rows, scope, output, permits)) as _)
        }))
    }

    fn status(&self) -> SourceStatus {
        let (metrics, head) = (&self.0.metrics, self.0.head());
        let epoch = self
            .0
            .stream()
            .ok()
            .and_then(|it| Epoch::new(&it.database).ok());
        let health = self.0.database.health();
        let mut status = SourceStatus {
            name: "queries",
            cursor: Cursor::new(
                epoch.unwrap_or_else(|| Epoch::from_random([0; 6])),
                Seq::new(head),
            ),
            changes: metrics.changes.get(),
            gaps: metrics.gaps.get(),
            details: json!({
                "asleep": self.is_asleep(),
                "capture": self.capture_name(),
                "connected": metrics.connected.get() == 1,
                "disabled": self.disabled(),
                "leader": health.is_leader,
                "poll_interval_seconds": self.limits().database.poll_interval.as_secs_f64(),
                "stream_is_late": health.polling_cause.is_some(),
                "stream_lag_seconds": health.lag.as_secs_f64(),
                "results": metrics.results.get(),
                "reads": metrics.reads.get(),
                "retained_wal_bytes": metrics.retained_wal.get(),
            }),
        };
        for extension in self.0.extensions() {
            extension.describe(&mut status.details);
        }
        status
    }
}

/// Fails if a stream names several results.
pub fn only_scope<'a>(scopes: &[&'a str]) -> Result<&'a str, Fault> {
    match scopes {
        [scope] => Ok(scope),
        _ => Err(Fault::detailed(Code::ManyFeeds, "one query per stream")),
    }
}

/// Delivers the patches of one result.
#[derive(Debug)]
pub struct QuerySubscription {
    rows: Rows,
    scope: Arc<str>,
    output: OutputGuard,
    permits: Box<[Arc<Permit>]>,
    _subscriber: Subscriber,
}

impl QuerySubscription {
    /// It holds `permits` for as long as it exists.
    pub fn new(
        rows: Rows,
        scope: Arc<str>,
        output: OutputGuard,
        permits: Box<[Arc<Permit>]>,
    ) -> Self {
        Self {
            _subscriber: output.subscriber(),
            rows,
            scope,
            output,
            permits,
        }
    }
}

impl Subscription for QuerySubscription {
    fn share_key(&self) -> ShareKey {
        ShareKey::new([self.scope.clone()], self.output.id)
    }

    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let (reader, start) = self.output.open(since, outlet);
        self.rows.0.metrics.gaps.inc_by(start.gap.is_some().into());
        (Box::new(reader), start)
    }

    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        Box::new(self.output.open_shared(outlet))
    }

    /// The policy is part of the result, and the transport checks the token.
    fn reauthorize(&self, _: &Access) -> Recheck {
        Recheck::Keep
    }

    fn change_principal(&self, principal: &Principal, access: &Access) -> Replacement {
        let (rows, scope) = (self.rows.clone(), self.scope.clone());
        let permits = rows
            .0
            .count_subscription(&principal.claims, &self.permits)?;
        let (output, _) = rows.acquire(&QueryScope::parse(&scope)?, principal, access)?;
        Ok(Some(Arc::new(Self::new(rows, scope, output, permits))))
    }
}
