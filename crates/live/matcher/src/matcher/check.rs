//! The sampling check: reads each result whole from time to time, although no commit has affected
//! it. That bounds the effect of a write which the database does not report.
//!
//! One check runs at a time. A result that is stale when it is due needs none: its next read is
//! whole, and it is scheduled again after that.

use std::time::{Duration, Instant};

use super::instance::State;
use super::lag::POLL_BUDGET;
use super::{Matcher, get};
use crate::limits::Limits;
use crate::observer::Role;
use crate::routing::Id;
use crate::scheduling::{Checks, Purpose, Read, Tracing};

/// The part of the read budget that checks can take, which leaves most of it to real changes.
const BUDGET_SHARE: f64 = 0.2;

/// Checks count as one statement in the budget. No query's name has a space.
const ACCOUNT: &str = "sampling check";

/// How long a check waits before it looks for a connection or for budget again.
const BUSY_PAUSE: Duration = Duration::from_millis(20);

pub(super) fn new_checks(limits: &Limits) -> Checks {
    let budget = limits.read_budget.unwrap_or(POLL_BUDGET);
    Checks::new(limits.check_interval, BUDGET_SHARE * budget)
}

impl Matcher {
    /// Queues a check if one is due. Call it once [`next_work`](Self::next_work) has no more work,
    /// and again at the time that it returns.
    pub fn start_check(&mut self, now: Instant) -> Option<Instant> {
        while self.checked.is_none() && self.is_running() && !self.is_suspended {
            let due = self.checks.next_at()?;
            if now < due {
                return Some(due);
            }
            if !self.queue.has_spare_connection() || !self.budget.has_room(ACCOUNT, now) {
                return Some(now + BUSY_PAUSE);
            }
            let id = self.checks.pop(now)?;
            self.check(id);
        }
        None
    }

    /// For how long a result can have lacked a write that the database has not reported. It is
    /// [`Limits::check_interval`], unless the checks are late.
    pub fn check_bound(&self, now: Instant) -> Duration {
        self.checks.bound(now)
    }

    /// Checks one of the scheduled results, which `number` chooses, whether or not it is due.
    #[cfg(test)]
    pub(crate) fn check_any(&mut self, number: usize) {
        let instances = self.instances.iter();
        let scheduled = instances.filter(|(_, instance)| instance.check_due.is_some());
        let mut ids = Vec::from_iter(scheduled.map(|(id, _)| *id));
        ids.sort_unstable();
        if let Some(index) = number.checked_rem(ids.len())
            && self.checked.is_none()
        {
            self.check(ids[index]);
        }
    }

    fn check(&mut self, id: Id) {
        let instance = get(&mut self.instances, id);
        if instance.state != State::Idle {
            return;
        }
        if instance.role == Role::Direct && instance.tracing != Tracing::On {
            // Whatever made its trace fail may have passed.
            instance.tracing = Tracing::On;
            instance.unregister(&mut self.index);
        }
        self.checked = Some(id);
        self.mark_stale(id);
    }

    /// Notes that `read` has ended, with or without success. If it was a check, the next can begin.
    pub(super) fn end_check(&mut self, read: &Read, duration: Duration, now: Instant) {
        if self.checked.take_if(|id| *id == read.id).is_some() {
            self.checks.charge(duration, read.query.is_recorded(), now);
            self.budget.charge(ACCOUNT, duration, now);
            self.has_work = true;
        }
    }

    /// Compares the check of an incremental result with its window, which is still there unless a
    /// commit has affected it meanwhile.
    pub(super) fn judge_window_check(&self, read: &mut Read) {
        if read.purpose != Purpose::Check || read.query.plan.window.is_err() {
            return;
        }
        let instance = &self.instances[&read.id];
        match &instance.window {
            None => read.purpose = Purpose::Update,
            Some(window) if window.shows(&read.contents.rows.records) => {}
            Some(_) => {
                read.purpose = Purpose::Repair;
                instance.output.leave_shared_epoch();
            }
        }
    }

    /// Follows a successful read. If it has read every row, `whole_at` is when it began.
    pub(super) fn schedule_check(&mut self, id: Id, whole_at: Option<Instant>) {
        let instance = get(&mut self.instances, id);
        let is_recorded = instance.recorded.is_some();
        let Some(whole_at) = whole_at else {
            // It can have been passed over while it was stale.
            if let Some(due) = instance.check_due {
                self.checks.insert_at(id, due, is_recorded);
            }
            return;
        };
        if let Some(due) = instance.check_due.take() {
            self.checks.remove(id, due);
        }
        let recorded = instance.recorded.as_ref();
        let can_compare =
            recorded.is_none_or(|result| result.is_exact() && instance.query.refresh.is_none());
        // Every poll is a whole read.
        if can_compare && instance.polling.is_none() {
            instance.check_due = Some(self.checks.insert(id, whole_at, is_recorded));
        }
    }
}
