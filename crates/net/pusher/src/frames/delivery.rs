//! How the delivery loop encodes a subscription. Its items are complete WebSocket messages.

use bytes::Bytes;
use channels::{Codec, Content, Event, Roster, Topic};
use fanout::{Format, Gap};
use prometheus_client::metrics::counter::Counter;
use source::{Batch, Scopes, Snapshot};
use wire::{Cursor, websocket};

use super::server::{self, ErrorCode};
use crate::topics;

pub(crate) static CODEC: Codec = Codec {
    event: encode_event,
    roster: encode_roster,
};

fn encode_event(event: &Event) -> Bytes {
    let delta = match event.content() {
        Content::Message(published) => return message(published.data.as_str().as_bytes()),
        Content::Presence(delta) => delta,
    };
    let (_, channel) = topics::split(event.topic());
    let mut messages = Vec::new();
    for user in &delta.users {
        if let Some(frame) = server::member_change(channel, user) {
            websocket::text(&frame, &mut messages);
        }
    }
    messages.into()
}

fn encode_roster(topic: &Topic, roster: &Roster) -> Bytes {
    let (_, channel) = topics::split(topic);
    message(&server::subscription_succeeded(channel, Some(roster)))
}

fn message(frame: &[u8]) -> Bytes {
    const HEADER_BYTES_MAX: usize = 10;
    let mut message = Vec::with_capacity(HEADER_BYTES_MAX + frame.len());
    websocket::text(frame, &mut message);
    message.into()
}

/// Makes `frame` precede the events of a subscription.
pub(crate) fn snapshot(frame: &[u8]) -> Snapshot {
    Snapshot {
        kind: "pusher",
        data: message(frame),
        scope: 0,
    }
}

/// The format of one application's sockets. Applications share no topic, and so no cohort.
#[derive(Debug)]
pub(crate) struct Delivery {
    /// Counts the sockets that a gap closes.
    pub(crate) lost: Counter,
}

impl Format for Delivery {
    fn name(&self) -> &'static str {
        "pusher"
    }

    fn batch(&self, _: &Scopes, batch: &Batch, _: &Cursor, out: &mut Vec<u8>) {
        for item in batch.iter() {
            out.extend_from_slice(&item.data);
        }
    }

    /// The session sends pings instead.
    fn beat(&self, _: &Scopes, _: &Cursor, _: &mut Vec<u8>) {}

    fn gap(&self, _: &Scopes, _: &Gap<'_>, out: &mut Vec<u8>) {
        self.lost.inc();
        let reason = "events were lost; reconnect, and fetch the current state";
        websocket::close(ErrorCode::TryLater.into(), reason, out);
    }

    fn closes_after_gap(&self) -> bool {
        true
    }

    fn snapshot(&self, _: &str, snapshot: &Snapshot, out: &mut Vec<u8>) {
        out.extend_from_slice(&snapshot.data);
    }
}
