//! Encodes what the server sends. Except in `pusher:error`, its `data` is JSON inside a string.

use std::collections::BTreeMap;
use std::time::Duration;

use channels::{Payload, Roster, User};
use serde::Serialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};
use wire::websocket::CloseCode;

use crate::rejection::{Cause, Rejection};

/// The codes of errors and of closed connections. A client's reaction depends on the hundreds: it
/// gives up after 40xx, waits a second after 41xx, and reconnects at once after 42xx.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorCode {
    UnknownApp = 4001,
    InvalidVersion = 4006,
    UnsupportedVersion = 4007,
    Unauthorized = 4009,
    TryLater = 4100,
    Reconnect = 4200,
    NoPong = 4201,
    RateLimited = 4301,
}

impl From<ErrorCode> for CloseCode {
    fn from(code: ErrorCode) -> Self {
        Self::new(code as u16).expect("applications can use 4000 to 4999")
    }
}

/// An event of a backend or a client.
#[derive(Debug, Serialize)]
pub(crate) struct EventFrame<'a> {
    pub(crate) event: &'a str,
    pub(crate) channel: &'a str,
    pub(crate) data: &'a RawValue,
    /// The sender of a client event on a presence channel.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user_id: Option<&'a str>,
}

impl EventFrame<'_> {
    pub(crate) fn to_payload(&self) -> Payload {
        Payload::unchecked(&to_raw_value(self).expect("all keys are strings"))
    }
}

pub(crate) const PONG: &[u8] = br#"{"event":"pusher:pong","data":"{}"}"#;

pub(crate) fn connection_established(socket_id: &str, activity_timeout: Duration) -> Vec<u8> {
    let seconds = activity_timeout.as_secs().max(1);
    let data = json!({ "socket_id": socket_id, "activity_timeout": seconds });
    frame("pusher:connection_established", None, &data)
}

pub(crate) fn error(code: Option<ErrorCode>, message: &str) -> Vec<u8> {
    let data = json!({ "code": code.map(|code| code as u16), "message": message });
    encode(&json!({ "event": "pusher:error", "data": data }))
}

/// Unlike `pusher:error`, it reaches the listeners of the channel.
pub(crate) fn subscription_error(channel: &str, rejection: &Rejection) -> Vec<u8> {
    let kind = match rejection.cause {
        Cause::Key | Cause::Signature | Cause::Permission => "AuthError",
        Cause::Rate | Cause::Limit => "LimitReached",
        _ => "InvalidRequest",
    };
    let status = rejection.code().status().as_u16();
    let data = json!({ "type": kind, "error": rejection.message, "status": status });
    frame("pusher:subscription_error", Some(channel), &data)
}

/// `roster` is for a presence channel.
pub(crate) fn subscription_succeeded(channel: &str, roster: Option<&Roster>) -> Vec<u8> {
    #[derive(Serialize)]
    struct Presence<'a> {
        ids: Vec<&'a str>,
        hash: BTreeMap<&'a str, &'a RawValue>,
        count: usize,
    }
    let presence = roster.map(|roster| {
        let users = roster.users.iter();
        let presence = Presence {
            ids: users.clone().map(|user| &*user.actor).collect(),
            hash: users.map(|user| (&*user.actor, user_info(user))).collect(),
            count: roster.users.len(),
        };
        ("presence", presence)
    });
    let data = BTreeMap::from_iter(presence);
    frame(
        "pusher_internal:subscription_succeeded",
        Some(channel),
        &data,
    )
}

/// Returns `None` unless `user` has just arrived or left.
pub(crate) fn member_change(channel: &str, user: &User) -> Option<Vec<u8>> {
    #[derive(Serialize)]
    struct Data<'a> {
        user_id: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        user_info: Option<&'a RawValue>,
    }
    let (event, user_info) = match user.connections {
        0 => ("pusher_internal:member_removed", None),
        _ if user.has_arrived => ("pusher_internal:member_added", Some(user_info(user))),
        _ => return None,
    };
    let user_id = &user.actor;
    Some(frame(event, Some(channel), &Data { user_id, user_info }))
}

pub(crate) fn cache_miss(channel: &str) -> Vec<u8> {
    frame("pusher:cache_miss", Some(channel), &json!({}))
}

pub(crate) fn signin_success(user_data: &str) -> Vec<u8> {
    let data = json!({ "user_data": user_data });
    frame("pusher:signin_success", None, &data)
}

fn user_info(user: &User) -> &RawValue {
    let json = user.meta.as_ref().map_or("null", Payload::as_str);
    serde_json::from_str(json).expect("a payload is JSON")
}

fn frame(event: &str, channel: Option<&str>, data: &impl Serialize) -> Vec<u8> {
    #[derive(Serialize)]
    struct Frame<'a> {
        event: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        channel: Option<&'a str>,
        data: String,
    }
    let data = serde_json::to_string(data).expect("all keys are strings");
    encode(&Frame {
        event,
        channel,
        data,
    })
}

pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all keys are strings")
}
