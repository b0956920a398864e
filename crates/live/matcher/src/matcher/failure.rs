//! Decides whether a failed read is tried again, or ends its subscriptions.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use database::Error;
use source::{Code, Fault};
use sql::Template;

use super::dispatch::Job;
use super::instance::State;
use super::{Matcher, get};
use crate::fault;
use crate::limits::Limits;
use crate::observer::{Event, Role};
use crate::query::Query;
use crate::routing::{Id, Unlisted};
use crate::scheduling::{Read, Tracing};

/// How long a request waits for a broken stream to start again.
pub const RESTART_WAIT: Duration = Duration::from_secs(3);

/// How long subscriptions outlast an unreachable database or a locked table before they end.
const OUTAGE_GRACE: Duration = Duration::from_secs(15);

/// How long they outlast an error that the next step of a migration may remove.
pub const ERROR_GRACE: Duration = Duration::from_secs(2);

const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A locked table is tried again sooner than this. A longer gap was spent on a slow read, which
/// had its locks until it was cancelled.
const LOCKED_GAP_MAX: Duration = Duration::from_secs(1);

/// The reads of an instance that have failed since its last success.
#[derive(Debug)]
pub(super) struct Failing {
    last_at: Instant,
    /// The time that counts against its grace.
    duration: Duration,
}

impl Failing {
    const fn new(now: Instant) -> Self {
        Self {
            last_at: now,
            duration: Duration::ZERO,
        }
    }

    /// Returns for how long the reads have failed.
    fn record(&mut self, error: &Error, now: Instant) -> Duration {
        let gap = now - std::mem::replace(&mut self.last_at, now);
        self.duration += match error {
            Error::Locked => gap.min(LOCKED_GAP_MAX),
            _ => gap,
        };
        self.duration
    }
}

impl Matcher {
    /// Takes back an instance whose read has failed. Unless it `is_culprit`, the error may be that
    /// of another read in its round, so it is first tried alone.
    pub(super) fn read_failed(
        &mut self,
        read: Read,
        error: &Error,
        is_culprit: bool,
        now: Instant,
    ) {
        let id = read.id;
        let fallback = read.fallback(error).filter(|_| !is_outage(error));
        let drops_spare_rows = is_culprit && read.may_fit_without_spare_rows(error);
        let unlisted = read
            .listed_table()
            .filter(|_| is_culprit && !is_outage(error));
        let template = read.select().0.clone();
        let has_statement_failed = is_culprit && read.is_at_statement() && !is_outage(error);
        if has_statement_failed && *error == Error::Timeout {
            self.note_duration(&read.query, Duration::MAX, now);
        }
        read.contents.read_set.unregister(id, &mut self.index);
        if has_statement_failed && let Some(recorded) = &mut get(&mut self.instances, id).recorded {
            recorded.has_failed |= *error != Error::Timeout;
            return self.enqueue(id);
        }
        if is_culprit && fallback.is_none() && !drops_spare_rows && unlisted.is_none() {
            return self.retry(id, error, Some(&template), now);
        }
        let instance = get(&mut self.instances, id);
        instance.reads_spare_rows &= !drops_spare_rows;
        if let Some(table) = unlisted {
            instance.can_list_keys = false;
            instance.report_unlisted(
                table,
                match error {
                    Error::Timeout => Unlisted::Timeout,
                    Error::TooLarge => Unlisted::TooLarge,
                    _ => Unlisted::Failure,
                },
            );
        }
        if let Some(tracing) = fallback.filter(|_| is_culprit) {
            instance.output.observer.observe(Event::TraceFailed {
                query: &instance.query,
                error,
                template: &template,
            });
            if tracing == Tracing::PolicyFirst && instance.role == Role::Shared {
                return self.stop_sharing(id);
            }
            instance.tracing = tracing;
        }
        instance.runs_alone = true;
        self.enqueue(id);
    }

    /// Has each follower read with its own policy, which the statement of `shared` lacks.
    fn stop_sharing(&mut self, shared: Id) {
        for id in Vec::from_iter(self.gates.followers(shared)) {
            let follower = get(&mut self.instances, id);
            // One whose gate is being read follows a new shared result, which then fails too.
            if follower.state != State::Reading {
                follower.unregister(&mut self.index);
                follower.tracing = Tracing::PolicyFirst;
                follower.runs_alone = true;
            }
        }
        self.remove(shared);
    }

    /// Queues an instance again, unless its reads have failed for too long.
    pub(super) fn retry(
        &mut self,
        id: Id,
        error: &Error,
        template: Option<&Template>,
        now: Instant,
    ) {
        if *error == Error::Locked {
            self.note_lock(id);
        }
        let query = self.instances[&id].query.clone();
        let lane = self.instances[&id].lane();
        let mut affected = vec![id];
        if is_outage(error) {
            self.enqueue(id);
            // The others would fail in the same way, so they wait for this one, without a
            // connection.
            affected.extend(self.queue.pause(&lane, now).filter_map(|job| match job {
                Job::Read(other) => Some(*other).filter(|other| *other != id),
                Job::Request(_) => None,
            }));
        } else {
            let instance = get(&mut self.instances, id);
            instance.runs_alone = true;
            // Otherwise its gate would be read again, and each such success would renew its grace.
            if instance.tracing != Tracing::PolicyFirst {
                instance.tracing = Tracing::On;
            }
            self.enqueue_at(id, now + RETRY_PAUSE);
        }
        for id in affected {
            let Some(instance) = self.instances.get(&id) else {
                continue;
            };
            let is_new = instance.is_new
                && self
                    .gates
                    .followers(id)
                    .all(|follower| self.instances[&follower].is_new);
            let grace = match error {
                Error::Locked if is_new => self.limits.database.timeout / 2,
                // REFRESH MATERIALIZED VIEW can hold its lock for minutes, and is no failure.
                Error::Locked if instance.query.is_polled => Duration::MAX,
                Error::Locked => self.limits.database.timeout / 2 + OUTAGE_GRACE,
                _ if is_outage(error) && is_new => RESTART_WAIT,
                _ if is_outage(error) => OUTAGE_GRACE,
                Error::Sql(_) if !is_new => ERROR_GRACE,
                _ => Duration::ZERO,
            };
            let failing = self.failing.entry(id).or_insert_with(|| Failing::new(now));
            if failing.record(error, now) >= grace {
                instance.output.observer.observe(Event::Failed {
                    query: &query,
                    error,
                    template,
                    now,
                });
                let fault = final_fault(&query, error, template, &self.limits);
                self.fail(id, &fault);
            }
        }
    }

    /// Ends the subscriptions of some queries.
    pub fn retire(&mut self, is_retired: impl Fn(&Query) -> bool, fault: &Fault) {
        let instances = self.instances.iter();
        let retired = instances.filter(|(_, instance)| is_retired(&instance.query));
        for id in Vec::from_iter(retired.map(|(id, _)| *id)) {
            self.fail(id, fault);
        }
        // The others keep what is known of their speeds, which matters most after a migration.
        let used = HashSet::<_>::from_iter(self.instances.values().map(|instance| instance.lane()));
        self.queue.remove_idle_lanes(|lane| used.contains(lane));
    }

    /// Ends the subscriptions of an instance, and of the followers that wait for it alone.
    pub(super) fn fail(&mut self, id: Id, fault: &Fault) {
        let waiting = self
            .gates
            .followers(id)
            .filter(|follower| self.instances[follower].state == State::Idle);
        for failed in Vec::from_iter(waiting.chain([id])) {
            if let Some(output) = self.remove(failed) {
                output.fail(fault.clone());
            }
        }
    }
}

/// What the subscribers of `query` receive. Only a backend's own SQL gets the database's message.
fn final_fault(
    query: &Query,
    error: &Error,
    template: Option<&Template>,
    limits: &Limits,
) -> Fault {
    let inputs = &query.plan.inputs;
    let fault = fault::failed(error, Code::QueryFailed, inputs, template.as_slice());
    match error {
        Error::Sql(message) | Error::Setup(message) if query.is_posted() => {
            Fault::detailed(fault.code, message)
        }
        _ => fault::with_limit(fault, error, limits, query.is_shape()),
    }
}

/// True if `error` concerns the database or a table, rather than one result.
pub(super) const fn is_outage(error: &Error) -> bool {
    matches!(
        error,
        Error::Unavailable(_) | Error::StorageFull(_) | Error::SchemaChanged | Error::Locked
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_cancelled_read_is_not_taken_for_a_wait_for_a_lock() {
        let start = Instant::now();
        let mut failing = Failing::new(start);
        let mut record = |error, millis| {
            let now = start + Duration::from_millis(millis);
            failing.record(&error, now).as_millis()
        };
        assert_eq!(record(Error::Locked, 500), 500);
        assert_eq!(record(Error::Locked, 9_500), 1_500);
        assert_eq!(record(Error::SchemaChanged, 19_500), 11_500);
    }
}
