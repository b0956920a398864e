//! When the server ends a connection, and why.

use std::time::{Duration, Instant};

use gate::Phase;
use source::Code;
use tidings_http::Context;

/// The server's last message on a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disconnect {
    /// The reason, as sent to the client.
    pub reason: &'static str,
    /// When the client should reconnect, if it should.
    pub retry_after: Option<Duration>,
    /// The error that ended the subscription, if `reason` does not name it.
    pub error: Option<Code>,
}

impl Disconnect {
    pub(crate) const fn new(reason: &'static str, retry_after: Option<Duration>) -> Self {
        Self {
            reason,
            retry_after,
            error: None,
        }
    }
}

/// The end of a connection: its maximum age, or its turn in a drain.
#[derive(Debug)]
pub struct Lifetime {
    deadline: Instant,
    /// The reconnect delay, once a drain has begun.
    drain: Option<Duration>,
}

impl Lifetime {
    /// Starts now, and lasts for the configured lifetime or until `latest`.
    pub fn new(context: &Context, latest: Option<Instant>) -> Self {
        let deadline = Instant::now() + context.jittered(context.limits.streams.lifetime);
        Self {
            deadline: latest.map_or(deadline, |latest| latest.min(deadline)),
            drain: None,
        }
    }

    /// Lasts until a drain.
    pub(crate) fn unlimited() -> Self {
        const TEN_YEARS: Duration = Duration::from_hours(10 * 365 * 24);
        Self {
            deadline: Instant::now() + TEN_YEARS,
            drain: None,
        }
    }

    /// Takes a turn in the drain window, the first time that `phase` has one.
    pub fn observe(&mut self, context: &Context, phase: Phase) {
        if let (Phase::Closing(window), None) = (phase, self.drain) {
            let ticket = context.ticket();
            self.deadline = self.deadline.min(window.leaves_at(ticket));
            self.drain = Some(window.returns_after(ticket));
        }
    }

    /// The message to end with, if the deadline has passed.
    pub fn expired(&self, context: &Context) -> Option<Disconnect> {
        (self.deadline <= Instant::now()).then(|| match self.drain {
            Some(_) => Disconnect::new("draining", self.drain),
            None => Disconnect::new("lifetime", Some(context.reconnect_delay())),
        })
    }

    /// When the connection ends.
    pub const fn deadline(&self) -> Instant {
        self.deadline
    }
}
