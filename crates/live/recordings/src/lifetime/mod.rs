//! Decides when a recording expires, is planned again, and is forgotten. It has no clock or I/O.
//!
//! ```text
//!   0 s   a page subscribes      Awaiting    its statements are on their way, or on another node
//!   1 s   they arrive            Planning    repeated while the database is busy
//!   2 s   the matcher has them   Following   until a change, or a deadline such as `max_age`
//!  40 s   a write changes one    Ended
//!  41 s   the page leaves
//!  51 s   its results are released; its refetch has had time to take them over
//! 101 s   it is forgotten; a page that reconnects earlier still gets the signal
//! ```
//!
//! While its page holds a report, an ended recording is not forgotten before `max_age`.

#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use matcher::{Reason, Signal, Trigger};

use crate::request::RecordingRequest;

/// How long after its start a request can send its statements to a page that waits for them.
pub(crate) const BODY_WAIT: Duration = Duration::from_secs(30);

/// How long a node that has received the statements can take to pass them on. After that, it is
/// taken for lost.
const HOLDER_WAIT: Duration = Duration::from_secs(3);

/// The pauses between two requests to the other nodes of a cluster.
const PEER_PAUSE_MIN: Duration = Duration::from_millis(50);
const PEER_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long planning is tried again while the database is busy or unreachable, and how often.
const PLANNING_WAIT: Duration = Duration::from_secs(30);
const PLANNING_PAUSE: Duration = Duration::from_millis(250);

/// `max_age` is shortened by up to this part, so that pages which were opened together separate.
const MAX_AGE_JITTER: f64 = 0.1;

/// How long an idle page goes without showing an echo, or what a cached value may hide. It doubles
/// while that repeats.
const IDLE_DELAY: Duration = Duration::from_mins(5);

/// How long the results of a signalled page are kept for the recording of its refetch.
const REFETCH_WAIT: Duration = Duration::from_secs(10);

/// How long a recording outlives its last subscriber, which may reconnect.
const UNSUBSCRIBED_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Lifetime {
    phase: Phase,
    /// When its last subscriber left, unless it has one.
    unsubscribed_at: Option<Instant>,
    /// When it reaches `max_age`, once it is followed.
    expires_at: Option<Instant>,
    /// Until when a report keeps it from being forgotten.
    kept_until: Option<Instant>,
}

#[derive(Debug)]
enum Phase {
    Awaiting {
        deadline: Instant,
        /// In a cluster, when to ask the other nodes, and the pause after that.
        next_request: Option<(Instant, Duration)>,
    },
    Planning {
        failing_since: Option<Instant>,
    },
    Following {
        deadline: Instant,
        at_deadline: Signal,
    },
    Ended {
        at: Instant,
    },
    Released,
}

/// What is due.
#[derive(Debug)]
pub(crate) enum Action {
    /// Ask the other nodes for the statements.
    AskPeers {
        is_repeat: bool,
    },
    /// The statements have not come.
    Abandon,
    Expire(Signal),
    ReleaseResults,
    /// It is repeated until the recording has a subscriber.
    Forget,
}

/// What limits the time for which a recording is followed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) max_age: Duration,
    /// See [`cache_wait`].
    pub(crate) cache_wait: Option<Duration>,
    /// From 0 to 1.
    pub(crate) jitter: f64,
}

impl Lifetime {
    /// For a recording of this `age`, which has a subscriber.
    pub(crate) fn new(age: Duration, is_in_cluster: bool, now: Instant) -> Self {
        let least = PEER_PAUSE_MAX * u32::from(is_in_cluster);
        let phase = Phase::Awaiting {
            deadline: now + BODY_WAIT.saturating_sub(age).max(least),
            next_request: is_in_cluster.then_some((now, PEER_PAUSE_MIN)),
        };
        Self {
            phase,
            unsubscribed_at: None,
            expires_at: None,
            kept_until: None,
        }
    }

    /// Notes that the statements have been sent already, so that only another node can have them.
    pub(crate) fn note_sent(&mut self, now: Instant) {
        if let Phase::Awaiting {
            deadline,
            next_request,
        } = &mut self.phase
        {
            let wait = next_request.map_or(Duration::ZERO, |_| HOLDER_WAIT);
            *deadline = (now + wait).min(*deadline);
        }
    }

    pub(crate) fn start_planning(&mut self) {
        self.phase = Phase::Planning {
            failing_since: None,
        };
    }

    /// When to plan again after a transient failure, if at all.
    pub(crate) fn retry_at(&mut self, now: Instant) -> Option<Instant> {
        let Phase::Planning { failing_since } = &mut self.phase else {
            return None;
        };
        let deadline = *failing_since.get_or_insert(now) + PLANNING_WAIT;
        (now < deadline).then_some(now + PLANNING_PAUSE)
    }

    pub(crate) fn start_following(&mut self, limits: Limits, age: Duration, now: Instant) {
        let max_age = limits.max_age.mul_f64(1.0 - MAX_AGE_JITTER * limits.jitter);
        let remaining = max_age.saturating_sub(age);
        self.expires_at = Some(now + remaining);
        let (wait, trigger) = match limits.cache_wait {
            Some(wait) if wait < max_age => (wait.min(remaining), Trigger::Cache),
            _ => (remaining, Trigger::MaxAge),
        };
        self.phase = Phase::Following {
            deadline: now + wait,
            at_deadline: expiry(trigger),
        };
    }

    /// Takes the `signal` of an echo, which the page shows after a delay.
    pub(crate) fn note_echo(&mut self, signal: Signal, idle_repeats: u8, now: Instant) {
        let Phase::Following {
            deadline,
            at_deadline,
        } = &mut self.phase
        else {
            return;
        };
        let due_at = now + idle_delay(idle_repeats);
        if at_deadline.trigger == Trigger::Cache && *deadline <= due_at {
            return;
        }
        *deadline = due_at.min(*deadline);
        *at_deadline = Signal {
            reason: Reason::Expired,
            trigger: Trigger::Echo,
            ..signal
        };
    }

    /// Notes its last signal.
    pub(crate) fn end(&mut self, now: Instant) {
        self.phase = Phase::Ended { at: now };
    }

    /// Postpones [`Action::Forget`] for a report that was open at `reported_at`. Returns false if
    /// it is still due.
    pub(crate) fn keep_for_report(&mut self, reported_at: Instant, now: Instant) -> bool {
        if matches!(self.phase, Phase::Ended { .. } | Phase::Released) {
            self.kept_until = self.expires_at.min(Some(reported_at + UNSUBSCRIBED_MAX));
        }
        self.kept_until > Some(now)
    }

    pub(crate) const fn has_subscribers(&self) -> bool {
        self.unsubscribed_at.is_none()
    }

    pub(crate) const fn note_subscriber(&mut self) {
        self.unsubscribed_at = None;
    }

    pub(crate) const fn note_no_subscribers(&mut self, now: Instant) {
        self.unsubscribed_at = Some(now);
    }

    /// When [`poll`](Self::poll) next has an action.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.phase_due().into_iter().chain(self.forget_at()).min()
    }

    pub(crate) fn poll(&mut self, now: Instant) -> Option<Action> {
        if self.forget_at().is_some_and(|due_at| due_at <= now) {
            return Some(Action::Forget);
        }
        self.phase_due().filter(|due_at| *due_at <= now)?;
        match &mut self.phase {
            Phase::Awaiting {
                deadline,
                next_request: Some((request_at, pause)),
            } if now < *deadline => {
                let is_repeat = *pause > PEER_PAUSE_MIN;
                *request_at = now + *pause;
                *pause = PEER_PAUSE_MAX.min(2 * *pause);
                Some(Action::AskPeers { is_repeat })
            }
            Phase::Awaiting { .. } => {
                self.phase = Phase::Released;
                Some(Action::Abandon)
            }
            Phase::Following { at_deadline, .. } => {
                let signal = at_deadline.clone();
                self.end(now);
                Some(Action::Expire(signal))
            }
            Phase::Ended { .. } => {
                self.phase = Phase::Released;
                Some(Action::ReleaseResults)
            }
            Phase::Planning { .. } | Phase::Released => None,
        }
    }

    fn phase_due(&self) -> Option<Instant> {
        match self.phase {
            Phase::Awaiting {
                deadline,
                next_request,
            } => Some(next_request.map_or(deadline, |(request_at, _)| request_at.min(deadline))),
            Phase::Following { deadline, .. } => Some(deadline),
            Phase::Ended { at } => Some(at.max(self.unsubscribed_at?) + REFETCH_WAIT),
            Phase::Planning { .. } | Phase::Released => None,
        }
    }

    fn forget_at(&self) -> Option<Instant> {
        Some(self.unsubscribed_at? + UNSUBSCRIBED_MAX).max(self.kept_until)
    }
}

/// When a page that has used a cached value refetches. Most such values are settings that every
/// request reads, so their expiry counts only if a write may have outdated them.
pub(crate) fn cache_wait(request: &RecordingRequest, idle_repeats: u8) -> Option<Duration> {
    let expiry = request.cache_expiry()?;
    let may_lack_write = idle_repeats == 0 && (request.refetch || !request.tables.is_empty());
    Some(if may_lack_write {
        expiry
    } else {
        expiry.max(idle_delay(idle_repeats))
    })
}

fn idle_delay(repeats: u8) -> Duration {
    IDLE_DELAY * u32::from(2_u16.saturating_pow(repeats.into()))
}

pub(crate) const fn expiry(trigger: Trigger) -> Signal {
    Signal::new(Reason::Expired, trigger)
}
