//! The payload of a Postgres notification: an event if it is valid, otherwise a gap.

use anyhow::ensure;
use holds::{Channel, Command, Event, Item};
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

/// The commands that publish `payloads` in order. An invalid one is a gap on its channel, or on all
/// channels if it names none.
pub(super) fn commands(
    payloads: &[String],
    malformed: &Counter,
    is_finite: impl Fn(&Channel) -> bool,
) -> Vec<Command> {
    let (mut commands, mut items) = (Vec::new(), Vec::new());
    for payload in payloads {
        let Err(error) = parse(payload, &is_finite).map(|item| items.push(item)) else {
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
        commands.push(Command::Publish(std::mem::take(&mut items)));
        commands.push(channel_of(payload).map_or(Command::GapAll, Command::Gap));
    }
    commands.push(Command::Publish(items));
    commands.retain(|it| !matches!(it, Command::Publish(items) if items.is_empty()));
    commands
}

fn parse(json: &str, is_finite: impl Fn(&Channel) -> bool) -> anyhow::Result<Item> {
    let payload: Payload = serde_json::from_str(json)?;
    let name = payload.event.as_deref().filter(|name| !name.is_empty());
    let channel = Channel::new(&payload.channel)?;
    ensure!(
        !is_finite(&channel),
        "`{channel}` is a finite stream, which NOTIFY cannot publish to"
    );
    Ok(Item::with_event(
        channel,
        Event::from_json(name, &payload.data)?,
    ))
}

fn channel_of(json: &str) -> Option<Channel> {
    let payload: Value = serde_json::from_str(json).ok()?;
    Channel::new(payload["channel"].as_str()?).ok()
}
