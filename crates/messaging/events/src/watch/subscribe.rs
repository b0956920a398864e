//! The event log as a source of `events:` scopes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use feed::Outlet;
use serde_json::json;
use source::{
    Access, Client, Code, Decision, Fault, Opened, Principal, Reader, Recheck, Replacement,
    ShareKey, Since, Source, SourceStatus, Start, SubscribeOptions, Subscription,
};
use wire::{Cursor, GapReason};

use super::reader::{Role, ShardReader};
use super::watchers::Filter;
use crate::limits::SCOPE_KEYS_MAX;
use crate::log::EventLog;
use crate::model::{Scope, fault};
use crate::permission::Policies;
use crate::store::Shard;

const HEARTBEAT: Duration = Duration::from_secs(5);

impl Source for EventLog {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        Ok(scope.parse::<Scope>()?.to_string())
    }

    fn authorize(
        &self,
        scopes: &[&str],
        options: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let scopes = scopes
            .iter()
            .map(|it| it.parse())
            .collect::<Result<Vec<Scope>, _>>()?;
        if scopes
            .iter()
            .flat_map(Scope::patterns)
            .nth(SCOPE_KEYS_MAX)
            .is_some()
        {
            let detail = format!("the scopes list more than {SCOPE_KEYS_MAX} combinations");
            return Err(Fault::detailed(Code::BadScope, detail));
        }
        let (policies, limits) = (self.policies().clone(), self.limits());
        scopes
            .iter()
            .try_for_each(|it| policies.check_scope(it, &client.principal, access))?;
        if scopes.iter().any(|it| it.latency != scopes[0].latency) {
            return Err(Fault::detailed(
                Code::ManyFeeds,
                "the scopes have different latencies",
            ));
        }
        let latency = scopes[0].latency.max(options.min_gap);
        if latency > limits.latency_max {
            return Err(fault::latency_too_high(limits.latency_max));
        }
        let slot = Slot::take(self.shard_of_scopes(&scopes)?, limits.subscribers)?;
        let mut key = ShareKey::new(scopes.iter().map(Scope::to_string), ());
        key.min_gap = latency;
        let (log, scope) = (self.clone(), scopes[0].clone());
        let watch: Arc<dyn Subscription> = Arc::new(Watch {
            slot: slot.into(),
            filter: Arc::new(Filter {
                scopes,
                merges: !latency.is_zero(),
            }),
            key,
            policies,
            principal: Principal::clone(&client.principal),
        });
        // A cursor from another node must not look as if it were ahead.
        Ok(Box::pin(async move {
            log.catch_up(&scope).await.map(|()| watch)
        }))
    }

    fn status(&self) -> SourceStatus {
        let shards = self.stats().shards;
        SourceStatus {
            name: "events",
            cursor: shards[0].cursor.clone(),
            changes: shards.iter().map(|it| it.changes).sum(),
            gaps: shards.iter().map(|it| it.gaps).sum(),
            details: json!({
                "aggregates": shards.iter().map(|it| it.aggregates).sum::<u64>(),
                "shards": shards.len(),
            }),
        }
    }
}

/// Counts against a shard's subscriber limit until it is dropped.
#[derive(Debug)]
struct Slot(Arc<Shard>);

impl Slot {
    fn take(shard: &Arc<Shard>, limit: usize) -> Result<Self, Fault> {
        let increment = |count: u64| (count < limit as u64).then_some(count + 1);
        match shard
            .counters
            .subscribers
            .try_update(Ordering::Relaxed, Ordering::Relaxed, increment)
        {
            Ok(_) => Ok(Self(shard.clone())),
            Err(_) => Err(fault::too_many_subscribers(limit)),
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.counters.subscribers.fetch_sub(1, Ordering::Relaxed);
    }
}

#[derive(Clone, Debug)]
struct Watch {
    slot: Arc<Slot>,
    filter: Arc<Filter>,
    key: ShareKey,
    policies: Arc<Policies>,
    principal: Principal,
}

impl Watch {
    fn open_as(&self, role: Role, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let shard = &self.slot.0;
        let resolved = match since {
            Since::After(cursor) => shard.resolve(cursor),
            Since::Head => Ok(shard.head()),
            Since::Malformed => Err(GapReason::Malformed),
        };
        let (after, gap) = match resolved {
            Ok(after) if since.cursor().is_none() => (after, None),
            Ok(after) => match self.filter.expired_until(shard, after) {
                Ok(Some(expired)) => (expired, Some(GapReason::TooOld)),
                // The reader checks again, and reports a failure.
                Ok(None) | Err(_) => (after, None),
            },
            Err(reason) => (shard.head(), Some(reason)),
        };
        shard
            .counters
            .gaps
            .fetch_add(gap.is_some().into(), Ordering::Relaxed);
        let reader = ShardReader::new(shard.clone(), self.filter.clone(), role, after, outlet);
        (
            Box::new(reader),
            Start::new(since, shard.cursor(after), gap),
        )
    }
}

impl Subscription for Watch {
    fn share_key(&self) -> ShareKey {
        self.key.clone()
    }

    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        self.open_as(Role::CatchingUp, since, outlet)
    }

    fn open_shared(&self, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        self.open_as(Role::Cohort, &Since::Head, outlet).0
    }

    fn resume(&self, after: &Cursor, outlet: &Arc<Outlet>) -> Opened {
        self.open_as(Role::Lagging, &Since::After(after.clone()), outlet)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        let check = |scope| self.policies.check_scope(scope, &self.principal, access);
        self.filter.scopes.iter().try_for_each(check).into()
    }

    fn change_principal(&self, principal: &Principal, _: &Access) -> Replacement {
        let principal = principal.clone();
        Ok(Some(Arc::new(Self {
            principal,
            ..self.clone()
        })))
    }

    fn heartbeat(&self) -> Option<Duration> {
        Some(HEARTBEAT)
    }
}
