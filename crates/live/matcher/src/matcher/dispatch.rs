//! Queues stale instances, and turns those that are still wanted into rounds.

use std::sync::Arc;
use std::time::{Duration, Instant};

use database::{Error, Polled};
use futures_channel::oneshot;
use quota::Account;

use super::instance::State;
use super::{Matcher, SMALL_BYTES_MAX, get};
use crate::fault;
use crate::query::Query;
use crate::routing::Id;
use crate::scheduling::{Purpose, Read, Round, Speed, Tracing, phase};

/// The right to use one connection, until it is dropped.
pub type Grant = oneshot::Sender<()>;

#[derive(Debug)]
pub(super) enum Job {
    Read(Id),
    Request(oneshot::Sender<Grant>),
}

/// What to do with a connection.
#[derive(Debug)]
pub enum Work {
    /// Reads results.
    Round(Round),
    /// A request runs a statement of its own.
    Request(oneshot::Sender<Grant>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    /// The interval of a query with `refresh` has passed.
    Refresh,
    /// The pause before an instance's next read has ended.
    Retry,
    /// A polled result is due.
    Poll,
}

impl Matcher {
    /// Takes the next work and its lane, which must be passed to [`release`](Self::release).
    ///
    /// `current_plan` returns the plan that the running stream has for a query, or `None` if the
    /// query no longer exists. [`Error::SchemaChanged`] means that it is being planned, and the
    /// read then waits for [`end_wait`](Self::end_wait). After another error, the read is tried
    /// again for a while.
    pub fn next_work(
        &mut self,
        now: Instant,
        mut current_plan: impl FnMut(&Arc<Query>) -> Result<Option<Arc<Query>>, Error>,
    ) -> Option<(Arc<str>, Work)> {
        self.fire_timers(now);
        self.release_slowed(now);
        if self.is_suspended {
            return None;
        }
        loop {
            let (lane, jobs) = self.queue.pop(now)?;
            let mut reads = Vec::new();
            for job in jobs {
                match job {
                    Job::Request(reply) => return Some((lane, Work::Request(reply))),
                    Job::Read(id) => reads.extend(self.begin_read(id, &mut current_plan, now)),
                }
            }
            if reads.is_empty() {
                self.queue.release(&lane);
                continue;
            }
            let instances = reads.iter().map(|read| &self.instances[&read.id]);
            let new = instances.filter(|instance| instance.is_new && instance.is_saved());
            let to_restore = new
                .map(|instance| (instance.output.id, instance.resume_id))
                .collect();
            let round = Round::new(
                self.recent.begin(self.position()),
                lane.clone(),
                reads,
                to_restore,
                self.index.digests.prune(&self.index.terms),
            );
            return Some((lane, Work::Round(round)));
        }
    }

    /// Returns the connection that some work has held.
    pub fn release(&mut self, lane: &str) {
        self.queue.release(lane);
        self.has_work |= !self.queue.is_empty();
    }

    /// True if [`next_work`](Self::next_work) may have something new since the last call.
    pub fn take_has_work(&mut self) -> bool {
        std::mem::take(&mut self.has_work)
    }

    /// Starts the paused queries again, because their plans have changed.
    pub fn retry_now(&mut self) {
        self.queue.resume_all();
        self.has_work = true;
    }

    /// Queues the results that wait for a plan, if the planning of their query `has_ended`.
    pub fn end_wait(&mut self, has_ended: impl Fn(&str) -> bool) {
        let ended = self.unplanned.extract_if(.., |name, _| has_ended(name));
        for id in Vec::from_iter(ended.flat_map(|(_, ids)| ids)) {
            if self.instances.contains_key(&id) {
                self.enqueue(id);
            }
        }
    }

    /// While the database is disconnected on purpose, no work is started.
    pub const fn set_suspended(&mut self, is_suspended: bool) {
        self.is_suspended = is_suspended;
        self.has_work |= !is_suspended;
    }

    /// When there will be work without anything else happening.
    pub fn next_timer(&self, now: Instant) -> Option<Instant> {
        let due = self.timers.first().map(|(due, ..)| *due);
        let resumed = self.queue.paused_until(now);
        let released = self.budget.next_release();
        [due, resumed, released].into_iter().flatten().min()
    }

    /// Queues a request for a connection.
    pub fn request(&mut self, lane: &Arc<str>, caller: &Account) -> oneshot::Receiver<Grant> {
        let (reply, grant) = oneshot::channel();
        self.queue.push(lane, caller, Job::Request(reply), true);
        self.has_work = true;
        grant
    }

    /// True if an instance waits for a connection.
    pub fn is_queued(&self, id: Id) -> bool {
        let mut instances = self
            .gates
            .shared(id)
            .into_iter()
            .chain([id])
            .filter_map(|id| self.instances.get(&id));
        instances.any(|instance| instance.state == State::Queued)
    }

    /// Queues a shape that has become stale while nobody was polling it.
    pub fn unpark(&mut self, id: Id) {
        if let Some(instance) = self.instances.get_mut(&id)
            && instance.state == State::Parked
        {
            if let Some(cause) = &mut instance.cause {
                cause.received = None;
            }
            self.enqueue(id);
        }
    }

    pub(super) fn enqueue(&mut self, id: Id) {
        let instance = get(&mut self.instances, id);
        instance.state = State::Queued;
        let runs_alone =
            instance.bytes > SMALL_BYTES_MAX || instance.query.is_shape() || instance.runs_alone;
        let lane = instance.lane();
        self.queue.push(
            &lane,
            instance.footprint.caller(),
            Job::Read(id),
            runs_alone,
        );
        if matches!(instance.speed, Speed::Moderate | Speed::Slow) {
            self.queue.fix_speed(&lane, instance.speed);
        }
        self.has_work = true;
    }

    pub(super) fn enqueue_at(&mut self, id: Id, due: Instant) {
        get(&mut self.instances, id).state = State::Queued;
        self.timers.insert((due, id, Timer::Retry));
        self.has_work = true;
    }

    /// Starts the periodic reads of a new instance. Its ID chooses a moment within the interval, so
    /// that results which are opened together, as after a restart, are not read together.
    pub(super) fn schedule(&mut self, id: Id, interval: Duration, now: Instant) {
        self.timers
            .insert((now + interval.mul_f64(phase(id)), id, Timer::Refresh));
        self.has_work = true;
    }

    fn fire_timers(&mut self, now: Instant) {
        while let Some(&(due, id, timer)) = self.timers.first().filter(|(due, ..)| *due <= now) {
            self.timers.pop_first();
            let Some(instance) = self.instances.get(&id) else {
                continue;
            };
            match (timer, instance.query.refresh) {
                (Timer::Retry, _) => self.enqueue(id),
                (Timer::Poll, _) => self.mark_stale(id),
                (Timer::Refresh, Some(interval)) => {
                    let missed = (now - due).div_duration_f64(interval).floor();
                    self.timers
                        .insert((due + interval.mul_f64(missed + 1.0), id, timer));
                    self.mark_stale(id);
                }
                (Timer::Refresh, None) => {}
            }
        }
    }

    fn is_wanted(&self, id: Id) -> bool {
        let mut readers = self.gates.followers(id).chain([id]);
        readers.any(|reader| self.instances[&reader].output.is_guarded())
    }

    /// Returns `None` if the instance is not to be read now.
    fn begin_read(
        &mut self,
        id: Id,
        current_plan: impl FnOnce(&Arc<Query>) -> Result<Option<Arc<Query>>, Error>,
        now: Instant,
    ) -> Option<Read> {
        let unsent_bytes = self.unsent_bytes();
        let instance = self.instances.get(&id)?;
        let is_budgeted = self.is_budgeted(id);
        let is_checked = self.checked == Some(id);
        let is_check_due = instance.check_due.is_some_and(|due| due <= now);
        if !self.is_wanted(id) {
            self.remove(id);
        } else if instance.is_new
            && !self
                .memory
                .admits(instance.footprint.caller(), unsent_bytes)
        {
            // Clients can queue any number of large results while there is still memory.
            self.fail(id, &fault::out_of_memory());
        } else if instance.query.is_shape() && !instance.output.is_awaited() && !is_checked {
            get(&mut self.instances, id).state = State::Parked;
            self.failing.remove(&id);
        } else if self.divert(id) {
            return None;
        } else if !is_budgeted || !self.hold_for_budget(id, now) {
            match self.update_query(id, current_plan) {
                Ok(true) => {
                    self.avoid_slow_statement(id);
                    self.prepare_read(id);
                    let have_changes = self.polls.tables != Polled::All;
                    let mut read = get(&mut self.instances, id).begin_read(have_changes);
                    read.is_budgeted = is_budgeted;
                    read.began_at = Some(now);
                    read.is_check_due = is_check_due;
                    if is_checked && read.polled_at.is_none() {
                        read.purpose = Purpose::Check;
                    }
                    return Some(read);
                }
                // The next request plans the shape, or converts its parameters, again.
                Ok(false) => self.fail(id, &fault::unavailable()),
                Err(Error::SchemaChanged) => {
                    let name = self.instances[&id].query.name.clone();
                    self.unplanned.entry(name).or_default().push(id);
                }
                Err(error) => self.retry(id, &error, None, now),
            }
        }
        None
    }

    /// Gives an instance the current plan of its query. Returns false if it was authorised or bound
    /// for a plan that no longer exists.
    fn update_query(
        &mut self,
        id: Id,
        current_plan: impl FnOnce(&Arc<Query>) -> Result<Option<Arc<Query>>, Error>,
    ) -> Result<bool, Error> {
        if !self.is_running() {
            return Err(fault::interrupted());
        }
        let instance = get(&mut self.instances, id);
        let query = &mut instance.query;
        let Some(current) = current_plan(query)? else {
            return Ok(false);
        };
        let previous = std::mem::replace(query, current);
        if !Arc::ptr_eq(&previous, query) {
            self.index.hot_rows.clear();
        }
        if !Arc::ptr_eq(&previous, query) && instance.contents.is_none() {
            // Its statements may have failed only because of the migration.
            instance.tracing = Tracing::On;
        }
        Ok(Arc::ptr_eq(&previous, query)
            || previous.declaration == query.declaration
                && previous.plan.inputs == query.plan.inputs)
    }
}
