//! The payload of a Postgres notification: an event if it is valid, otherwise a gap.

use std::time::Duration;

use holds::{Channel, Hub, Item, PublishError};
use prometheus_client::metrics::counter::Counter;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

#[derive(Deserialize)]
struct Payload {
    channel: String,
    event: Option<String>,
    data: Box<RawValue>,
}

/// Publishes `payloads` in order. An invalid one is a gap on its channel, or on all channels if it
/// names none. Blocks on the disk.
pub(super) fn publish(
    hub: &Hub,
    payloads: &[String],
    malformed: &Counter,
    now: Duration,
) -> Result<(), PublishError> {
    let mut items = Vec::new();
    for payload in payloads {
        let Err(error) = parse(payload).map(|item| items.push(item)) else {
            continue;
        };
        let total = malformed.inc() + 1;
        // A broken trigger must not flood the log.
        if total.is_power_of_two() {
            tracing::warn!(
                total,
                "invalid Postgres notification, reported to subscribers as a gap: {error}; send a \
                 JSON object with `channel`, `data` and optionally `event`"
            );
        }
        hub.publish(std::mem::take(&mut items), now)?;
        match channel_of(payload) {
            Some(channel) => hub.lose(&[channel], now)?,
            None => hub.lose_all(now)?,
        }
    }
    hub.publish(items, now).map(drop)
}

fn parse(json: &str) -> anyhow::Result<Item> {
    let payload: Payload = serde_json::from_str(json)?;
    let name = payload.event.as_deref().filter(|name| !name.is_empty());
    Ok(Item::json_event(
        Channel::new(&payload.channel)?,
        name,
        &payload.data,
    )?)
}

fn channel_of(json: &str) -> Option<Channel> {
    let payload: Value = serde_json::from_str(json).ok()?;
    Channel::new(payload["channel"].as_str()?).ok()
}
