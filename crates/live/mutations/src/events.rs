//! The channel events of one mutation.

use std::time::Duration;

use channels::{ChannelSource, NewEvent, Payload, Sender};
use wire::ChannelScope;

/// For how long after a write its retry publishes the events again, in case the first server died
/// before it could. With the time of its retries, it is within the lifetime of their key.
pub(crate) const REPUBLISH_TIME: Duration = Duration::from_secs(180);

/// The topic, name and data of each event of a mutation.
pub(crate) type Events<'a> = Vec<(ChannelScope, &'a str, Payload)>;

pub(crate) fn needs_log(channels: &ChannelSource, events: &Events<'_>) -> bool {
    let mut topics = events
        .iter()
        .filter_map(|(scope, ..)| channels.hub.topic(scope).ok());
    topics.any(|topic| topic.declaration().needs_log())
}

/// Omits the events that their channel no longer declares.
pub(crate) fn prepare(channels: &ChannelSource, events: Events<'_>) -> Vec<NewEvent> {
    let now = channels.environment.now();
    let prepare = |(scope, name, data)| {
        let topic = channels.hub.topic(&scope).ok()?;
        channels
            .hub
            .prepare(topic, name, data, Sender::default(), now)
            .ok()
    };
    events.into_iter().filter_map(prepare).collect()
}
