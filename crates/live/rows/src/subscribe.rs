//! Live queries as a source: `query:`, `live:` and `recording:` scopes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use auth::Claims;
use feed::Outlet;
use matcher::{OutputGuard, Subscriber};
use serde_json::json;
use source::{
    Access, Client, Code, Decision, Fault, Opened, Principal, Reader, Recheck, Replacement,
    ShareKey, Since, Source, SourceStatus, SubscribeOptions, Subscription,
};
use wire::{Cursor, Epoch, Seq};

use crate::counters::Permit;
use crate::live::subscribe as live;
use crate::recordings::subscribe as recording;
use crate::scope::QueryScope;
use crate::service::Rows;
use crate::shared::Shared;

impl Source for Rows {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        if scope.starts_with(live::PREFIX) {
            return live::parse(scope).map(|_| scope.to_owned());
        }
        if scope.starts_with(recording::PREFIX) {
            return recording::parse(scope).map(|_| scope.to_owned());
        }
        Ok(QueryScope::parse(scope)?.to_string())
    }

    fn authorize(
        &self,
        scopes: &[&str],
        _: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let [scope] = scopes else {
            return Err(Fault::detailed(Code::ManyFeeds, "one query per stream"));
        };
        if scope.starts_with(live::PREFIX) {
            return live::authorize(self, scope, &client.principal, access);
        }
        if scope.starts_with(recording::PREFIX) {
            return recording::authorize(self, scope, &client.principal.account(), access);
        }
        let scope = QueryScope::parse(scope)?;
        let permits = permits(&self.0, &client.principal.claims, &[])?;
        let acquired = self.acquire(&scope, &client.principal, access)?;
        let rows = self.clone();
        Ok(Box::pin(async move {
            let (output, scope) = (rows.current(acquired).await?, scope.to_string().into());
            Ok(Arc::new(QuerySubscription::new(rows, scope, output, permits)) as _)
        }))
    }

    fn status(&self) -> SourceStatus {
        let (metrics, head) = (&self.0.metrics, self.0.head.load(Ordering::Acquire));
        let epoch = self
            .0
            .stream()
            .ok()
            .and_then(|it| Epoch::new(&it.database).ok());
        let health = self.0.database.health();
        SourceStatus {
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
                "replica_lag_seconds": self.0.recordings.replica_lag().map(|lag| lag.as_secs_f64()),
                "stream_is_late": health.polling_cause.is_some(),
                "stream_lag_seconds": health.lag.as_secs_f64(),
                "results": metrics.results.get(),
                "reads": metrics.reads.get(),
                "retained_wal_bytes": metrics.retained_wal.get(),
            }),
        }
    }
}

#[derive(Debug)]
pub(crate) struct QuerySubscription {
    rows: Rows,
    scope: Arc<str>,
    output: OutputGuard,
    permits: Box<[Arc<Permit>]>,
    _subscriber: Subscriber,
}

impl QuerySubscription {
    pub(crate) fn new(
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
        let permits = permits(&rows.0, &principal.claims, &self.permits)?;
        let (output, _) = rows.acquire(&QueryScope::parse(&scope)?, principal, access)?;
        Ok(Some(Arc::new(Self::new(rows, scope, output, permits))))
    }
}

/// Counts a subscription against the caller's user and tenant, reusing the permits in `held`.
pub(crate) fn permits(
    shared: &Shared,
    claims: &Claims,
    held: &[Arc<Permit>],
) -> Result<Box<[Arc<Permit>]>, Fault> {
    let limits = &shared.limits;
    let identity = claims.identity();
    let user = identity.subject.is_some().then(|| identity.to_string());
    let quotas = [
        ("user", user, limits.per_user),
        ("tenant", identity.tenant, limits.per_tenant),
    ];
    let acquire = |(kind, owner, max): (&str, Option<String>, usize)| {
        let name = format!("{kind} {}", owner?);
        let held = held.iter().find(|it| it.name == name).cloned();
        let permit = held.or_else(|| shared.quota.acquire(name, max).map(Arc::new));
        let detail =
            || format!("at most {max} live queries per {kind} (`limits.queries.per_{kind}`)");
        Some(permit.ok_or_else(|| Fault::detailed(Code::SubscriptionLimit, detail())))
    };
    quotas.into_iter().filter_map(acquire).collect()
}
