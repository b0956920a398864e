//! Watches of one connection that are told the same, byte for byte, and so are told together.
//!
//! A cohort has one place in the feed, and one right that is asked for once a change. Its members
//! are at that place or ahead of it: one that joined from a later position is passed over until the
//! cohort is there, so that nothing is lost or told twice to it.
//!
//! What telling touches of a member lies in a row: a hundred thousand watches are told as fast as
//! the memory gives what is kept of them.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use documents::Change;
use feed::Subscription;
use gate::{Alarm, Key};
use wire::Seq;

use super::Seats;
use super::alone::Alone;
use super::line::{Leaving, Line};
use super::spec::Spec;
use crate::reply::{Reply, Written};

/// Watches with the same specification, and so with the same scope.
#[derive(Debug)]
pub(super) struct Cohort {
    pub(super) spec: Arc<Spec>,
    /// The scope by the feed's name.
    pub(super) scope: feed::Scope,
    /// The place that the members share; there is one while there are members.
    pub(super) subscription: Option<Subscription<Change>>,
    pub(super) members: Vec<Member>,
    /// Watches with this specification, those that go their own way included.
    pub(super) watches: usize,
    /// No member was last told something before this.
    pub(super) told: Instant,
    /// It waits for another turn.
    pub(super) gave_way: bool,
    pub(super) alarm: Alarm,
}

/// A watch at the place of its cohort.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) reply: Reply,
    pub(super) watch: Key,
    /// It was told everything up to here.
    pub(super) from: Seq,
}

/// A running watch.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) cohort: Key,
    pub(super) way: Way,
    pub(super) line: Line,
    pub(super) leaving: Option<Box<Leaving>>,
    pub(super) alarm: Alarm,
    pub(super) _seats: Seats,
}

/// Where a watch is.
#[derive(Debug)]
pub(super) enum Way {
    /// It has a place in the feed of its own.
    Alone(Box<Alone>),
    /// At this place among the members of its cohort.
    Together(u32),
}

/// Members that a block did not reach whole.
#[derive(Debug)]
pub(super) enum Aside {
    /// The stream took it up to this rest.
    Blocked(Key, Bytes),
    /// The stream is no more.
    Gone(Key),
}

impl Cohort {
    pub(super) fn new(spec: Arc<Spec>, scope: feed::Scope, now: Instant) -> Self {
        Self {
            spec,
            scope,
            subscription: None,
            members: Vec::new(),
            watches: 0,
            told: now,
            gave_way: false,
            alarm: Alarm::default(),
        }
    }

    /// Writes to each member what `block_for` chooses for its position, and gives how many got
    /// something. Whom it did not reach whole is noted in `aside`.
    pub(super) fn write(
        &mut self,
        block_for: impl Fn(Seq) -> Option<Bytes>,
        aside: &mut Vec<Aside>,
    ) -> usize {
        let mut written = 0;
        for member in &mut self.members {
            let Some(block) = block_for(member.from) else {
                continue;
            };
            written += 1;
            match member.reply.write_now(block) {
                Written::Whole => {}
                Written::UpTo(rest) => aside.push(Aside::Blocked(member.watch, rest)),
                Written::Gone => aside.push(Aside::Gone(member.watch)),
            }
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    // With the boxed wait for the stream's end and the waker, which are about 350 bytes more,
    // a further watch stays below 0.6 KiB.
    #[test]
    fn a_running_watch_takes_little_memory() {
        let bytes = size_of::<Watch>() + size_of::<Member>();
        assert!(bytes <= 160, "{bytes} bytes");
    }
}
