//! Reads a scope as the lines of its NDJSON watch, without heartbeats.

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
    Since, Sources, SubscribeOptions, Subscription,
};
use wire::{Cursor, GapReason};

use crate::checkpoint::Checkpoint;
use crate::rejection::{Loss, changes_members};
use crate::unsent::{Unsent, cursor_of};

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

/// The content of one request.
pub(crate) struct Items {
    /// The JSON of each item. It can be empty.
    pub(crate) lines: Vec<String>,
    /// The position after them, if a subscription can resume there.
    pub(crate) cursor: Option<Cursor>,
    /// True once for each gap.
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
    unsent: Unsent,
    has_new_gap: bool,
    /// Why the reader has ended, which is reported after its last items.
    end: Option<Code>,
}

/// The permission to read a scope, which a source gives only while it is available.
pub(crate) struct Authorized {
    subscription: Arc<dyn Subscription>,
    access: Access,
}

impl Authorized {
    pub(crate) async fn new(
        sources: &Sources,
        name: &str,
        selection: &Selection,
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
            complete_rosters: true,
            ..SubscribeOptions::default()
        };
        let decision = sources.authorize(&[&selection.scope], options, &mut client, &access)?;
        let subscription = decision.await?;
        Ok(Self {
            subscription,
            access,
        })
    }
}

impl Subscriber {
    /// `loss` explains the first gap, if that is why the `checkpoint` is lost.
    pub(crate) fn open(
        authorized: Authorized,
        checkpoint: &Checkpoint,
        loss: Option<&Loss>,
        items_bytes_max: usize,
    ) -> Self {
        let subscription = authorized.subscription;
        let outlet = Outlet::new();
        let (reader, start) = subscription.open(&checkpoint.since(), &outlet);
        // A lost checkpoint has no cursor, so the source reports no gap of its own.
        let has_skipped = *checkpoint != Checkpoint::New && !start.is_resumed;
        let restart = has_skipped.then_some(GapReason::Restart);
        // A restore also turns the checkpoint back, to a cursor that the restored log accepts. Only
        // the new epoch shows that the receiver may have events that the log has lost.
        let is_event_log = Sources::kind(&subscription.share_key().scopes[0]) == "events";
        let is_restored = is_event_log && checkpoint.has_other_epoch_than(&start.cursor);
        let restore = is_restored.then_some(GapReason::Epoch);
        let mut subscriber = Self {
            key: subscription.share_key(),
            subscription,
            reader,
            outlet,
            access: authorized.access,
            unsent: Unsent::at(start.cursor.clone(), items_bytes_max),
            has_new_gap: false,
            end: None,
        };
        let mut lines = Vec::new();
        if let Some(loss) = loss {
            subscriber.has_new_gap = true;
            lines.extend((subscriber.gap_for(loss, &[]) + "\n").into_bytes());
        } else if let Some(reason) = start.gap.or(restart).or(restore) {
            subscriber.add_gap(reason, &start.cursor, &mut lines);
        }
        for snapshot in &start.snapshots {
            Records::Ndjson.snapshot(&subscriber.key.scopes[0], snapshot, &mut lines);
        }
        subscriber.unsent.push(&lines, start.cursor);
        subscriber
    }

    /// The gap that takes the place of `items`.
    pub(crate) fn gap_for(&self, loss: &Loss, items: &[String]) -> String {
        let last = items.iter().rev().find_map(|item| cursor_of(item));
        let cursor = last.unwrap_or_else(|| self.unsent.start().clone());
        let mut gap = json!({
            "op": "gap",
            "reason": loss.reason(),
            "cursor": cursor.to_string(),
            "scope": &*self.key.scopes[0],
        });
        if let Some(url) = self.subscription.catch_up_url(0) {
            gap["catch_up"] = url.into();
        }
        gap.to_string()
    }

    /// Adds the current rosters, if `lost` has joins or leaves. A lost roster is not sent again,
    /// since the receiver would reject that too.
    pub(crate) fn restore_members(&mut self, lost: &[String]) {
        if !lost.iter().any(|item| changes_members(item)) {
            return;
        }
        let (_, start) = self.subscription.open(&Since::Head, &Outlet::new());
        let mut lines = Vec::new();
        for snapshot in &start.snapshots {
            Records::Ndjson.snapshot(&self.key.scopes[0], snapshot, &mut lines);
        }
        self.unsent.append(&lines);
    }

    /// The least time between two deliveries, as an `events:` scope sets it with `latency`.
    pub(crate) const fn interval(&self) -> Duration {
        self.key.min_gap
    }

    /// The number of items that the source has passed on, and `read` has not returned yet.
    pub(crate) fn unsent_count(&self) -> usize {
        self.unsent.len()
    }

    /// Waits until there may be more to read.
    pub(crate) async fn changed(&self) {
        poll_fn(|context| self.outlet.poll_ready(context)).await;
    }

    /// Returns what is available, up to one request. An error ends the subscription.
    pub(crate) fn read(&mut self) -> Result<Items, Fault> {
        if let Some(code) = self.end.filter(|_| self.unsent.is_empty()) {
            return Err(code.into());
        }
        if let Recheck::End(code) = self.subscription.reauthorize(&self.access) {
            return Err(code.into());
        }
        let status = match self.unsent.is_empty() {
            true => self.read_source(),
            false => ReadStatus::More,
        };
        let (lines, cursor) = self.unsent.take();
        Ok(Items {
            lines,
            cursor,
            has_gap: std::mem::take(&mut self.has_new_gap),
            has_more: status != ReadStatus::Idle || !self.unsent.is_empty(),
        })
    }

    fn read_source(&mut self) -> ReadStatus {
        let mut batch = Batch::default();
        let status = self.reader.read(&self.access, &mut batch);
        let position = self.reader.position();
        let mut lines = Vec::new();
        // A query's heartbeat is alone in its batch.
        if batch.iter().any(|item| item.kind != Kind::Frame("beat")) {
            Records::Ndjson.batch(&self.key.scopes, &batch, &position, &mut lines);
        }
        match &status {
            ReadStatus::Idle | ReadStatus::More => {}
            ReadStatus::Gap(reason, cursor) => self.add_gap(*reason, cursor, &mut lines),
            ReadStatus::Denied(code) => self.end = Some(*code),
            ReadStatus::Closed | ReadStatus::Ended(_) | ReadStatus::Finished => {
                self.end = Some(Code::Draining);
            }
        }
        self.unsent.push(&lines, position);
        status
    }

    fn add_gap(&mut self, reason: GapReason, cursor: &Cursor, lines: &mut Vec<u8>) {
        self.has_new_gap = true;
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
