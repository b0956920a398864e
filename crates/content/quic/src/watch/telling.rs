//! Telling cohorts, and the ways of their members into them and out.
//!
//! A watch joins when it has read everything that was there. It is then at least as far as its
//! cohort: the cohort reads on this same task, so it can't have read a change since. A member whose
//! stream doesn't take a block whole departs with the rest of it and a place of its own behind it,
//! and joins again when it has caught up; its neighbours are not held up.

use bytes::Bytes;
use documents::Change;
use feed::{Next, Slot};
use gate::Key;
use tokio::time::Instant;
use wire::{Control, Cursor, GapReason, Seq, Status};

use super::alone::{self, Alone, Moment};
use super::block;
use super::cohort::{Aside, Cohort, Member, Way};
use super::serving::{Serving, Whose};
use crate::metrics::{BlockKind, WatchEnd};
use crate::reply::{NO_FAULT, Reply};

/// A cohort gives way to others after looking at this many changes.
const CHANGES_PER_TURN: usize = 32;

impl Serving {
    /// Tells a cohort what is due.
    pub(super) fn tell(&mut self, key: Key) {
        for _ in 0..CHANGES_PER_TURN {
            let Some(cohort) = self.cohorts.get_mut(key) else {
                return;
            };
            let Some(subscription) = &mut cohort.subscription else {
                return;
            };
            match subscription.next() {
                Next::Change(slot) => self.tell_change(key, &slot),
                Next::Gap { reason, head } => self.tell_gap(key, reason, &head),
                Next::Closed => self.dismiss(key, WatchEnd::Closing, alone::closing),
                Next::Idle => return self.set_cohort_alarm(key),
            }
        }
        if let Some(cohort) = self.cohorts.get_mut(key)
            && !cohort.gave_way
        {
            cohort.gave_way = true;
            self.again.push_back(Whose::Cohort(key));
        }
    }

    fn tell_change(&mut self, key: Key, slot: &Slot<Change>) {
        let cohort = &self.cohorts[key];
        let face = &self.face;
        let (grants, time) = (face.authority.current(), face.handler.now());
        if !cohort
            .spec
            .permission
            .may_see(&grants, &slot.change().path, time)
        {
            face.metrics.withheld.inc_by(cohort.members.len() as u64);
            return;
        }
        if cohort.spec.skips(slot.change(), &*face.store) {
            return;
        }
        let event = cohort.spec.encode(slot, &*face.store);
        if event.is_empty() {
            return self.tell_gap(key, GapReason::Overflow, &slot.cursor());
        }
        // Every core counts the copies of what it sends; one count for all cores would be passed
        // between them with each copy.
        let event = Bytes::copy_from_slice(&event);
        let seq = slot.seq();
        self.give(key, BlockKind::Event, event.len(), |from| {
            (from < seq).then(|| event.clone())
        });
    }

    /// Writes to the members what `block_for` chooses for the position of each.
    fn give(
        &mut self,
        key: Key,
        kind: BlockKind,
        len: usize,
        block_for: impl Fn(Seq) -> Option<Bytes>,
    ) {
        let cohort = &mut self.cohorts[key];
        let mut aside = std::mem::take(&mut self.aside);
        let written = cohort.write(block_for, &mut aside);
        cohort.told = Instant::now().into_std();
        self.face.metrics.wrote_blocks(kind, written, len);
        for aside in aside.drain(..) {
            match aside {
                Aside::Blocked(watch, rest) => self.depart(watch, rest),
                Aside::Gone(watch) => self.leave(watch),
            }
        }
        self.aside = aside;
    }

    /// The time of a cohort came: asks for its right again, and tells the members where they stand
    /// if they have heard nothing for long.
    pub(super) fn beat(&mut self, key: Key) {
        let heartbeat = self.face.limits.heartbeat;
        let is_silent = |cohort: &Cohort| Instant::now().into_std() >= cohort.told + heartbeat;
        if self.cohorts.get(key).is_some_and(is_silent) {
            self.recheck(key);
        }
        let Some(cohort) = self.cohorts.get(key) else {
            return;
        };
        if let Some(subscription) = &cohort.subscription
            && is_silent(cohort)
        {
            let at = subscription.position();
            let beat = |seq| {
                let position = Cursor::new(at.epoch.clone(), seq);
                block::control(&Control::new(Status::Ok, position))
            };
            let shared = beat(at.seq);
            self.give(key, BlockKind::Heartbeat, shared.len(), |from| {
                let is_ahead = from > at.seq;
                Some(if is_ahead { beat(from) } else { shared.clone() })
            });
        }
        self.set_cohort_alarm(key);
    }

    /// Ends the members of a cohort if their right is gone.
    pub(super) fn recheck(&mut self, key: Key) {
        let grants = self.face.authority.current();
        let time = self.face.handler.now();
        if let Err(denied) = self.cohorts[key].spec.permission.recheck(&grants, time) {
            let status = alone::status_of(denied);
            self.dismiss(key, WatchEnd::Revoked, |position, _| {
                Control::new(status, position)
            });
        }
    }

    /// Ends the members with a `resync` block: they missed something.
    fn tell_gap(&mut self, key: Key, reason: GapReason, head: &Cursor) {
        self.dismiss(key, WatchEnd::Resync, |_, moment| {
            moment.face.metrics.told_gap(reason);
            Control::resync(reason, head.clone())
        });
    }

    /// Ends every member with what `last` makes of its position.
    fn dismiss(&mut self, key: Key, end: WatchEnd, last: impl Fn(Cursor, &Moment<'_>) -> Control) {
        let last_member = |cohort: &Cohort| cohort.members.last().map(|member| member.watch);
        while let Some(watch) = self.cohorts.get(key).and_then(last_member) {
            self.go_alone(watch, |reply, position, moment| {
                Alone::ending(reply, &last(position, moment), end, moment.now)
            });
        }
    }

    /// Ends one member with a `closing` block: the server is leaving.
    pub(super) fn close_member(&mut self, key: Key) {
        self.go_alone(key, |reply, position, moment| {
            let last = alone::closing(position, moment);
            Alone::ending(reply, &last, WatchEnd::Closing, moment.now)
        });
    }

    /// Has a watch that has read everything join its cohort.
    pub(super) fn join(&mut self, key: Key) {
        let watch = &mut self.watches[key];
        let cohort = &mut self.cohorts[watch.cohort];
        let place = u32::try_from(cohort.members.len()).expect("a connection has fewer streams");
        let Way::Alone(alone) = std::mem::replace(&mut watch.way, Way::Together(place)) else {
            return;
        };
        let (reply, subscription, written) = alone.into_member();
        cohort.members.push(Member {
            reply,
            watch: key,
            from: subscription.position().seq,
        });
        if cohort.subscription.is_some() {
            self.owners.remove(&subscription.token());
            cohort.told = cohort.told.min(written);
        } else {
            let whose = Whose::Cohort(watch.cohort);
            self.owners.insert(subscription.token(), whose);
            cohort.subscription = Some(subscription);
            cohort.told = written;
        }
        let whose = Whose::Watch(key);
        self.schedule.clear(whose, &mut watch.alarm);
        if let Some(leaving) = &watch.leaving {
            self.schedule.set(whose, &mut watch.alarm, leaving.at);
        }
        let cohort = watch.cohort;
        self.set_cohort_alarm(cohort);
    }

    /// Has a member go its own way with the `rest` of a block.
    fn depart(&mut self, key: Key, rest: Bytes) {
        let outlet = self.outlet.clone();
        let scope = self.cohorts[self.watches[key].cohort].scope.clone();
        self.go_alone(key, |reply, position, moment| {
            let resumed = moment.face.feed.subscribe(scope, Some(&position), &outlet);
            Alone::depart(reply, rest, resumed, moment)
        });
    }

    /// Has a member go the way that `make` makes of its stream and its position.
    fn go_alone(&mut self, key: Key, make: impl FnOnce(Reply, Cursor, &Moment<'_>) -> Alone) {
        let Some((reply, position)) = self.take_out(key) else {
            return;
        };
        let watch = &mut self.watches[key];
        let spec = &self.cohorts[watch.cohort].spec;
        let moment = Moment::now(&self.face, spec, watch.leaving.as_deref());
        let alone = make(reply, position, &moment);
        if let Some(token) = alone.token {
            self.owners.insert(token, Whose::Watch(key));
        }
        watch.way = Way::Alone(Box::new(alone));
        self.step(key, Alone::advance);
    }

    /// Forgets a member whose client left.
    pub(super) fn leave(&mut self, key: Key) {
        if let Some((mut reply, _)) = self.take_out(key) {
            reply.reset(NO_FAULT);
            self.remove(key, WatchEnd::Left);
        }
    }

    /// Takes a watch out of the members of its cohort, and gives its stream and how far it was
    /// told. Whoever calls it says where the watch is from then on.
    fn take_out(&mut self, key: Key) -> Option<(Reply, Cursor)> {
        let watch = self.watches.get(key)?;
        let Way::Together(place) = watch.way else {
            return None;
        };
        let whose = Whose::Cohort(watch.cohort);
        let cohort = &mut self.cohorts[watch.cohort];
        let subscription = cohort.subscription.as_ref()?;
        let mut position = subscription.position();
        let member = cohort.members.swap_remove(place as usize);
        position.seq = position.seq.max(member.from);
        if let Some(moved) = cohort.members.get(place as usize) {
            self.watches[moved.watch].way = Way::Together(place);
        }
        if cohort.members.is_empty() {
            self.owners.remove(&subscription.token());
            cohort.subscription = None;
            self.schedule.clear(whose, &mut cohort.alarm);
        }
        Some((member.reply, position))
    }
}
