//! Finds pages that loop: each refetch gets a signal that the next one gets too.
//!
//! One of 500 boards counts so many rows that every update touches it while it loads. It refetches
//! once a minute, which is lost among the route's requests. So recordings are also counted by their
//! results, and of those with that board's results, every one has led to another.

use std::collections::BTreeMap;

use matcher::{Reason, Signal, Trigger};

use super::count::{Counter, Minute};

/// Fewer recent repeats than this are no pattern. A page whose `unsure` keeps repeating slows to
/// one per minute, which makes four or five.
const REPEATS_MIN: u64 = 4;

/// Beyond this many, the page with the fewest recent repeats is dropped.
const SUSPECTS_MAX: usize = 32;

/// The recordings of one route.
#[derive(Debug, Default)]
pub(super) struct Loops {
    /// Finds a loop whose values differ each time, or whose results cannot be read.
    route: Tally,
    /// By the digest of their results, from the first signal that can repeat.
    suspects: BTreeMap<u64, Tally>,
}

#[derive(Debug, Default)]
struct Tally {
    recordings: Counter,
    repeats: Counter,
}

impl Loops {
    /// Counts a recording that is followed.
    pub(super) fn add_recording(&mut self, results_digest: u64, now: Minute) {
        self.route.recordings.add(1, now);
        if let Some(suspect) = self.suspects.get_mut(&results_digest) {
            suspect.recordings.add(1, now);
        }
    }

    /// Counts a signal that any page has received.
    pub(super) fn add_refetch(&mut self, signal: &Signal, now: Minute) {
        self.route.repeats.add(can_repeat(signal).into(), now);
    }

    /// Counts a signal of a recording with these results.
    pub(super) fn add_signal(&mut self, results_digest: u64, signal: &Signal, now: Minute) {
        if !can_repeat(signal) {
            return;
        }
        let suspects = &mut self.suspects;
        if suspects.len() >= SUSPECTS_MAX && !suspects.contains_key(&results_digest) {
            let calmest = suspects
                .iter()
                .min_by_key(|(_, tally)| tally.repeats.get(now));
            if let Some(digest) = calmest.map(|(digest, _)| *digest) {
                suspects.remove(&digest);
            }
        }
        let suspect = suspects.entry(results_digest).or_default();
        suspect.repeats.add(1, now);
    }

    /// True if three in four recent recordings, of the route or of one page, have led to another.
    pub(super) fn exists(&self, now: Minute) -> bool {
        self.suspects.values().chain([&self.route]).any(|tally| {
            let repeats = tally.repeats.get(now).recent;
            repeats >= REPEATS_MIN && 4 * repeats >= 3 * tally.recordings.get(now).recent
        })
    }
}

/// True if the recording of a refetch can get the same signal, although its page is current.
const fn can_repeat(signal: &Signal) -> bool {
    match signal.trigger {
        // If another request has changed the result, the page is not current.
        Trigger::WriteDuringRequest => matches!(signal.reason, Reason::Unsure),
        Trigger::OwnWrite
        | Trigger::RewrittenRow
        | Trigger::LongWindow
        | Trigger::Failure
        | Trigger::Limit => true,
        // The refetch finds its results followed, which ends these two.
        Trigger::NoOldValues | Trigger::FirstUse => false,
        Trigger::Write
        | Trigger::CoarseWrite
        | Trigger::Echo
        | Trigger::Cache
        | Trigger::Replica
        | Trigger::Clock
        | Trigger::Poll
        | Trigger::Interruption
        | Trigger::MaxAge
        | Trigger::Unknown => false,
    }
}
