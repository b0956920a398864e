//! Passes the matcher's events to a page.

use std::pin::pin;
use std::sync::Weak;
use std::time::{Duration, Instant};

use database::Catalog;
use futures_util::stream::{self, BoxStream, PollNext};
use futures_util::{StreamExt, future};
use matcher::{Reason, Signal, Trigger, WatchEvent, WatchEvents};
use tokio::time::{sleep_until, timeout};

use crate::follow::follower::{Follower, Stop};
use crate::lifetime::expiry;
use crate::page::Page;
use crate::page::verification::{self, Coverage};
use crate::state::Shared;
use crate::statements;
use crate::stats::PageStats;

/// How long a signal waits for the replicas before the page receives `unsure`.
const REPLICA_WAIT: Duration = Duration::from_secs(5);

/// How long a clock in whole seconds can take to pass the time of a new row: a second, half a
/// second by which a column can round up, and a margin for a clock that the request has read early.
pub(crate) const TRUNCATED_CLOCK_LAG: Duration = Duration::from_secs(2);

/// A recording that the matcher follows.
pub(crate) struct Started {
    pub(crate) events: BoxStream<'static, WatchEvent>,
    pub(crate) stats: PageStats,
    pub(crate) reads_replica: bool,
    pub(crate) coverage: Coverage,
    /// See [`statements::Resolved::obstructing_catalog`].
    pub(crate) obstructing_catalog: Option<Weak<Catalog>>,
}

impl Started {
    /// Signals the page until its recording ends, and returns the last signal.
    pub(crate) async fn run(mut self, follower: &mut Follower<'_>) -> Result<Signal, Stop> {
        let Follower {
            shared, id, page, ..
        } = *follower;
        let mut replaced = pin!(statements::wait_until_replaced(
            &shared.resolver,
            self.obstructing_catalog
        ));
        let mut verification = pin!(verification::run(&shared.pages, page, id, self.coverage));
        loop {
            let event = tokio::select! {
                event = follower.run(self.events.next()) => event?,
                never = &mut verification => match never {},
                // The page's next recording may be followed better.
                () = &mut replaced => return Ok(expiry(Trigger::Interruption)),
                () = page.wait_until_superseded() => {
                    follower.results = Vec::new();
                    return Ok(expiry(Trigger::Interruption));
                }
            };
            match event {
                Some(WatchEvent::Followed) => page.acknowledge(),
                Some(WatchEvent::Echo(signal)) => {
                    let lifetime = &mut follower.lifetime;
                    lifetime.note_echo(signal, id.idle_repeats, Instant::now());
                }
                Some(WatchEvent::Refetch(signal)) => {
                    self.stats.record_signal(&signal);
                    let is_last = signal.reason != Reason::Unsure;
                    if self.reads_replica {
                        // Boxed, because each open page has this future.
                        match Box::pin(follower.run(wait_for_replicas(shared, page))).await {
                            Err(Stop::Expired(_)) if is_last => return Ok(signal),
                            outcome => outcome?,
                        }
                    }
                    if is_last {
                        return Ok(signal);
                    }
                    page.signal(signal, &shared.pages);
                }
                None => return Ok(expiry(Trigger::Failure)),
            }
        }
    }
}

/// Adds to `events` an `unsure` if a watch of the same results, but with an `earlier` start, finds
/// a commit in its window.
pub(crate) fn with_replica_doubt(
    events: WatchEvents,
    earlier: WatchEvents,
) -> BoxStream<'static, WatchEvent> {
    let doubts = earlier.filter_map(|event| {
        let WatchEvent::Refetch(signal) = event else {
            return future::ready(None);
        };
        let is_in_window =
            signal.reason == Reason::Unsure || signal.trigger == Trigger::WriteDuringRequest;
        let doubt = Signal {
            reason: Reason::Unsure,
            trigger: Trigger::Replica,
            ..signal
        };
        future::ready(is_in_window.then_some(WatchEvent::Refetch(doubt)))
    });
    stream::select(events, doubts).boxed()
}

/// The same for an `earlier` watch that starts [`TRUNCATED_CLOCK_LAG`] before the request. Its
/// `unsure` waits equally long, so that the same commit cannot cause another:
///
/// ```text
/// 12:00:03.1   a commit adds a row with the time 12:00:03
/// 12:00:03.2   a request reads `at < '12:00:03'`, and lacks the row
/// 12:00:05.2   its page refetches, and the new window begins at 12:00:03.2
/// ```
pub(crate) fn with_clock_doubt(
    events: BoxStream<'static, WatchEvent>,
    earlier: WatchEvents,
    started_at: Instant,
) -> BoxStream<'static, WatchEvent> {
    let delayed = earlier.filter_map(move |event| async move {
        // Any signal counts, since a commit of the window can also arrive as a changed result.
        let WatchEvent::Refetch(signal) = event else {
            return None;
        };
        sleep_until((started_at + TRUNCATED_CLOCK_LAG).into()).await;
        Some(WatchEvent::Refetch(Signal {
            reason: Reason::Unsure,
            trigger: Trigger::Clock,
            ..signal
        }))
    });
    // If both watches find a commit, `events` has the better reason.
    stream::select_with_strategy(events, delayed, |(): &mut ()| PollNext::Left).boxed()
}

/// Completes once a refetch would see the present commits on every replica.
async fn wait_for_replicas(shared: &Shared, page: &Page) {
    let replicas = &shared.replicas;
    let seq = shared.core.matcher(|matcher| matcher.start_position().seq);
    page.acknowledge();
    if timeout(REPLICA_WAIT, replicas.wait_for(seq)).await.is_err() {
        // The refetch may reach a faster replica.
        page.signal(Signal::new(Reason::Unsure, Trigger::Replica), &shared.pages);
        replicas.wait_for(seq).await;
    }
}
