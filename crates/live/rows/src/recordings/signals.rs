//! Passes the matcher's events to a page, and decides when its recording ends.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use database::Catalog;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, future};
use matcher::{Reason, Signal, Trigger, WatchEvent, WatchEvents};
use tokio::time::{Instant, timeout, timeout_at};

use super::id::RecordingId;
use super::page::Page;
use super::request::RecordingRequest;
use super::statements;
use super::stats::PageStats;
use crate::shared::Shared;

/// `max_age` is shortened by up to this part, so that pages which were opened together separate.
const MAX_AGE_JITTER: f64 = 0.1;

/// How long an idle page goes without showing an echo, or what a cached value may hide. It doubles
/// while that repeats.
const IDLE_DELAY: Duration = Duration::from_mins(5);

/// How long a signal waits for the replicas before the page receives `unsure`.
const REPLICA_WAIT: Duration = Duration::from_secs(5);

/// A recording that the matcher follows.
pub(super) struct Started {
    pub(super) events: BoxStream<'static, WatchEvent>,
    pub(super) max_age: Duration,
    /// See [`cache_wait`].
    pub(super) cache_wait: Option<Duration>,
    pub(super) stats: PageStats,
    pub(super) reads_replica: bool,
    /// See [`statements::Resolved::obstructing_catalog`].
    pub(super) obstructing_catalog: Option<Weak<Catalog>>,
}

impl Started {
    /// Signals `page` until the recording ends, and returns its last signal.
    pub(super) async fn run(
        mut self,
        shared: &Arc<Shared>,
        id: RecordingId,
        page: &Page,
    ) -> Signal {
        let max_age = self.max_age.mul_f64(1.0 - MAX_AGE_JITTER * id.jitter());
        let mut deadline = Instant::now() + max_age.saturating_sub(id.age());
        let mut at_deadline = expiry(Trigger::MaxAge);
        if let Some(wait) = self.cache_wait.filter(|wait| *wait < max_age) {
            deadline = deadline.min(Instant::now() + wait);
            at_deadline = expiry(Trigger::Cache);
        }
        let mut replaced = pin!(statements::wait_until_replaced(
            shared,
            self.obstructing_catalog
        ));
        loop {
            let event = tokio::select! {
                event = timeout_at(deadline, self.events.next()) => event,
                // The page's next recording may be followed better.
                () = &mut replaced => return expiry(Trigger::Interruption),
            };
            match event {
                Ok(Some(WatchEvent::Followed)) => _ = page.is_ready.send_replace(true),
                Ok(Some(WatchEvent::Echo(signal))) => {
                    let due_at = Instant::now() + idle_delay(id.idle_repeats);
                    if at_deadline.trigger == Trigger::Cache && deadline <= due_at {
                        continue;
                    }
                    deadline = deadline.min(due_at);
                    at_deadline = Signal {
                        reason: Reason::Expired,
                        trigger: Trigger::Echo,
                        ..signal
                    };
                }
                Ok(Some(WatchEvent::Refetch(signal))) => {
                    self.stats.record_signal(&signal);
                    if self.reads_replica {
                        // Boxed, because each open page has this future.
                        _ = Box::pin(timeout_at(deadline, wait_for_replicas(shared, page))).await;
                    }
                    if signal.reason != Reason::Unsure {
                        return signal;
                    }
                    page.signal(signal, &shared.recordings);
                }
                Ok(None) => return expiry(Trigger::Failure),
                Err(_) => return at_deadline,
            }
        }
    }
}

/// Adds to `events` an `unsure` if a watch of the same results, but with an `earlier` start, finds
/// a commit in its window.
pub(super) fn with_replica_doubt(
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

/// Completes once a refetch would see the present commits on every replica.
async fn wait_for_replicas(shared: &Shared, page: &Page) {
    let replicas = &shared.recordings.replicas;
    let seq = shared.matcher(|matcher| matcher.start_position().seq);
    page.is_ready.send_replace(true);
    if timeout(REPLICA_WAIT, replicas.wait_for(seq)).await.is_err() {
        // The refetch may reach a faster replica.
        page.signal(
            Signal::new(Reason::Unsure, Trigger::Replica),
            &shared.recordings,
        );
        replicas.wait_for(seq).await;
    }
}

/// When a page that has used a cached value refetches. Most such values are settings that every
/// request reads, so their expiry counts only if a write may have outdated them.
pub(super) fn cache_wait(request: &RecordingRequest, idle_repeats: u8) -> Option<Duration> {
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

pub(super) const fn expiry(trigger: Trigger) -> Signal {
    Signal::new(Reason::Expired, trigger)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_value_is_renewed_promptly_only_after_a_write() {
        for (member, idle_repeats, seconds) in [
            (r#""refetch": false"#, 0, 300),
            (r#""tables": ["posts"]"#, 0, 8),
            (r#""refetch": true"#, 0, 8),
            (r#""refetch": true"#, 1, 600),
            (r#""refetch": true"#, 2, 1200),
        ] {
            let json = format!(r#"{{"statements": [], "cache_expires_s": 8, {member}}}"#);
            let request = RecordingRequest::parse(json.as_bytes()).unwrap();
            assert_eq!(
                cache_wait(&request, idle_repeats),
                Some(Duration::from_secs(seconds))
            );
        }
    }
}
