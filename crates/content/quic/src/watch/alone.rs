//! A watch that goes its own way: it has a position in the ring to itself.
//!
//! Every watch begins so, to be told what came after its cursor; it returns to this when its client
//! doesn't take a block whole, and when it ends. Once it has nothing more to write it joins its
//! cohort.
//!
//! [`advance`](Alone::advance) writes whatever can be written now; the `on_*` methods react to the
//! clock and to other grants; [`alarm_at`](Alone::alarm_at) says when the watch must be looked at
//! although nothing happened. None of them waits.
//!
//! One block at a time is handed to the transport, and the next is taken from the ring only when
//! the transport took all of it: a client that doesn't read leaves the rest in the ring.

use std::task::Poll;
use std::time::Instant;

use auth::{Denied, Grants};
use bytes::Bytes;
use documents::Change;
use feed::{Next, Refused, Slot, Subscription, Token};
use jiff::Timestamp;
use wire::{Control, Cursor, GapReason, Status};

use super::block;
use super::line::{Leaving, Left, Line};
use super::spec::Spec;
use crate::face::Face;
use crate::limits::Limit;
use crate::metrics::{BlockKind, WatchEnd};
use crate::reply::{NO_FAULT, Reply, STALLED};

/// A watch gives way to its neighbours after this many blocks, though there may be more: a ring
/// of backlog is caught up in turns.
const BLOCKS_PER_TURN: usize = 32;

/// A watch gives way after looking at this many changes that it may not be told of.
const WITHHELD_PER_TURN: usize = 256;

/// What every step needs to know of its moment.
pub(super) struct Moment<'a> {
    pub(super) face: &'a Face,
    pub(super) now: Instant,
    /// The same moment on the calendar, for expiries.
    pub(super) time: Timestamp,
    /// What the watch may see.
    pub(super) spec: &'a Spec,
    /// What a drain has in store for it.
    pub(super) leaving: Option<&'a Leaving>,
}

impl<'a> Moment<'a> {
    /// This one.
    pub(super) fn now(face: &'a Face, spec: &'a Spec, leaving: Option<&'a Leaving>) -> Self {
        Self {
            face,
            now: tokio::time::Instant::now().into_std(),
            time: face.handler.now(),
            spec,
            leaving,
        }
    }
}

/// Where a step left the watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The client has to take something first; its stream wakes the watch.
    Blocked,
    /// Nothing more to write; the feed's outlet wakes the watch.
    Idle,
    /// There is more; the watch wants another turn.
    More,
    /// The watch is over.
    Over(WatchEnd),
}

/// What a watch did since it was woken.
#[derive(Default)]
struct Turn {
    blocks: usize,
    withheld: usize,
}

impl Turn {
    /// True when it is the neighbours' turn.
    fn is_spent(&self) -> bool {
        self.blocks >= BLOCKS_PER_TURN || self.withheld >= WITHHELD_PER_TURN
    }
}

/// A watch with a position of its own.
#[derive(Debug)]
pub(super) struct Alone {
    reply: Reply,
    /// `None` once the last block was chosen.
    subscription: Option<Subscription<Change>>,
    /// The name of its subscription, also when that is gone.
    pub(super) token: Option<Token>,
    /// What the transport hasn't taken of the block under way.
    pending: Bytes,
    /// Since when the block under way, or the last acknowledgement, is waited for.
    waiting: Option<Instant>,
    /// When the last block was written.
    written: Instant,
    /// The last block, after the one under way.
    last: Option<Bytes>,
    end: Option<WatchEnd>,
    /// It waits for another turn.
    pub(super) gave_way: bool,
}

impl Alone {
    fn new(reply: Reply, subscription: Option<Subscription<Change>>, now: Instant) -> Self {
        Self {
            reply,
            token: subscription.as_ref().map(Subscription::token),
            subscription,
            pending: Bytes::new(),
            waiting: None,
            written: now,
            last: None,
            end: None,
            gave_way: false,
        }
    }

    /// Begins with the acknowledgement, which says that everything after `since` is told.
    pub(super) fn begin_after(
        since: Option<Cursor>,
        reply: Reply,
        subscription: Subscription<Change>,
        moment: &Moment<'_>,
    ) -> Self {
        let from = since.unwrap_or_else(|| subscription.position());
        let mut watch = Self::new(reply, Some(subscription), moment.now);
        let acknowledgement = block::control(&Control::new(Status::Ok, from));
        watch.begin(acknowledgement, BlockKind::Acknowledgement, moment);
        watch
    }

    /// Goes on from behind a block of which the transport hasn't taken `rest`.
    pub(super) fn depart(
        reply: Reply,
        rest: Bytes,
        resumed: Result<Subscription<Change>, Refused>,
        moment: &Moment<'_>,
    ) -> Self {
        let (subscription, refused) = match resumed {
            Ok(subscription) => (Some(subscription), None),
            Err(refused) => (None, Some(refused)),
        };
        let mut watch = Self::new(reply, subscription, moment.now);
        watch.pending = rest;
        if let Some(Refused { reason, head }) = refused {
            watch.resync(reason, head, moment);
        }
        watch
    }

    /// Has nothing left to say but `last`.
    pub(super) fn ending(reply: Reply, last: &Control, end: WatchEnd, now: Instant) -> Self {
        let mut watch = Self::new(reply, None, now);
        watch.end(last, end);
        watch
    }

    /// What its cohort needs of a watch that has nothing to write: its stream, its place, and when
    /// it was last told something.
    ///
    /// # Panics
    ///
    /// If it is ending: then it is never idle.
    pub(super) fn into_member(self) -> (Reply, Subscription<Change>, Instant) {
        let subscription = self.subscription;
        let subscription = subscription.expect("a watch without a subscription is ending");
        (self.reply, subscription, self.written)
    }

    /// Writes what can be written now.
    pub(super) fn advance(&mut self, line: &mut Line, moment: &Moment<'_>) -> Progress {
        if let Some(left) = line.left() {
            return self.gone(left, moment);
        }
        let mut turn = Turn::default();
        loop {
            match self.flush(line, moment) {
                Poll::Pending => return Progress::Blocked,
                Poll::Ready(Err(_)) => {
                    return self.gone(line.left().unwrap_or(Left::Lost), moment);
                }
                Poll::Ready(Ok(())) => {}
            }
            if let Some(last) = self.last.take() {
                self.begin(last, BlockKind::Last, moment);
                continue;
            }
            let Some(subscription) = &mut self.subscription else {
                return self.finish(line, moment);
            };
            if turn.is_spent() {
                return Progress::More;
            }
            match subscription.next() {
                Next::Change(slot) => self.tell(&slot, &mut turn, moment),
                Next::Gap { reason, head } => self.resync(reason, head, moment),
                Next::Closed => self.close(moment),
                Next::Idle => return Progress::Idle,
            }
        }
    }

    /// The clock reached [`Self::alarm_at`], or may have.
    pub(super) fn on_alarm(&mut self, line: &mut Line, moment: &Moment<'_>) -> Progress {
        let limits = &moment.face.limits;
        if let Some(since) = self.waiting {
            if moment.now < since + limits.write_stall {
                return Progress::Blocked;
            }
            moment.face.metrics.refused(Limit::WriteStall);
            self.miss_goodbye(moment);
            self.reply.reset(STALLED);
            return self.over(WatchEnd::Stalled);
        }
        if moment
            .leaving
            .is_some_and(|leaving| leaving.at <= moment.now)
        {
            self.close(moment);
        } else if moment.now >= self.written + limits.heartbeat {
            self.on_grants(&moment.face.authority.current(), moment);
            if let Some(subscription) = &self.subscription {
                let position = Control::new(Status::Ok, subscription.position());
                self.begin(block::control(&position), BlockKind::Heartbeat, moment);
            }
        }
        self.advance(line, moment)
    }

    /// Other grants are in force: ends the watch if its right is gone.
    pub(super) fn on_grants(&mut self, grants: &Grants, moment: &Moment<'_>) {
        let Err(denied) = moment.spec.permission.recheck(grants, moment.time) else {
            return;
        };
        if let Some(subscription) = &self.subscription {
            let position = subscription.position();
            let last = Control::new(status_of(denied), position);
            self.end(&last, WatchEnd::Revoked);
        }
    }

    /// When the watch must be looked at although nothing happened to it.
    pub(super) fn alarm_at(&self, leaving: Option<&Leaving>, face: &Face) -> Instant {
        if let Some(since) = self.waiting {
            return since + face.limits.write_stall;
        }
        let heartbeat = self.written + face.limits.heartbeat;
        leaving.map_or(heartbeat, |leaving| heartbeat.min(leaving.at))
    }

    /// Has a change written, unless it may not be seen at this moment.
    fn tell(&mut self, slot: &Slot<Change>, turn: &mut Turn, moment: &Moment<'_>) {
        let face = moment.face;
        let path = &slot.change().path;
        if !moment
            .spec
            .permission
            .may_see(&face.authority.current(), path, moment.time)
        {
            face.metrics.withheld.inc();
            turn.withheld += 1;
            return;
        }
        if moment.spec.skips(slot.change(), &*face.store) {
            turn.withheld += 1;
            return;
        }
        turn.blocks += 1;
        let event = moment.spec.encode(slot, &*face.store);
        if event.is_empty() {
            self.resync(GapReason::Overflow, slot.cursor(), moment);
        } else {
            self.begin(event, BlockKind::Event, moment);
        }
    }

    /// Ends the watch with a `resync` block: the client missed something.
    fn resync(&mut self, reason: GapReason, head: Cursor, moment: &Moment<'_>) {
        moment.face.metrics.told_gap(reason);
        self.end(&Control::resync(reason, head), WatchEnd::Resync);
    }

    /// Ends the watch with a `closing` block.
    fn close(&mut self, moment: &Moment<'_>) {
        let Some(subscription) = &self.subscription else {
            return;
        };
        let last = closing(subscription.position(), moment);
        self.end(&last, WatchEnd::Closing);
    }

    /// Chooses the last block. The one under way is written first: its place is behind us.
    fn end(&mut self, last: &Control, end: WatchEnd) {
        self.subscription = None;
        self.last = Some(block::control(last));
        self.end = Some(end);
    }

    fn begin(&mut self, block: Bytes, kind: BlockKind, moment: &Moment<'_>) {
        debug_assert!(self.pending.is_empty(), "one block at a time");
        moment.face.metrics.wrote_blocks(kind, 1, block.len());
        self.pending = block;
    }

    fn flush(&mut self, line: &Line, moment: &Moment<'_>) -> Poll<Result<(), quinn::WriteError>> {
        if self.pending.is_empty() {
            return Poll::Ready(Ok(()));
        }
        let written = self
            .reply
            .poll_write(&mut self.pending, &mut line.waker.context());
        if written.is_pending() {
            self.waiting.get_or_insert(moment.now);
        } else {
            self.waiting = None;
            self.written = moment.now;
        }
        written
    }

    /// Ends the stream after its last block; the watch is over when the client has it.
    fn finish(&mut self, line: &mut Line, moment: &Moment<'_>) -> Progress {
        if self.waiting.is_none() {
            self.reply.finish();
            self.waiting = Some(moment.now);
        }
        match line.left() {
            Some(left) => self.gone(left, moment),
            None => Progress::Blocked,
        }
    }

    fn gone(&mut self, left: Left, moment: &Moment<'_>) -> Progress {
        if left == Left::Lost {
            self.miss_goodbye(moment);
        }
        self.over(WatchEnd::Left)
    }

    /// Counts a last block that was due and did not reach its client.
    fn miss_goodbye(&self, moment: &Moment<'_>) {
        let leaves = |leaving: &Leaving| leaving.at <= moment.now;
        if self.end.is_some() || moment.leaving.is_some_and(leaves) {
            moment.face.metrics.unsaid.inc();
        }
    }

    fn over(&mut self, end: WatchEnd) -> Progress {
        if self.waiting.is_none() || !self.pending.is_empty() {
            self.reply.reset(NO_FAULT);
        }
        Progress::Over(self.end.take().unwrap_or(end))
    }
}

/// What a watch is told whose right is gone.
pub(super) const fn status_of(denied: Denied) -> Status {
    match denied {
        Denied::Unauthorized => Status::Unauthorized,
        Denied::NoTokens | Denied::NotPermitted => Status::NotPermitted,
    }
}

/// What a watch at `position` is told when the server leaves, or its connection is at its end.
pub(super) fn closing(position: Cursor, moment: &Moment<'_>) -> Control {
    let stay_away = match moment.leaving {
        Some(leaving) => leaving.stay_away,
        // The feed was closed under a watch that no drain had spoken to.
        None => {
            let face = moment.face;
            face.window(face.watch_count(), moment.now)
                .returns_after(face.ticket())
        }
    };
    let millis = u64::try_from(stay_away.as_millis()).unwrap_or(u64::MAX);
    Control::closing(position, millis)
}
