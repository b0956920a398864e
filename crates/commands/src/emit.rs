//! `tidings emit`: publishes an event on a declared channel or a Pusher channel, over HTTP.

use clap::Args;
use client::http::{ChannelEvent, HttpClient, escaped};
use hyper::Request;
use hyper::header::CONTENT_TYPE;
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;
use wire::{ChannelScope, Scope};

use super::connect::Connection;
use super::failure::Failure;
use super::output::Output;
use super::source::read_data;

/// More than the data of any event; the server has the word.
const DATA_LEN_MAX: usize = 1 << 20;

/// The response to a Pusher event is `{}`.
const RESPONSE_LEN_MAX: usize = 1 << 10;

const EXPECTED: &str = "expected a channel such as channel:room?id=42 or pusher:shop/orders";

/// Arguments of `tidings emit`.
#[derive(Args, Debug)]
pub struct EmitArgs {
    /// A declared channel (channel:room?id=42), or a channel of a Pusher application
    /// (pusher:shop/private-orders.1).
    #[arg(value_name = "CHANNEL", value_parser = parse_channel)]
    channel: Channel,
    /// Event name. A declared channel accepts only those in its `events`.
    #[arg(value_name = "EVENT")]
    event: String,
    /// Event data as JSON, or - for stdin [default: null].
    #[arg(value_name = "JSON", allow_hyphen_values = true)]
    data: Option<String>,
    /// Repeating the command with the same key within five minutes does not publish again.
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Channel {
    Declared(ChannelScope),
    /// The server validates both names.
    Pusher {
        app: String,
        name: String,
    },
}

pub(super) async fn run(args: &EmitArgs) -> Result<(), Failure> {
    let server = args.connection.web().await?;
    let cursor = match &args.channel {
        Channel::Declared(scope) => {
            let event = ChannelEvent::new(&scope.to_string(), &args.event, &args.data()?)?;
            let key = args.idempotency_key.as_deref();
            server.publish_event(&event, key).await?
        }
        Channel::Pusher { app, name } => {
            args.publish_to_pusher(&server, app, name).await?;
            None
        }
    };
    let mut output = Output::new(args.connection.json);
    match cursor {
        Some(cursor) => output.line(&json!({ "cursor": cursor }), &[&cursor.to_string()]),
        // Without a history there is no position to print.
        None if output.is_json() => output.line(&json!({}), &[]),
        None => Ok(()),
    }
}

impl EmitArgs {
    async fn publish_to_pusher(
        &self,
        server: &HttpClient,
        app: &str,
        channel: &str,
    ) -> Result<(), Failure> {
        #[derive(Serialize)]
        struct Body<'a> {
            event: &'a str,
            data: Box<RawValue>,
        }
        let body = serde_json::to_vec(&Body {
            event: &self.event,
            data: self.data()?,
        })?;
        let path = format!("/v1/pusher/{}/{}", escaped(app), escaped(channel));
        let mut request = Request::post("/").header(CONTENT_TYPE, "application/json");
        if let Some(key) = &self.idempotency_key {
            request = request.header("idempotency-key", key);
        }
        server.call(&path, request, body, RESPONSE_LEN_MAX).await?;
        Ok(())
    }

    fn data(&self) -> Result<Box<RawValue>, Failure> {
        let text = match self.data.as_deref() {
            None => "null".to_owned(),
            Some("-") => read_data(DATA_LEN_MAX)?,
            Some(text) => text.to_owned(),
        };
        serde_json::from_str(text.trim()).map_err(|error| {
            Failure::usage(format!("the data is not JSON: {error}"))
                .fix(r#"a JSON string needs double quotes: '"hello"'"#)
        })
    }
}

fn parse_channel(text: &str) -> Result<Channel, String> {
    if let Some(rest) = text.strip_prefix("pusher:") {
        return match rest.split_once('/') {
            Some((app, name)) if !app.is_empty() && !name.is_empty() => Ok(Channel::Pusher {
                app: app.to_owned(),
                name: name.to_owned(),
            }),
            _ => Err(EXPECTED.to_owned()),
        };
    }
    match text.parse() {
        Ok(Scope::Channel(channel)) => Ok(Channel::Declared(channel)),
        Ok(_) => Err(EXPECTED.to_owned()),
        Err(error) => Err(format!("{error}; {EXPECTED}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_channels_take_events() {
        let room = Channel::Declared("room?id=42".parse().unwrap());
        assert_eq!(parse_channel("channel:room?id=42"), Ok(room));
        for text in ["pusher:", "pusher:shop", "pusher:shop/", "pusher:/orders"] {
            assert_eq!(parse_channel(text), Err(EXPECTED.to_owned()), "{text}");
        }
        for text in ["/notes/", "doc:/notes/", "room", "channel:", "channel:a b"] {
            assert!(parse_channel(text).is_err(), "{text}");
        }
    }
}
