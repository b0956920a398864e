//! Publishes the channel events of a committed mutation, or else has them reported as a gap.

use std::time::Duration;

use channels::{ChannelSource, Hub, NewEvent};
use rows::Quota;
use tokio::time::{Instant, sleep};

use crate::events::{Events, REPUBLISH_TIME, prepare};
use crate::outbox::Claim;

/// How long events are retried. It is well within the lifetime of their idempotency key.
const PUBLISH_RETRY_TIME: Duration = Duration::from_secs(60);

/// The mutations whose events are being retried.
const PUBLISH_RETRIES_MAX: usize = 1_024;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Waits for the first attempt. It reports no error, which would only make the caller repeat the
/// write. Dropping the future after its first poll does not cancel it.
///
/// There is a `claim` if one of the channels needs the log. `repeated_after` is the age of the
/// write, if an earlier request made it.
pub(crate) async fn publish(
    channels: &ChannelSource,
    events: Events<'_>,
    claim: Option<Claim>,
    repeated_after: Option<Duration>,
    quota: &Quota,
) {
    if repeated_after.is_some_and(|age| claim.is_none() || age > REPUBLISH_TIME) {
        if let Some(claim) = claim {
            claim.finish();
        }
        return;
    }
    let hub = channels.hub.clone();
    let mut prepared = prepare(channels, events);
    let quota = quota.clone();
    let first_attempt = tokio::spawn(async move {
        let key = claim.as_ref().map(|claim| &*claim.key);
        hub.sync_policies(&mut prepared).await;
        let published = hub.publish_all(prepared.clone(), key).await;
        match (published, claim) {
            (Ok(_), None) => {}
            (Ok(_), Some(claim)) => claim.finish(),
            (Err(fault), None) => give_up(&hub, &prepared, fault.code.as_str()),
            // Without a permit, the outbox retries later.
            (Err(_), Some(claim)) => {
                if let Some(permit) = quota.acquire("publish retries".into(), PUBLISH_RETRIES_MAX) {
                    tokio::spawn(async move {
                        retry(&hub, &prepared, &claim.key).await;
                        claim.finish();
                        drop(permit);
                    });
                }
            }
        }
    });
    let _ = first_attempt.await;
}

async fn retry(hub: &Hub, events: &[NewEvent], key: &str) {
    let deadline = Instant::now() + PUBLISH_RETRY_TIME;
    loop {
        sleep(RETRY_DELAY).await;
        match hub.publish_all(events.to_vec(), Some(key)).await {
            Ok(_) => return,
            Err(_) if Instant::now() < deadline => {}
            Err(fault) => return give_up(hub, events, fault.code.as_str()),
        }
    }
}

fn give_up(hub: &Hub, events: &[NewEvent], code: &str) {
    tracing::warn!(code, "cannot publish the events of a committed mutation");
    hub.report_lost(events);
}
