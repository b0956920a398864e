//! Channels over HTTP. A page is subject to the channel's policies, as on a WebSocket. A backend
//! needs only a [`Grant`].

pub(crate) mod manage;
pub(crate) mod publish;
pub(crate) mod read;

use channels::{ChannelSource, Grant, Refusal};
use serde::de::DeserializeOwned;
use source::{Code, Fault};
use tidings_http::route::Parameter;
use wire::ChannelScope;

use crate::app::Call;

const NAME: Parameter = Parameter::path("name", "The channel name.");

fn source(call: &Call) -> Result<ChannelSource, Fault> {
    Ok(call.app.channels.clone().ok_or(Refusal::NotPermitted)?)
}

/// The scope in the request's path and query, declared or not. An invalid one is `denied` like
/// any other, except to a backend.
fn scope(call: &Call, denied: &str) -> Result<ChannelScope, Fault> {
    ChannelScope::new(call.param("name"), call.query.pairs()).map_err(|error| {
        let detail = match grant(call, call.param("name")) {
            Grant::None => denied.to_owned(),
            _ => error.to_string(),
        };
        Fault::detailed(Code::NotPermitted, detail)
    })
}

/// Parses a scope in a body, with or without `channel:`.
fn parse_scope(text: &str) -> Result<ChannelScope, Fault> {
    let scope = text.strip_prefix("channel:").unwrap_or(text).parse();
    scope.map_err(|error| Fault::detailed(Code::BadBody, format!("`channel`: {error}")))
}

pub(crate) fn parse_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, Fault> {
    serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body))
        .map_err(|error| Fault::detailed(Code::BadBody, error.to_string()))
}

fn grant(call: &Call, channel: &str) -> Grant {
    Grant::of(&call.principal, channel, &call.context.access())
}

/// Fails unless the caller has the `needed` grant for `channel`.
fn require(call: &Call, channel: &str, needed: Grant) -> Result<(), Fault> {
    match grant(call, channel) >= needed {
        true => Ok(()),
        false => Err(missing_grant(channel, needed)),
    }
}

/// Fails unless the caller has the `needed` grant for some channel.
fn require_any(call: &Call, channels: &ChannelSource, needed: Grant) -> Result<(), Fault> {
    let declarations = channels.hub.declarations();
    match declarations
        .iter()
        .any(|it| grant(call, it.name()) >= needed)
    {
        true => Ok(()),
        false => Err(missing_grant("NAME", needed)),
    }
}

fn missing_grant(channel: &str, needed: Grant) -> Fault {
    let flag = if needed == Grant::Publish {
        "publish"
    } else {
        "read"
    };
    let detail =
        format!("this needs a token from `tidings token add --{flag} /.channels/{channel}`");
    Fault::detailed(Code::NotPermitted, detail)
}
