//! The held streams of one node: what is published, and who is told.
//!
//! One lock orders publishing and following, so that what is replayed lies strictly before what
//! comes live and nothing lies between. With a store a publication is told when it is on the disk
//! (P1): it takes its place under the lock, waits for the disk without it, and all that became
//! durable goes out in the order of the places. Those who publish at one time share one sync.
//!
//! The ring is for those who are a moment behind; what is kept of each channel is for those who
//! come back. Publishing wakes tasks under the lock, so a waker must not publish.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use feed::{Feed, History, Skips};
use journal::{JournalError, Ticket};
use thiserror::Error;
use wire::{Cursor, Epoch, GapReason, Seq};

use crate::channel::Channel;
use crate::counters::Stats;
use crate::frame::{Content, Frame, MARKER, Placed};
use crate::item::Item;
use crate::limits::{HOLD_CHANNELS_DEFAULT, Limits, WAITING_BYTES_MAX, WAITING_MAX};
use crate::order::{Order, Verdict};
use crate::store::Store;
use crate::watch::Watch;

mod cluster;
mod finite;
mod follow;
mod recovery;

pub use cluster::Peers;
pub use finite::ChannelStatus;

/// Where a hold begins.
#[derive(Clone, Copy, Debug)]
pub enum Since<'a> {
    /// After this.
    After(&'a Cursor),
    /// Now.
    Head,
    /// Something was presented that is no position of ours: now, with a gap.
    Malformed,
}

/// The beginning of a hold.
#[derive(Debug)]
pub struct Following {
    /// What is to be told.
    pub watch: Watch,
    /// Everything after this is told.
    pub cursor: Cursor,
    /// Why that is not where it was to begin.
    pub missed: Option<GapReason>,
}

/// What became of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It has a place.
    Published {
        /// Its position.
        cursor: Cursor,
        /// The streams that are held on its channel.
        receivers: usize,
    },
    /// An item with its id was published there just before.
    Repeated,
    /// It waits for the item that it says it follows.
    Waiting,
}

/// Why not everything was published.
#[derive(Debug, Error)]
#[error("{cause}")]
pub struct PublishError {
    /// How many items were, in their order.
    pub taken: usize,
    /// Why the next was not.
    #[source]
    pub cause: Refusal,
}

/// Why an item was not published.
#[derive(Debug, Error)]
pub enum Refusal {
    /// It could not be made durable.
    #[error("cannot write to the holds journal")]
    Storage(#[from] JournalError),
    /// Too many items of its channel wait for one that did not come.
    #[error(
        "at most {WAITING_MAX} items per channel, and {WAITING_BYTES_MAX} bytes in all, can wait \
         for their `prev-id`"
    )]
    Waiting,
}

/// The held streams of one node. A cheap handle: clones share it.
///
/// Whoever runs it calls [`sweep`](Self::sweep) all the time, and to stop
/// [`send_waiting`](Self::send_waiting) and [`close`](Self::close).
#[derive(Clone)]
pub struct Hub {
    shared: Arc<Shared>,
}

struct Shared {
    channels_per_hold: AtomicUsize,
    cluster: OnceLock<cluster::Cluster>,
    epoch: Epoch,
    feed: Feed<Placed>,
    finite: OnceLock<crate::finite::Streams>,
    limits: Limits,
    receivers: Mutex<HashMap<Channel, usize>>,
    state: Mutex<State>,
    store: Option<Store>,
}

struct State {
    /// In a cluster, the end of the last entry. Other nodes may issue cursors up to here.
    applied: Seq,
    history: History<Channel, Frame>,
    /// The last ids that back ends named when they were asked, and a position from before that.
    learned: HashMap<Channel, (Box<str>, Cursor)>,
    /// The last place that was given.
    last: Seq,
    order: Order,
    /// What has a place and is not on the disk yet.
    pending: VecDeque<Pending>,
    /// Keeps the contents of the ring, within its bytes.
    recent: VecDeque<Frame>,
    recent_bytes: usize,
    /// The numbers that the journal has skipped at its starts.
    skips: Skips,
    stats: Stats,
    /// The time of the last sweep, which dates the entries of a cluster.
    swept_at: Duration,
}

/// What has a place and is not on the disk yet.
struct Pending {
    frame: Frame,
    ticket: Ticket,
    record_len: usize,
    /// Its publisher was told that it waits, and does not come again.
    has_waited: bool,
}

/// A stream that counts as a receiver of its channels until this is dropped.
#[derive(Debug)]
pub struct Receiver {
    hub: Hub,
    channels: Arc<[Channel]>,
}

impl Hub {
    /// A hub that keeps everything in memory. `epoch` has to be a new one.
    ///
    /// # Panics
    ///
    /// If the length of the ring is no power of two.
    pub fn new(epoch: Epoch, limits: Limits) -> Self {
        Self::start(epoch, Seq::ZERO, Seq::ZERO, limits, None)
    }

    fn start(epoch: Epoch, last: Seq, floor: Seq, limits: Limits, store: Option<Store>) -> Self {
        let state = State {
            applied: Seq::ZERO,
            history: History::new(limits.replay_channels, limits.replay_bytes, floor),
            learned: HashMap::new(),
            last,
            order: Order::default(),
            pending: VecDeque::new(),
            recent: VecDeque::new(),
            recent_bytes: 0,
            skips: Skips::new(store.is_some().then_some(journal::SKIP_MIN), floor),
            stats: Stats::default(),
            swept_at: Duration::ZERO,
        };
        Self {
            shared: Arc::new(Shared {
                channels_per_hold: HOLD_CHANNELS_DEFAULT.into(),
                cluster: OnceLock::new(),
                feed: Feed::new(epoch.clone(), last, limits.ring_len),
                finite: OnceLock::new(),
                epoch,
                limits,
                receivers: Mutex::default(),
                state: Mutex::new(state),
                store,
            }),
        }
    }

    /// False if nothing is kept for those who come back.
    pub fn can_replay(&self) -> bool {
        self.shared.limits.replay_frames > 0
    }

    /// True if publishing blocks on the disk.
    pub fn is_durable(&self) -> bool {
        self.shared.store.is_some()
    }

    /// Publishes `items` in their order. Blocks on the disk if the hub is durable.
    ///
    /// An error says how many were taken; the others were not.
    pub fn publish(&self, items: Vec<Item>, now: Duration) -> Result<Vec<Outcome>, PublishError> {
        let alone: Arc<[Channel]> = Arc::from([]);
        self.place(items.into_iter().map(|item| (item, alone.clone())), now)
    }

    /// Publishes `item` to each of `channels`; a stream that follows several is told once.
    pub fn publish_to(
        &self,
        channels: &[Channel],
        item: &Item,
        now: Duration,
    ) -> Result<Vec<Outcome>, PublishError> {
        let items = channels.iter().enumerate().map(|(place, channel)| {
            let twin = Item {
                channel: channel.clone(),
                ..item.clone()
            };
            (twin, Arc::from(&channels[..place]))
        });
        self.place(items, now)
    }

    /// Says that something of `channels` was lost on its way here: whoever is held on one of them
    /// is told a gap, and so is whoever comes back from before.
    pub fn lose(&self, channels: &[Channel], now: Duration) -> Result<(), PublishError> {
        let mut state = self.state();
        let mut tickets = Vec::new();
        let placed = channels
            .iter()
            .enumerate()
            .try_for_each(|(taken, channel)| {
                let (content, alone) = (Content::Hole, Arc::from([]));
                let placed = self.give_place(&mut state, channel, content, &alone, now, false);
                let placed = placed.map_err(|cause| PublishError { taken, cause })?;
                tickets.extend(placed.1);
                Ok(())
            });
        drop(state);
        self.settle(&tickets)?;
        placed
    }

    /// Says that something was lost and nobody knows of which channel: everybody who is held is
    /// told a gap, and so is whoever comes back from before.
    pub fn lose_all(&self, now: Duration) -> Result<(), PublishError> {
        let marker = Channel::new(MARKER).expect("it is a legal name");
        self.lose(&[marker], now)
    }

    /// Counts a stream on `channels` until the receiver is dropped.
    pub fn receiver(&self, channels: Arc<[Channel]>) -> Receiver {
        let mut receivers = self.counts();
        for channel in channels.iter() {
            *receivers.entry(channel.clone()).or_default() += 1;
        }
        drop(receivers);
        Receiver {
            hub: self.clone(),
            channels,
        }
    }

    /// The streams that are held on `channel`.
    pub fn receivers(&self, channel: &Channel) -> usize {
        self.counts().get(channel).copied().unwrap_or_default()
    }

    /// Sends out what waited for too long, and forgets what is too old. To be called every now and
    /// then; blocks on the disk if the hub is durable.
    pub fn sweep(&self, now: Duration) -> Result<(), PublishError> {
        self.check_outage();
        let mut state = self.state();
        state.swept_at = now;
        if let Some(too_old) = now.checked_sub(self.shared.limits.replay_age) {
            while let Some(oldest) = state.history.oldest()
                && oldest.at() < too_old
            {
                let seq = oldest.cursor().seq;
                state.history.forget_below(seq.next());
            }
        }
        drop(state);
        self.send_orphans(now, now)
    }

    /// Sends out all that waits, however short. To be called before the process ends, since what
    /// waits is in memory alone; blocks on the disk if the hub is durable.
    pub fn send_waiting(&self, now: Duration) -> Result<(), PublishError> {
        self.send_orphans(Duration::MAX, now)
    }

    /// Publishes what was to wait until `due` at the latest.
    fn send_orphans(&self, due: Duration, now: Duration) -> Result<(), PublishError> {
        loop {
            let orphan = self.state().order.orphan(due);
            match orphan {
                Some(orphan) => self.send_out(orphan, now)?,
                None => return Ok(()),
            }
        }
    }

    /// Publishes an item whose predecessor didn't come, behind a gap.
    fn send_out(&self, orphan: Item, now: Duration) -> Result<(), PublishError> {
        if let Err(error) = self.lose(std::slice::from_ref(&orphan.channel), now) {
            self.state().order.wait(orphan, now);
            return Err(error);
        }
        self.state().stats.orphaned += 1;
        let orphan = Item {
            prev_id: None,
            ..orphan
        };
        let mut tickets = Vec::new();
        let mut state = self.state();
        let alone = Arc::from([]);
        let released = self.release(&mut state, orphan, &alone, now, true, &mut tickets);
        drop(state);
        released.map_err(|cause| PublishError { taken: 0, cause })?;
        self.settle(&tickets)
    }

    /// The position of the newest publication.
    pub fn head(&self) -> Cursor {
        self.shared.feed.head()
    }

    /// Ends every watch once it has read what is there.
    pub fn close(&self) {
        self.shared.feed.close();
    }

    /// What the hub has done so far, and what it holds.
    pub fn stats(&self) -> Stats {
        let held = self.counts().values().sum();
        let state = self.state();
        Stats {
            kept_bytes: state.history.bytes() + state.recent_bytes,
            held,
            waiting: state.stats.waiting + state.order.waiting(),
            ..state.stats
        }
    }

    fn place(
        &self,
        items: impl Iterator<Item = (Item, Arc<[Channel]>)>,
        now: Duration,
    ) -> Result<Vec<Outcome>, PublishError> {
        let mut state = self.state();
        let mut outcomes = Vec::new();
        let mut tickets = Vec::new();
        // The item that each ticket is of.
        let mut places = Vec::new();
        let mut refused = None;
        for (item, twins) in items {
            // Only who says what an item follows asks what was the last.
            let newest = item.prev_id.as_ref().and_then(|_| {
                let has_id = |frame: &&Frame| frame.id().is_some();
                let newest = state.history.find(&item.channel, has_id)?;
                newest.id().map(str::to_owned)
            });
            let outcome = match state.order.judge(item, newest.as_deref(), now) {
                Verdict::Repeated => {
                    state.stats.repeated += 1;
                    // The first may still be on its way to the disk.
                    tickets.extend(state.pending.back().map(|last| last.ticket.clone()));
                    Ok(Outcome::Repeated)
                }
                Verdict::Waits => Ok(Outcome::Waiting),
                Verdict::TooMany => {
                    state.stats.refused_waiting += 1;
                    Err(Refusal::Waiting)
                }
                Verdict::Go(item) => {
                    self.release(&mut state, item, &twins, now, false, &mut tickets)
                }
            };
            places.resize(tickets.len(), outcomes.len());
            match outcome {
                Ok(outcome) => outcomes.push(outcome),
                Err(cause) => {
                    refused = Some(cause);
                    break;
                }
            }
        }
        drop(state);
        self.settle(&tickets).map_err(|error| PublishError {
            taken: places[error.taken],
            ..error
        })?;
        let taken = outcomes.len();
        refused.map_or(Ok(outcomes), |cause| Err(PublishError { taken, cause }))
    }

    /// Gives `item` its place, and after it those that waited for it. It may have waited itself.
    fn release(
        &self,
        state: &mut State,
        item: Item,
        twins: &Arc<[Channel]>,
        now: Duration,
        has_waited: bool,
        tickets: &mut Vec<Ticket>,
    ) -> Result<Outcome, Refusal> {
        let (channel, mut id) = (item.channel.clone(), item.id.clone());
        let receivers = self.receivers(&channel);
        let content = Content::Item(Box::new(item));
        let (cursor, ticket) = self.give_place(state, &channel, content, twins, now, has_waited)?;
        tickets.extend(ticket);
        while let Some(follower) = id.and_then(|id| state.order.follower(&channel, &id)) {
            id = follower.id.clone();
            let (content, alone) = (Content::Item(Box::new(follower)), Arc::from([]));
            let (_, ticket) = self.give_place(state, &channel, content, &alone, now, true)?;
            tickets.extend(ticket);
        }
        Ok(Outcome::Published { cursor, receivers })
    }

    fn give_place(
        &self,
        state: &mut State,
        channel: &Channel,
        content: Content,
        twins: &Arc<[Channel]>,
        now: Duration,
        has_waited: bool,
    ) -> Result<(Cursor, Option<Ticket>), Refusal> {
        debug_assert!(self.node().is_none(), "a cluster changes through `submit`");
        let seq = match &self.shared.store {
            Some(store) => store.journal().next_after(state.last),
            None => state.last.next(),
        };
        let cursor = Cursor::new(self.shared.epoch.clone(), seq);
        let frame = Frame::new(cursor.clone(), now, channel.clone(), content, twins.clone());
        let Some(store) = &self.shared.store else {
            state.last = cursor.seq;
            self.tell(state, frame);
            return Ok((cursor, None));
        };
        let (ticket, record_len) = store
            .append(&frame)
            .inspect_err(|_| state.fail(&frame, has_waited))?;
        state.last = cursor.seq;
        state.pending.push_back(Pending {
            frame,
            ticket: ticket.clone(),
            record_len,
            has_waited,
        });
        Ok((cursor, Some(ticket)))
    }

    /// Waits until `tickets` have their outcome, and tells all that came to be on the disk.
    fn settle(&self, tickets: &[Ticket]) -> Result<(), PublishError> {
        let (Some(store), false) = (&self.shared.store, tickets.is_empty()) else {
            return Ok(());
        };
        let wait = |(taken, ticket)| {
            let waited = store.wait(ticket);
            waited.map_err(|cause| PublishError {
                taken,
                cause: cause.into(),
            })
        };
        let settled = tickets.iter().enumerate().try_for_each(wait);
        let mut state = self.state();
        while let Some(first) = state.pending.front()
            && first.ticket.is_settled()
            && let Some(first) = state.pending.pop_front()
        {
            match store.wait(&first.ticket) {
                Ok(()) => {
                    store.count(first.record_len, first.frame.cursor().seq);
                    self.tell(&mut state, first.frame);
                }
                Err(_) => state.fail(&first.frame, first.has_waited),
            }
        }
        drop(state);
        store.retain();
        settled
    }

    fn tell(&self, state: &mut State, frame: Frame) {
        let (seq, placed) = (frame.cursor().seq, frame.placed());
        state.stats.published += u64::from(frame.item().is_some());
        self.keep(state, frame);
        let told = self.shared.feed.publish_at(seq, placed);
        debug_assert!(told.is_ok(), "places are given and told in one order");
    }

    fn keep(&self, state: &mut State, frame: Frame) {
        let limits = &self.shared.limits;
        let seq = frame.cursor().seq;
        state.skips.record(seq..=seq);
        let bytes = |frame: &Frame| feed::Kept::bytes(frame);
        state.recent_bytes += bytes(&frame);
        state.recent.push_back(frame.clone());
        while state.recent.len() > limits.ring_len || state.recent_bytes > limits.replay_bytes {
            let Some(oldest) = state.recent.pop_front() else {
                break;
            };
            state.recent_bytes -= bytes(&oldest);
        }
        if frame.is_marker() {
            return state.history.forget_all(seq);
        }
        let channel = frame.channel().clone();
        // One is kept in any case: the order of the next goes by its id.
        let evicted = state
            .history
            .keep(&channel, frame, limits.replay_frames.max(1));
        state.stats.evicted += evicted;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Nothing of a caller runs under this lock but wakers, after everything was changed.
        self.shared
            .state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn counts(&self) -> MutexGuard<'_, HashMap<Channel, usize>> {
        self.shared
            .receivers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// The disk did not take `frame`: its publisher comes again with it, or it waits once more.
    fn fail(&mut self, frame: &Frame, has_waited: bool) {
        self.stats.failed += 1;
        if let (true, Some(item)) = (has_waited, frame.item()) {
            self.order.wait(item.clone(), frame.at());
        } else if let Some(id) = frame.repeat_id() {
            self.order.take_back(frame.channel(), id);
        }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        let mut receivers = self.hub.counts();
        for channel in self.channels.iter() {
            if let Some(count) = receivers.get_mut(channel) {
                *count -= 1;
                if *count == 0 {
                    receivers.remove(channel);
                }
            }
        }
    }
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hub")
            .field("head", &self.head())
            .finish_non_exhaustive()
    }
}
