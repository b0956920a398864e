//! A worker's watches and the cohorts that they form. No I/O.
//!
//! A live member is at its cohort's position or ahead of it. One that is ahead is skipped until the
//! cohort gets there, so it receives nothing twice and loses nothing.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use feed::{Outlet, Token};
use gate::{Alarm, Key, Schedule, Slab};
use source::{Batch, Opened, ReadStatus, Reader, ShareKey, Subscription};
use wire::{Cursor, Seq};

use crate::format::Format;
use crate::large_frames::LargeFrames;
use crate::positions::{self, Progress};
use crate::shared::Shared;

/// One subscription of one connection.
#[derive(Debug)]
pub(crate) struct Watch {
    pub(crate) connection: Key,
    pub(crate) cohort: Key,
    pub(crate) subscription: Arc<dyn Subscription>,
    pub(crate) state: State,
    /// It must not go live.
    pub(crate) is_suspended: bool,
}

const _: () = assert!(size_of::<Option<Watch>>() <= 56, "one cache line per slot");

#[derive(Debug)]
pub(crate) enum State {
    /// It reads at its own pace.
    CatchingUp(Box<dyn Reader>),
    /// It is the cohort's member with this index.
    Live(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    pub(crate) connection: Key,
    pub(crate) watch: Key,
    /// It had received everything up to here when it went live.
    pub(crate) joined_at: Seq,
}

/// Watches that receive the same bytes.
#[derive(Debug)]
pub(crate) struct Cohort {
    pub(crate) encoder: Encoder,
    pub(crate) reader: Box<dyn Reader>,
    pub(crate) members: Vec<Member>,
    /// The time of the last batch or heartbeat.
    pub(crate) last_sent: Instant,
    pub(crate) last_batch: Instant,
    heartbeat: Duration,
    pub(crate) is_deferred: bool,
    pub(crate) alarm: Alarm,
    pub(crate) progress: Progress,
    /// The subscription that all watches use, if it is stateless.
    subscription: Option<Arc<dyn Subscription>>,
    /// Includes those that are catching up.
    watches: usize,
}

impl Cohort {
    /// When it is due a heartbeat. A format that has its own interval gets exactly that.
    pub(crate) fn next_heartbeat(&self, shared: &Shared) -> Instant {
        match self.encoder.format.heartbeat() {
            Some(_) => self.last_sent + self.heartbeat,
            None => shared.grouped_deadline(self.last_sent, self.heartbeat),
        }
    }
}

impl Cohort {
    fn set_watches(&mut self, count: usize) {
        self.watches = count;
        self.subscription
            .iter()
            .for_each(|it| it.set_watches(count));
    }
}

/// A cohort's identity: what it reads and how that is encoded.
#[derive(Debug)]
pub(crate) struct Encoder {
    pub(crate) key: ShareKey,
    pub(crate) format: Arc<dyn Format>,
}

impl Encoder {
    /// Reads one batch from `reader` and appends it to `out`.
    pub(crate) fn read(
        &self,
        reader: &mut dyn Reader,
        shared: &Shared,
        batch: &mut Batch,
        out: &mut Vec<u8>,
    ) -> ReadStatus {
        batch.clear();
        let status = reader.read(&shared.context.access(), batch);
        shared.metrics.withheld.inc_by(batch.withheld);
        if let Some((_, last)) = batch.span() {
            let after = match status {
                // The reader is already past the gap, which is not yet reported.
                ReadStatus::Gap(..) => last.clone(),
                _ => reader.position(),
            };
            self.format.batch(&self.key.scopes, batch, &after, out);
        }
        status
    }
}

/// Who reads when the outlet reports a token.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Owner {
    Cohort(Key),
    Connection(Key),
}

#[derive(Debug)]
pub(crate) struct Watches {
    pub(crate) outlet: Arc<Outlet>,
    pub(crate) slab: Slab<Watch>,
    pub(crate) cohorts: Slab<Cohort>,
    pub(crate) timers: Schedule<Key>,
    /// Cohorts with more to read, to be served after the others.
    pub(crate) deferred: Vec<Key>,
    pub(crate) owners: HashMap<Token, Owner>,
    pub(crate) large_frames: LargeFrames,
    /// By the format's name, whether it compresses, and the subscription's key.
    by_key: HashMap<(&'static str, bool, ShareKey), Key>,
}

impl Watches {
    pub(crate) fn new() -> Self {
        Self {
            outlet: Outlet::new(),
            slab: Slab::new(),
            cohorts: Slab::new(),
            timers: Schedule::default(),
            deferred: Vec::new(),
            owners: HashMap::new(),
            large_frames: LargeFrames::default(),
            by_key: HashMap::new(),
        }
    }

    /// Creates a watch that catches up on `reader`. It must be passed to `release` when it ends.
    pub(crate) fn create(
        &mut self,
        connection: Key,
        subscription: Arc<dyn Subscription>,
        reader: Box<dyn Reader>,
        format: Arc<dyn Format>,
        shared: &Shared,
    ) -> Watch {
        self.register(&*reader, Owner::Connection(connection));
        let key = self.cohort_for(&subscription, format, shared);
        let cohort = &mut self.cohorts[key];
        cohort.set_watches(cohort.watches + 1);
        Watch {
            connection,
            cohort: key,
            subscription: cohort.subscription.clone().unwrap_or(subscription),
            state: State::CatchingUp(reader),
            is_suspended: false,
        }
    }

    /// Forgets a watch that was taken out of the slab, and its cohort if it was the last.
    pub(crate) fn release(&mut self, watch: &Watch) {
        self.leave(watch.cohort, &watch.state);
        let cohort = &mut self.cohorts[watch.cohort];
        cohort.set_watches(cohort.watches - 1);
        if cohort.watches == 0
            && let Some(mut cohort) = self.cohorts.remove(watch.cohort)
        {
            self.timers.clear(watch.cohort, &mut cohort.alarm);
            self.unregister(&*cohort.reader);
            let Encoder { key, format } = cohort.encoder;
            self.by_key
                .remove(&(format.name(), format.is_compressed(), key));
        }
    }

    /// Opens a reader of `subscription` that continues the watch `key` after `after`.
    pub(crate) fn resume(
        &self,
        key: Key,
        subscription: &dyn Subscription,
        after: &Cursor,
    ) -> Opened {
        let prefetched = self.cohorts[self.slab[key].cohort].reader.prefetched();
        subscription.resume_after_prefetch(after, prefetched, &self.outlet)
    }

    /// Moves a live watch to a reader of its own.
    pub(crate) fn detach(&mut self, key: Key, reader: Box<dyn Reader>) {
        self.register(&*reader, Owner::Connection(self.slab[key].connection));
        self.set_state(key, State::CatchingUp(reader));
    }

    /// Makes an idle watch live, unless it is behind `cohort_position`. That must be taken before
    /// the watch's last read, since an idle cohort's position moves with the head.
    pub(crate) fn go_live(&mut self, key: Key, cohort_position: &Cursor) {
        let (position, watch) = (self.position(key), &self.slab[key]);
        if watch.is_suspended
            || position.epoch != cohort_position.epoch
            || position.seq < cohort_position.seq
        {
            return;
        }
        let (connection, cohort) = (watch.connection, watch.cohort);
        self.set_state(key, State::Live(self.cohorts[cohort].members.len()));
        self.cohorts[cohort].members.push(Member {
            connection,
            watch: key,
            joined_at: position.seq,
        });
        if position.seq > cohort_position.seq {
            // A reader that was denied before it became idle is not woken again.
            self.defer(cohort);
        }
    }

    pub(crate) fn defer(&mut self, cohort: Key) {
        if !std::mem::replace(&mut self.cohorts[cohort].is_deferred, true) {
            self.deferred.push(cohort);
        }
    }

    /// Wakes a cohort no later than `at`.
    pub(crate) fn set_timer(&mut self, key: Key, at: Instant) {
        self.timers.set(key, &mut self.cohorts[key].alarm, at);
    }

    /// The cursor up to which a watch's items and gaps are queued or sent.
    pub(crate) fn position(&self, key: Key) -> Cursor {
        let watch = &self.slab[key];
        match &watch.state {
            State::CatchingUp(reader) => reader.position(),
            State::Live(index) => {
                let cohort = &self.cohorts[watch.cohort];
                let mut position = cohort.reader.position();
                position.seq = position.seq.max(cohort.members[*index].joined_at);
                position
            }
        }
    }

    /// Those of a connection's watches whose positions must be [withheld](positions::withheld).
    pub(crate) fn withheld(&self, keys: &[Key]) -> Vec<(Key, Seq)> {
        let progress = |key: &Key| (*key, &self.cohorts[self.slab[*key].cohort].progress);
        positions::withheld(keys.iter().map(progress), |key| self.position(key).seq)
    }

    /// True if a watch is at its cohort's position, and so receives the cohort's heartbeats.
    pub(crate) fn is_in_step(&self, key: Key) -> bool {
        let watch = &self.slab[key];
        let cohort = &self.cohorts[watch.cohort];
        match watch.state {
            State::CatchingUp(_) => false,
            // Only a cohort that holds changes back stays behind its members.
            State::Live(_) if cohort.encoder.key.min_gap.is_zero() => true,
            State::Live(index) => cohort.members[index].joined_at <= cohort.reader.position().seq,
        }
    }

    pub(crate) fn encoder(&self, watch: Key) -> &Encoder {
        &self.cohorts[self.slab[watch].cohort].encoder
    }

    fn cohort_for(
        &mut self,
        subscription: &Arc<dyn Subscription>,
        format: Arc<dyn Format>,
        shared: &Shared,
    ) -> Key {
        let id = (
            format.name(),
            format.is_compressed(),
            subscription.share_key(),
        );
        if let Some(key) = self.by_key.get(&id) {
            return *key;
        }
        let default = || {
            let context = &shared.context;
            let interval = context.jittered(context.limits.streams.heartbeat);
            interval.min(subscription.heartbeat().unwrap_or(interval))
        };
        let heartbeat = format.heartbeat().unwrap_or_else(default);
        let reader = subscription.open_shared(&self.outlet);
        let (tokens, now) = (reader.tokens().into_iter(), Instant::now());
        let key = self.cohorts.insert_with(|_| Cohort {
            encoder: Encoder {
                key: id.2.clone(),
                format,
            },
            reader,
            members: Vec::new(),
            last_sent: now,
            last_batch: now,
            heartbeat,
            is_deferred: false,
            alarm: Alarm::default(),
            progress: Progress::default(),
            subscription: subscription.is_stateless().then(|| subscription.clone()),
            watches: 0,
        });
        self.owners
            .extend(tokens.map(|it| (it, Owner::Cohort(key))));
        self.by_key.insert(id, key);
        self.set_timer(key, self.cohorts[key].next_heartbeat(shared));
        key
    }

    fn set_state(&mut self, key: Key, state: State) {
        let previous = std::mem::replace(&mut self.slab[key].state, state);
        self.leave(self.slab[key].cohort, &previous);
    }

    fn leave(&mut self, cohort: Key, state: &State) {
        match state {
            State::CatchingUp(reader) => self.unregister(&**reader),
            State::Live(index) => {
                let members = &mut self.cohorts[cohort].members;
                members.swap_remove(*index);
                if let Some(moved) = members.get(*index) {
                    self.slab[moved.watch].state = State::Live(*index);
                }
            }
        }
    }

    fn register(&mut self, reader: &dyn Reader, owner: Owner) {
        for token in reader.tokens() {
            self.owners.insert(token, owner);
        }
    }

    fn unregister(&mut self, reader: &dyn Reader) {
        for token in reader.tokens() {
            self.owners.remove(&token);
        }
    }
}
