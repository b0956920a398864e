//! `tidings emit`: publishes an event on a channel, over HTTP.

use clap::Args;
use client::http::ChannelEvent;
use serde_json::json;
use serde_json::value::RawValue;
use wire::{ChannelScope, Scope};

use super::connect::Connection;
use super::failure::Failure;
use super::output::Output;
use super::source::read_data;

/// More than the data of any event; the server has the word.
const DATA_LEN_MAX: usize = 1 << 20;

/// Arguments of `tidings emit`.
#[derive(Args, Debug)]
pub struct EmitArgs {
    /// Channel, such as channel:room?id=42.
    #[arg(value_name = "CHANNEL", value_parser = parse_channel)]
    channel: ChannelScope,
    /// Event name, as declared by the channel.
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

pub(super) async fn run(args: &EmitArgs) -> Result<(), Failure> {
    let server = args.connection.web().await?;
    let event = ChannelEvent::new(&args.channel.to_string(), &args.event, &args.data()?)?;
    let key = args.idempotency_key.as_deref();
    let cursor = server.publish_event(&event, key).await?;
    let mut output = Output::new(args.connection.json);
    match cursor {
        Some(cursor) => output.line(&json!({ "cursor": cursor }), &[&cursor.to_string()]),
        // Without a history there is no position to print.
        None if output.is_json() => output.line(&json!({}), &[]),
        None => Ok(()),
    }
}

impl EmitArgs {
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

fn parse_channel(text: &str) -> Result<ChannelScope, String> {
    match text.parse() {
        Ok(Scope::Channel(channel)) => Ok(channel),
        Ok(_) => Err("expected a channel such as channel:room?id=42".to_owned()),
        Err(error) => Err(format!(
            "{error}; expected a channel such as channel:room?id=42"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_channels_take_events() {
        assert_eq!(parse_channel("channel:room?id=42").unwrap().name(), "room");
        for text in ["/notes/", "doc:/notes/", "room", "channel:", "channel:a b"] {
            assert!(parse_channel(text).is_err(), "{text}");
        }
    }
}
