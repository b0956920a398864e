//! Reads a scope as the lines of its NDJSON watch, without heartbeats.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use auth::{Authority, Claims};
use fanout::{Format, Gap, Records};
use feed::Outlet;
use jiff::Timestamp;
use serde_json::{Value, json};
use source::{
    Access, Batch, Client, Code, Fault, Kind, Principal, ReadStatus, Reader, Recheck, ShareKey,
    Snapshot, Sources, SubscribeOptions, Subscription,
};
use wire::{Cursor, GapReason};

use crate::checkpoint::Checkpoint;

/// The size of a source's batch, which also divides the rosters of a whole channel.
const SNAPSHOTS_BYTES_MAX: usize = 64 << 10;

/// What a webhook receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// Documents, events, a channel or a declared query.
    pub scope: String,
    /// The input to a query's policy.
    pub claims: Claims,
}

impl Selection {
    pub(crate) fn to_json(&self) -> Value {
        json!({ "claims": self.claims.members(), "scope": self.scope })
    }
}

/// The result of one read.
pub(crate) struct Items {
    /// One item on each line. It can be empty.
    pub(crate) lines: String,
    /// The position after them.
    pub(crate) cursor: Cursor,
    pub(crate) has_gap: bool,
    /// True if the next read need not wait.
    pub(crate) has_more: bool,
}

pub(crate) struct Subscriber {
    subscription: Arc<dyn Subscription>,
    key: ShareKey,
    reader: Box<dyn Reader>,
    outlet: Arc<Outlet>,
    access: Access,
    /// The position after the items that have been returned.
    cursor: Cursor,
    /// What precedes the reader's first item.
    opening_gap: Option<GapReason>,
    snapshots: VecDeque<Snapshot>,
    /// Why the reader has ended, which is reported after its last items.
    end: Option<Code>,
}

impl Subscriber {
    pub(crate) async fn open(
        sources: &Sources,
        name: &str,
        selection: &Selection,
        checkpoint: &Checkpoint,
    ) -> Result<Self, Fault> {
        // The operator has chosen the scope, so it needs no token. A query's policy and row-level
        // security read the claims, and apply under these grants too.
        let access = Access {
            grants: Authority::dev().current(),
            now: Timestamp::now(),
        };
        let principal = Principal {
            claims: selection.claims.clone().into(),
            ..Principal::anonymous()
        };
        let mut client = Client::new(&format!("webhook-{name}"), principal);
        let options = SubscribeOptions {
            observe: true,
            ..SubscribeOptions::default()
        };
        let decision = sources.authorize(&[&selection.scope], options, &mut client, &access)?;
        let subscription = decision.await?;
        let outlet = Outlet::new();
        let (reader, start) = subscription.open(&checkpoint.since(), &outlet);
        // A channel without history ignores a cursor, and reports no gap of its own.
        let has_skipped = *checkpoint != Checkpoint::New && !start.is_resumed;
        let restart = has_skipped.then_some(GapReason::Restart);
        Ok(Self {
            key: subscription.share_key(),
            subscription,
            reader,
            outlet,
            access,
            cursor: start.cursor,
            opening_gap: start.gap.or(restart),
            snapshots: start.snapshots.into(),
            end: None,
        })
    }

    /// The least time between two deliveries, as an `events:` scope sets it with `latency`.
    pub(crate) const fn interval(&self) -> Duration {
        self.key.min_gap
    }

    /// Waits until there may be more to read.
    pub(crate) async fn changed(&self) {
        poll_fn(|context| self.outlet.poll_ready(context)).await;
    }

    /// Returns what is available, up to one batch. An error ends the subscription.
    pub(crate) fn read(&mut self) -> Result<Items, Fault> {
        if let Some(code) = self.end {
            return Err(code.into());
        }
        if let Recheck::End(code) = self.subscription.reauthorize(&self.access) {
            return Err(code.into());
        }
        if self.opening_gap.is_some() || !self.snapshots.is_empty() {
            return Ok(self.read_opening());
        }
        let mut batch = Batch::default();
        let status = self.reader.read(&self.access, &mut batch);
        self.cursor = self.reader.position();
        let mut lines = Vec::new();
        // A query's heartbeat is alone in its batch.
        if batch.iter().any(|item| item.kind != Kind::Frame("beat")) {
            Records::Ndjson.batch(&self.key.scopes, &batch, &self.cursor, &mut lines);
        }
        match &status {
            ReadStatus::Idle | ReadStatus::More => {}
            ReadStatus::Gap(reason, cursor) => self.encode_gap(*reason, cursor, &mut lines),
            ReadStatus::Denied(code) => self.end = Some(*code),
            ReadStatus::Closed | ReadStatus::Ended(_) | ReadStatus::Finished => {
                self.end = Some(Code::Draining);
            }
        }
        Ok(Items {
            lines: String::from_utf8(lines).expect("JSON is UTF-8"),
            cursor: self.cursor.clone(),
            has_gap: matches!(status, ReadStatus::Gap(..)),
            has_more: status != ReadStatus::Idle,
        })
    }

    fn read_opening(&mut self) -> Items {
        let mut lines = Vec::new();
        let gap = self.opening_gap.take();
        if let Some(reason) = gap {
            self.encode_gap(reason, &self.cursor, &mut lines);
        }
        while lines.len() < SNAPSHOTS_BYTES_MAX
            && let Some(snapshot) = self.snapshots.pop_front()
        {
            Records::Ndjson.snapshot(&self.key.scopes[0], &snapshot, &mut lines);
        }
        Items {
            lines: String::from_utf8(lines).expect("JSON is UTF-8"),
            cursor: self.cursor.clone(),
            has_gap: gap.is_some(),
            has_more: true,
        }
    }

    fn encode_gap(&self, reason: GapReason, cursor: &Cursor, lines: &mut Vec<u8>) {
        let gap = Gap {
            reason,
            cursor,
            delay_ms: None,
            catch_up: &[self.subscription.catch_up_url(0)],
            last_event_id: None,
        };
        Records::Ndjson.gap(&self.key.scopes, &gap, lines);
    }
}
