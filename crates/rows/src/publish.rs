//! Publishes the channel events of a committed mutation, or else has them reported as a gap.

use std::time::Duration;

use channels::{ChannelSource, Hub, NewEvent, Payload, Sender};
use tokio::time::{Instant, sleep};
use wire::ChannelScope;

use crate::quota::Quota;

/// How long events are retried. It is well within the lifetime of their idempotency key.
const PUBLISH_RETRY_TIME: Duration = Duration::from_secs(60);

/// For how long after a write its retry publishes the events again, in case the first server died
/// before it could. With [`PUBLISH_RETRY_TIME`], it is within the lifetime of their key.
const REPUBLISH_TIME: Duration = Duration::from_secs(180);

/// The mutations whose events are being retried.
const PUBLISH_RETRIES_MAX: usize = 1_024;

const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The request that a mutation's events belong to.
pub(crate) struct Attempt<'a> {
    /// The mutation's idempotency key.
    pub(crate) key: Option<&'a str>,
    /// If an earlier request made the write, how long ago.
    pub(crate) repeated_after: Option<Duration>,
}

/// Waits for the first attempt. It reports no error, which would only make the caller repeat the
/// write. Dropping the future after its first poll does not cancel it.
pub(crate) async fn publish(
    channels: &ChannelSource,
    events: Vec<(ChannelScope, &str, Payload)>,
    attempt: Attempt<'_>,
    quota: &Quota,
) {
    let (hub, now) = (channels.hub.clone(), channels.environment.now());
    let (mut prepared, mut reports_gaps) = (Vec::new(), false);
    for (scope, event, data) in events {
        // The topic and the event name were validated before the write.
        let Ok(topic) = hub.topic(&scope) else {
            continue;
        };
        reports_gaps |= topic.declaration().tells_gaps();
        prepared.extend(hub.prepare(topic, event, data, Sender::default(), now));
    }
    if (attempt.repeated_after).is_some_and(|it| !reports_gaps || it > REPUBLISH_TIME) {
        return;
    }
    // A key sends events through the log, which those delivered at most once must not wait for.
    let random = || getrandom::u64().ok().map(|it| it.to_string());
    let key = attempt.key.map(str::to_owned).or_else(random);
    let key = key
        .filter(|_| reports_gaps)
        .map(|it| format!("mutation {it}"));
    let quota = quota.clone();
    let first_attempt = tokio::spawn(async move {
        let Err(fault) = hub.publish_all(prepared.clone(), key.as_deref()).await else {
            return;
        };
        match key.zip(quota.acquire("publish retries".into(), PUBLISH_RETRIES_MAX)) {
            Some((key, permit)) => drop(tokio::spawn(async move {
                retry(&hub, &prepared, &key).await;
                drop(permit);
            })),
            None => give_up(&hub, &prepared, fault.code.as_str()),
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
