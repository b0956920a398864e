//! The events of a mutation that a backend has run in its own transaction.
//!
//! The backend writes them to the [outbox](crate::outbox), and reports its commit. Nothing has
//! published them before that, so they are published however long Tidings was away.

use channels::{ChannelSource, NewEvent, Payload, Sender};
use serde::Deserialize;
use serde_json::value::RawValue;
use source::{Code, Fault};
use wire::ChannelScope;

pub(crate) const FORMAT: u32 = 2;

/// The stored form of the events.
#[derive(Debug, Deserialize)]
pub(crate) struct BackendEntry {
    pub(crate) format: u32,
    /// Also the idempotency key under which the events are published.
    pub(crate) id: String,
    events: Vec<Event>,
}

#[derive(Debug, Deserialize)]
struct Event {
    /// A channel's name with its parameters, as in `org?id=7`.
    channel: String,
    event: String,
    data: Box<RawValue>,
}

impl BackendEntry {
    /// Publishes the valid events, and returns why the others are not.
    pub(crate) async fn publish(&self, channels: &ChannelSource) -> Result<Vec<String>, Fault> {
        let (mut events, mut warnings) = (Vec::new(), Vec::new());
        for event in &self.events {
            match event.prepare(channels) {
                Ok(prepared) => events.push(prepared),
                Err(fault) => {
                    let cause = fault.detail.as_deref().unwrap_or(fault.code.as_str());
                    let (channel, name) = (&event.channel, &event.event);
                    warnings.push(format!("cannot publish {name:?} on {channel:?}: {cause}"));
                }
            }
        }
        if !events.is_empty() {
            channels.hub.sync_policies(&mut events).await;
            channels.hub.publish_all(events, Some(&self.id)).await?;
        }
        for warning in &warnings {
            tracing::warn!(warning, "a backend has committed an invalid event");
        }
        Ok(warnings)
    }
}

impl Event {
    /// If only its data is invalid, the topic's subscribers get a gap in its place.
    fn prepare(&self, channels: &ChannelSource) -> Result<NewEvent, Fault> {
        let (hub, now) = (&channels.hub, channels.environment.now());
        let scope: Option<ChannelScope> = self.channel.parse().ok();
        let declared = scope.filter(|scope| hub.declares(scope.name(), &self.event));
        let undeclared = || Fault::detailed(Code::NotFound, "declare both under [channels.NAME]");
        let topic = hub.topic(&declared.ok_or_else(undeclared)?)?;
        let with = |data| hub.prepare(topic.clone(), &self.event, data, Sender::default(), now);
        match Payload::parse(self.data.get().as_bytes()) {
            Ok(data) => Ok(with(data)?),
            Err(error) => {
                let empty = Payload::parse(b"null").map_err(|_| Code::Internal)?;
                hub.report_lost(&[with(empty)?]);
                Err(Fault::detailed(Code::TooLarge, error.to_string()))
            }
        }
    }
}
