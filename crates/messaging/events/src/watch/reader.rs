//! One position in a shard, for a subscriber or a cohort.
//!
//! A reader takes changes from its queue. Whatever is older, because it resumed or its queue
//! overflowed, a background thread reads from the journal, one page at a time.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use feed::{Notifier, Outlet, Token};
use source::{Access, Batch, Code, ReadStatus, Reader};
use wire::{Cursor, GapReason, Seq};

use super::watchers::{Filter, previous};
use super::window::{Notice, Window};
use crate::store::Shard;

/// Notifications per frame without a latency. A command's are never split.
const FRAME_LEN: usize = 256;

/// The queue and the replay page of a single subscriber, of which there can be thousands stalled.
const OWN_QUEUE_LEN: usize = 1_024;

/// Who a reader is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// All live subscribers of a cohort. It is never cut off, since no client slows it down.
    Cohort,
    /// A new subscriber, whose backlog may be of any length.
    CatchingUp,
    /// A subscriber that stopped keeping up with its cohort.
    Lagging,
}

/// The result of reading the journal.
#[derive(Clone, Debug)]
enum Page {
    /// With the position after them.
    Changes(Vec<Arc<Notice>>, Seq),
    /// Retention has overtaken the reader, which continues after this position.
    Expired(Seq),
    Failed(Code),
}

#[derive(Debug)]
pub(super) struct ShardReader {
    shard: Arc<Shard>,
    filter: Arc<Filter>,
    notifier: Arc<Notifier>,
    id: u64,
    role: Role,
    window: Window,
    backlog: VecDeque<Arc<Notice>>,
    /// Every change up to here is delivered, in `window` or in `backlog`.
    fetched: Seq,
    /// Changes up to here come from the journal, and later ones from the queue.
    replay_until: Seq,
    /// Changes after this are left to the cohort.
    stop: Seq,
    /// The page that is being read.
    page: Option<Arc<OnceLock<Page>>>,
    /// Where the queue began, and how many of the changes since were consumed.
    registered: Seq,
    consumed: u64,
}

impl ShardReader {
    pub(super) fn new(
        shard: Arc<Shard>,
        filter: Arc<Filter>,
        role: Role,
        after: Seq,
        outlet: &Arc<Outlet>,
    ) -> Self {
        let notifier = Arc::new(Notifier::new(outlet));
        let capacity = match role {
            Role::Cohort => shard.tuning.pending_changes,
            _ => shard.tuning.pending_changes.min(OWN_QUEUE_LEN),
        };
        let (id, registered) = shard.watchers.register(&filter, &notifier, capacity, after);
        if after < registered || shard.queue.is_closed() || shard.watchers.failure().is_some() {
            notifier.notify();
        }
        Self {
            shard,
            filter,
            notifier,
            id,
            role,
            window: Window::default(),
            backlog: VecDeque::new(),
            fetched: after,
            replay_until: registered,
            stop: Seq::new(u64::MAX),
            page: None,
            registered,
            consumed: 0,
        }
    }

    /// Moves changes to the window until it is full or there are none.
    fn fill(&mut self) -> ReadStatus {
        let merges = self.filter.merges;
        let len_max = if merges {
            self.shard.tuning.pending_changes
        } else {
            FRAME_LEN
        };
        let mut has_taken = false;
        loop {
            while let Some(notice) = self.backlog.front() {
                if notice.seq > self.stop {
                    return ReadStatus::Idle;
                }
                if self.window.is_full(len_max, notice) {
                    return ReadStatus::More;
                }
                self.window.push(notice, merges);
                self.consumed += u64::from(notice.seq > self.registered);
                self.backlog.pop_front();
            }
            if self.fetched >= self.stop {
                return ReadStatus::Idle;
            }
            if self.is_replaying() {
                match self.poll_page() {
                    Some(Page::Changes(notices, reached)) => {
                        (self.backlog, self.fetched) = (notices.into(), reached)
                    }
                    Some(Page::Expired(until)) => {
                        self.fetched = until;
                        self.shard.counters.gaps.fetch_add(1, Ordering::Relaxed);
                        self.notifier.notify();
                        return ReadStatus::Gap(GapReason::TooOld, self.shard.cursor(until));
                    }
                    Some(Page::Failed(code)) => return ReadStatus::Denied(code),
                    None if self.shard.queue.is_closed() => return ReadStatus::Closed,
                    None => return ReadStatus::Idle,
                }
                continue;
            }
            if has_taken {
                // Anything that was queued since has woken the reader again.
                return ReadStatus::Idle;
            }
            let taken = self.shard.watchers.take(self.id);
            (self.backlog, self.replay_until) = (taken.notices.into(), taken.head);
            self.fetched = taken.dropped_from.map_or(taken.head, previous);
            if taken.is_closed && self.backlog.is_empty() {
                return ReadStatus::Closed;
            }
            has_taken = !taken.is_closed;
        }
    }

    fn is_replaying(&self) -> bool {
        self.fetched < self.replay_until
    }

    /// Returns the page after `fetched` if it has been read, and otherwise requests it.
    fn poll_page(&mut self) -> Option<Page> {
        if let Some(page) = &self.page {
            let page = page.get()?.clone();
            self.page = None;
            return Some(page);
        }
        let slot = Arc::downgrade(self.page.insert(Arc::default()));
        let (shard, filter, notifier) = (
            self.shard.clone(),
            self.filter.clone(),
            self.notifier.clone(),
        );
        let (after, until) = (self.fetched, self.replay_until.min(self.stop));
        self.shard.workers.replay.run(move || {
            if let Some(slot) = slot.upgrade() {
                slot.get_or_init(|| replay(&shard, &filter, after, until));
                notifier.notify();
            }
        });
        None
    }

    fn is_too_far_behind(&self) -> bool {
        self.role == Role::Lagging
            && self.shard.watchers.matched(self.id) - self.consumed
                > self.shard.tuning.pending_changes as u64
    }
}

impl Reader for ShardReader {
    fn read(&mut self, _: &Access, batch: &mut Batch) -> ReadStatus {
        if let Some(code) = self.shard.watchers.failure() {
            return ReadStatus::Denied(code);
        }
        if self.is_too_far_behind() {
            self.shard.counters.cut_off.fetch_add(1, Ordering::Relaxed);
            return ReadStatus::Denied(Code::TooSlow);
        }
        let status = self.fill();
        // A window is delivered once, so it waits for the rest of its changes.
        let is_incomplete = status == ReadStatus::Idle && self.page.is_some();
        if !(is_incomplete && self.filter.merges) {
            self.window
                .drain_into(batch, &self.filter.scopes, |seq| self.shard.cursor(seq));
        }
        if self.backlog.is_empty() {
            self.backlog = VecDeque::new();
        }
        status
    }

    fn position(&self) -> Cursor {
        let undelivered = self
            .window
            .first()
            .or_else(|| Some(self.backlog.front()?.seq));
        self.shard.cursor(match undelivered {
            Some(seq) => previous(seq),
            None if self.is_replaying() => self.fetched,
            None => self.shard.watchers.position(self.id),
        })
    }

    fn stop_at(&mut self, cohort: &Cursor) {
        if self.filter.merges {
            self.stop = cohort.seq;
        }
    }

    fn tokens(&self) -> Vec<Token> {
        vec![self.notifier.token()]
    }
}

impl Drop for ShardReader {
    fn drop(&mut self) {
        self.shard.watchers.unregister(self.id);
    }
}

fn replay(shard: &Shard, filter: &Filter, after: Seq, until: Seq) -> Page {
    let mut notices = Vec::new();
    let reached = shard.scan(&filter.scopes, after, until, &mut |last, record| {
        let is_due = |seq: Seq| after < seq && seq <= until;
        let due = record
            .numbered(last)
            .filter(|(seq, entry)| is_due(*seq) && filter.needs(entry));
        notices.extend(due.map(|(seq, entry)| Arc::new(Notice::new(seq, last, entry))));
        Ok(notices.len() < OWN_QUEUE_LEN)
    });
    // After the scan, because compaction may have passed it.
    match (filter.expired_until(shard, after), reached) {
        (Ok(Some(expired)), _) => Page::Expired(expired.min(until)),
        (Ok(None), Ok(reached)) => Page::Changes(notices, reached),
        (Err(fault), _) | (_, Err(fault)) => Page::Failed(fault.code),
    }
}
