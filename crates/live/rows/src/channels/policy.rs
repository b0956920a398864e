//! Channel policies that query the database.
//!
//! Each is a live query that has a row while it grants access. A subscriber's reader holds back
//! each batch until that result includes every commit that the batch can depend on:
//!
//! ```text
//! commit 11   removes Ann from the team and adds a task: her result becomes stale at 10
//!             the task is published on the topic; Bob's result is not stale, so he receives it
//!             Ann's reader holds it back
//!             her result is read: it has no row, so her subscription ends without the task
//! ```
//!
//! During an outage every result is stale, so nothing is delivered. An event that arrives before
//! its commit first waits at the [`Barrier`].

use std::any::Any;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use auth::Claims;
use channels::{PolicyQueries, Question, Refusal, Right, Topic, Verdict};
use feed::{Notifier, Outlet, Token};
use matcher::{OutputGuard, OutputReader};
use quota::Account;
use source::{Access, Batch, BoxFuture, Code, Fault, ReadStatus, Reader, ShareKey, Since};
use wire::Cursor;

use super::barrier::Barrier;
use crate::state::Core;

/// Decides single requests. The reference is weak, so that the hub does not keep the core.
pub(crate) struct Evaluator {
    pub(crate) core: Weak<Core>,
    pub(crate) barrier: Arc<Barrier>,
}

impl PolicyQueries for Evaluator {
    fn decide(&self, question: &Question, claims: &Claims) -> BoxFuture<Verdict> {
        let Some(core) = self.core.upgrade() else {
            return Box::pin(std::future::ready(Verdict::Undecided));
        };
        let acquired = acquire(&core, question.right(), question.topic(), claims);
        Box::pin(async move {
            let decision = async { require(&core, acquired?).await };
            match decision.await.map_err(|fault| fault.code) {
                Ok(()) => Verdict::Allowed,
                Err(Code::NotPermitted | Code::BadParameter) => Verdict::Denied,
                Err(_) => Verdict::Undecided,
            }
        })
    }

    fn sync(&self) -> BoxFuture<Option<u64>> {
        // During an outage, readers hold back everything anyway. During a sleep there are none.
        let is_running = |core: &Arc<Core>| {
            core.sleep.is_awake()
                && core.status.borrow().is_following()
                && streamed_head(core).is_some()
        };
        let core = self.core.upgrade().filter(is_running);
        Box::pin(async move {
            let core = core?;
            let seq = core.sync_in_task().await.ok()?;
            streamed_head(&core).map(|_| seq)
        })
    }

    fn position(&self) -> u64 {
        let core = self.core.upgrade();
        core.map_or(0, |core| streamed_head(&core).unwrap_or(u64::MAX))
    }

    fn require(&self, position: u64) {
        let head = self.core.upgrade().and_then(|core| streamed_head(&core));
        if head.is_none_or(|head| head < position) {
            self.barrier.raise();
        }
    }
}

/// The head, unless it comes from polling and is no exact point in the database's log.
fn streamed_head(core: &Core) -> Option<u64> {
    let head = core.head.load(Ordering::Acquire);
    (!core.is_polling.load(Ordering::Acquire)).then_some(head)
}

/// Returns the result of a topic's policy for `claims`, and true if it is new.
pub(crate) fn acquire(
    core: &Core,
    right: Right,
    topic: &Topic,
    claims: &Claims,
) -> Result<(OutputGuard, bool), Fault> {
    let stream = core.stream()?;
    let name = format!("{}#{}", topic.declaration().name(), right.key());
    let query = stream.schema.queries.get(&name).ok_or(Refusal::Undecided)?;
    let inputs = &query.plan.inputs;
    let mut params = topic.params().clone();
    if inputs.normalize(&mut params).is_err() || !query.plan.callers.admits(claims, Some(&params)) {
        return Err(Refusal::NotPermitted.into());
    }
    let bound = inputs
        .bind(claims, &params)
        .map_err(|_| Refusal::NotPermitted)?;
    core.acquire(query, bound, &Account::of(claims, None))
}

/// Fails unless an acquired policy grants access after every earlier commit.
pub(crate) async fn require(core: &Arc<Core>, acquired: (OutputGuard, bool)) -> Result<(), Fault> {
    let (is_granted, _) = core.current(acquired).await?.has_rows()?;
    is_granted
        .then_some(())
        .ok_or_else(|| Refusal::NotPermitted.into())
}

/// The results that must each have a row for a subscription to continue: the policies of its
/// topics, or the gate of its handle.
#[derive(Clone, Debug)]
pub struct Permissions {
    head: Arc<AtomicU64>,
    barrier: Arc<Barrier>,
    /// Each with the index of its scope.
    outputs: Vec<(usize, OutputGuard)>,
}

impl Permissions {
    pub(crate) fn new(
        core: &Core,
        barrier: &Arc<Barrier>,
        topics: &[(usize, Topic)],
        claims: &Claims,
    ) -> Result<Self, Fault> {
        let mut outputs = Vec::new();
        for (scope, topic) in topics {
            if topic.has_policy_query(Right::Join) {
                outputs.push((*scope, acquire(core, Right::Join, topic, claims)?.0));
            }
        }
        Ok(Self {
            head: core.head.clone(),
            barrier: barrier.clone(),
            outputs,
        })
    }

    /// For a subscription to rows, which cannot overtake a commit as events can.
    pub fn of_gate(core: &Arc<Core>, gate: Option<OutputGuard>) -> Self {
        Self {
            head: core.head.clone(),
            barrier: Barrier::new(Arc::downgrade(core)),
            outputs: gate.into_iter().map(|output| (0, output)).collect(),
        }
    }

    /// True if all grant access now, and false if that is not known yet.
    pub fn check(&self) -> Result<bool, Code> {
        self.check_at(u64::MAX)
    }

    /// The scopes whose policy denies access.
    pub(crate) fn denied(&self) -> impl Iterator<Item = usize> {
        let outputs = self.outputs.iter();
        outputs
            .filter(|(_, output)| grants(output, 0) == Err(Code::NotPermitted))
            .map(|(scope, _)| *scope)
    }

    /// Narrows a cohort to the subscribers with the same results.
    pub(crate) fn share_key(&self, channel: ShareKey) -> ShareKey {
        if self.outputs.is_empty() {
            return channel;
        }
        let ids = Vec::from_iter(self.outputs.iter().map(|(_, output)| output.id));
        let mut key = ShareKey::new(channel.scopes.iter().cloned(), (channel.clone(), ids));
        key.min_gap = channel.min_gap;
        key
    }

    /// Makes `inner` deliver only while all grant access.
    pub fn guard(&self, inner: Box<dyn Reader>, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        if self.outputs.is_empty() {
            return inner;
        }
        let wakers = self
            .outputs
            .iter()
            .map(|(_, output)| output.open(&Since::Head, outlet).0);
        Box::new(GuardedReader {
            inner,
            permissions: self.clone(),
            wakers: wakers.collect(),
            notifier: Arc::new(Notifier::new(outlet)),
            held: None,
        })
    }

    /// Has the polled policies read now, or each event would wait for their interval.
    fn advance_polls(&self, seq: u64) {
        let outputs = self.outputs.iter().map(|(_, output)| output);
        let waiting = outputs.filter(|output| output.is_lagging() && !output.has_reached(seq));
        let ids = Vec::from_iter(waiting.map(|output| output.id));
        if !ids.is_empty()
            && let Some(core) = self.barrier.core.upgrade()
        {
            // In a task, so that a reader never waits for the matcher's lock.
            tokio::spawn(async move {
                core.matcher(|matcher| ids.into_iter().for_each(|id| matcher.advance_poll(id)));
            });
        }
    }

    fn check_at(&self, seq: u64) -> Result<bool, Code> {
        self.outputs
            .iter()
            .try_fold(true, |all, (_, output)| Ok(grants(output, seq)? && all))
    }
}

/// True if a policy grants access at the position `seq` or later, and false if that is not known.
fn grants(output: &OutputGuard, seq: u64) -> Result<bool, Code> {
    // This comes first, so that the rows are at least as new.
    let is_current = output.has_reached(seq.max(1));
    match output.has_rows()? {
        (_, Some(0)) => Ok(false),
        (false, _) => Err(Code::NotPermitted),
        (true, _) => Ok(is_current),
    }
}

#[derive(Debug)]
struct GuardedReader {
    inner: Box<dyn Reader>,
    permissions: Permissions,
    /// They are never read: they only wake this reader when a result changes.
    wakers: Vec<OutputReader>,
    /// Wakes it when the barrier has passed.
    notifier: Arc<Notifier>,
    held: Option<Box<Held>>,
}

/// A read that waits for a policy.
#[derive(Debug)]
struct Held {
    batch: Batch,
    status: ReadStatus,
    /// The channel's position before it.
    before: Cursor,
    /// The database's position after it.
    seq: u64,
    /// What it waits for at the barrier. `seq` is taken again afterwards.
    ticket: Option<u64>,
}

impl Reader for GuardedReader {
    fn read(&mut self, access: &Access, batch: &mut Batch) -> ReadStatus {
        let Permissions { head, barrier, .. } = &self.permissions;
        let mut held = match self.held.take() {
            Some(held) => held,
            None => {
                let before = self.inner.position();
                let status = self.inner.read(access, batch);
                let ticket = barrier.ticket().filter(|_| batch.span().is_some());
                let seq = head.load(Ordering::Acquire);
                if let Some(ticket) = ticket {
                    barrier.wait(ticket, &self.notifier);
                } else if let Ok(is_granted) = self.permissions.check_at(seq)
                    && (is_granted || batch.span().is_none())
                {
                    return status;
                }
                Box::new(Held {
                    batch: std::mem::take(batch),
                    status,
                    before,
                    seq,
                    ticket,
                })
            }
        };
        if held.ticket.is_some_and(|ticket| barrier.has_passed(ticket)) {
            held.ticket = None;
            held.seq = head.load(Ordering::Acquire);
        }
        let verdict = self.permissions.check_at(held.seq);
        if verdict != Ok(true) || held.ticket.is_some() {
            if held.ticket.is_none() {
                self.permissions.advance_polls(held.seq);
            }
            // It is kept after an error too, so that a retry resumes before it.
            self.held = Some(held);
            return verdict.map_or_else(ReadStatus::Denied, |_| ReadStatus::Idle);
        }
        *batch = held.batch;
        match held.status {
            // The channel's wake-ups were ignored in the meantime.
            ReadStatus::Idle => ReadStatus::More,
            status => status,
        }
    }

    fn position(&self) -> Cursor {
        self.held
            .as_ref()
            .map_or_else(|| self.inner.position(), |held| held.before.clone())
    }

    fn prefetch(&mut self) {
        self.inner.prefetch();
    }

    fn prefetched(&self) -> Option<&dyn Any> {
        self.inner.prefetched()
    }

    fn tokens(&self) -> Vec<Token> {
        let wakers = self.wakers.iter().flat_map(Reader::tokens);
        let wakers = wakers.chain([self.notifier.token()]);
        wakers.chain(self.inner.tokens()).collect()
    }
}
