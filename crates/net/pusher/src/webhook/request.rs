//! The requests that Pusher's server libraries verify.

use std::time::Duration;

use bytes::Bytes;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use webhooks::{RequestFormat, SignedRequest};

use crate::frames::server::encode;
use crate::limits::WEBHOOK_REJECTION_TIME;
use crate::signature::Secret;

pub(crate) struct PusherRequests {
    pub(crate) key: String,
    pub(crate) secret: Secret,
}

/// What the sender has stored.
#[derive(Deserialize)]
struct Message<'a> {
    #[serde(borrow)]
    data: Vec<Item<'a>>,
}

#[derive(Deserialize)]
struct Item<'a> {
    op: Option<&'a str>,
    /// A gap has none.
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

#[derive(Serialize)]
struct Body<'a> {
    /// That of the attempt, because Python's library rejects a request that is 300 s old.
    time_ms: i64,
    events: Vec<&'a RawValue>,
    /// Our addition. As an event, it would break a handler that expects a `channel` in each.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    gap: bool,
}

impl RequestFormat for PusherRequests {
    fn sign(&self, _: &str, body: &Bytes, now: Timestamp) -> Option<SignedRequest> {
        let message: Message<'_> = serde_json::from_slice(body).ok()?;
        let events = Vec::from_iter(message.data.iter().filter_map(|item| item.data));
        let gap = message.data.iter().any(|item| item.op == Some("gap"));
        if events.is_empty() && !gap {
            return None;
        }
        let time_ms = now.as_millisecond();
        let body = encode(&Body {
            time_ms,
            events,
            gap,
        });
        Some(SignedRequest {
            headers: [
                ("x-pusher-key", self.key.clone()),
                ("x-pusher-signature", self.secret.sign(&body)),
            ],
            body: body.into(),
        })
    }

    /// With an encryption key, the libraries for PHP and Go fail on every such event.
    fn rejection_time(&self, item: &str) -> Option<Duration> {
        #[derive(Deserialize)]
        struct Event {
            channel: String,
        }
        let data = serde_json::from_str::<Item<'_>>(item).ok()?.data?;
        let event: Event = serde_json::from_str(data.get()).ok()?;
        Some(match event.channel.starts_with("private-encrypted-") {
            true => Duration::ZERO,
            false => WEBHOOK_REJECTION_TIME,
        })
    }

    /// PHP's library reads exactly `X-Pusher-Key`.
    fn needs_title_case(&self) -> bool {
        true
    }
}
