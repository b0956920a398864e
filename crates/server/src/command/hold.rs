//! `tidings hold`: publishes to held streams and ends them, over HTTP, and signs URLs that open
//! them.

use std::io::{self, Read, Write};

use clap::{Args, Subcommand};
use holds::Channel;
use hyper::Request;
use hyper::header::CONTENT_TYPE;
use jiff::Timestamp;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use super::connect::Connection;
use super::failure::Failure;
use super::output::Output;
use crate::config::{FileFlags, Settings};
use crate::token::{Expiry, parse_expiry};

/// More than the data of any publication; the server has the word.
const DATA_LEN_MAX: u64 = 4 << 20;

/// An answer holds an id and a count.
const ANSWER_LEN_MAX: usize = 4_096;

/// What to do with held streams.
#[derive(Debug, Subcommand)]
pub(crate) enum HoldCommand {
    /// Close the held streams of a channel.
    End(EndArgs),
    /// Print a URL that opens a stream on a channel, signed with `proxy.grant_key`.
    Grant(GrantArgs),
    /// Publish a message to the held streams of a channel.
    Publish(PublishArgs),
}

/// Arguments of `tidings hold publish`.
#[derive(Args, Debug)]
pub(crate) struct PublishArgs {
    /// Hold channel name.
    #[arg(value_name = "CHANNEL")]
    channel: String,
    /// Message data, or - for stdin [default: empty].
    #[arg(value_name = "DATA", allow_hyphen_values = true)]
    data: Option<String>,
    /// Event name.
    #[arg(long, value_name = "NAME")]
    event: Option<String>,
    /// Deduplication ID: a repeat within one minute is not published.
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings hold end`.
#[derive(Args, Debug)]
pub(crate) struct EndArgs {
    /// Hold channel name.
    #[arg(value_name = "CHANNEL")]
    channel: String,
    /// Close only streams with this session metadata, such as user=42.
    #[arg(value_name = "NAME=VALUE")]
    session: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings hold grant`.
#[derive(Args, Debug)]
pub(crate) struct GrantArgs {
    /// Hold channel that the URL subscribes to.
    #[arg(value_name = "CHANNEL")]
    channel: String,
    /// When the URL and its streams expire: 90m, 12h, 30d, 4w, or a timestamp such as
    /// 2027-01-01T00:00:00Z.
    #[arg(long, value_name = "WHEN", value_parser = parse_expiry, default_value = "1h")]
    expires: Expiry,
    /// Bind the URL to this session cookie value. By default, anyone with the URL can use it.
    #[arg(long, value_name = "COOKIE")]
    session: Option<String>,
    #[command(flatten)]
    files: FileFlags,
}

#[derive(Serialize)]
struct Event<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<&'a str>,
    data: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a str>,
}

/// What the server answers, and what is printed.
#[derive(Debug, Deserialize, Serialize)]
struct Published {
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    receivers: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    repeated: bool,
}

pub(super) async fn run(command: &HoldCommand) -> Result<(), Failure> {
    match command {
        HoldCommand::End(args) => args.run().await,
        HoldCommand::Grant(args) => args.run(),
        HoldCommand::Publish(args) => args.run().await,
    }
}

impl PublishArgs {
    async fn run(&self) -> Result<(), Failure> {
        let data = match self.data.as_deref() {
            Some("-") => {
                let mut text = String::new();
                let stdin = io::stdin().lock();
                stdin.take(DATA_LEN_MAX).read_to_string(&mut text)?;
                text
            }
            data => data.unwrap_or_default().to_owned(),
        };
        let event = Event {
            event: self.event.as_deref(),
            data: &data,
            id: self.id.as_deref(),
        };
        let request = Request::post("/").header(CONTENT_TYPE, "application/json");
        let path = path(&self.channel);
        ask(
            &self.connection,
            &path,
            request,
            serde_json::to_vec(&event)?,
        )
        .await
    }
}

impl EndArgs {
    async fn run(&self) -> Result<(), Failure> {
        let mut path = path(&self.channel);
        for (place, pair) in self.session.iter().enumerate() {
            let Some((name, value)) = pair.split_once('=') else {
                return Err(Failure::usage(format!("{pair}: expected NAME=VALUE")));
            };
            path.push(if place == 0 { '?' } else { '&' });
            path += &format!("{}={}", encoded(name), encoded(value));
        }
        ask(&self.connection, &path, Request::delete("/"), Vec::new()).await
    }
}

impl GrantArgs {
    fn run(&self) -> Result<(), Failure> {
        let settings = Settings::of_files(&self.files).map_err(Failure::usage)?;
        let urls = settings.front.signed_urls().map_err(Failure::usage)?;
        let urls = urls.ok_or_else(|| {
            Failure::usage("no signing key is configured")
                .fix("set proxy.grant_path and proxy.grant_key to the server's values")
        })?;
        let channel = Channel::new(&self.channel).map_err(Failure::usage)?;
        let expires = self.expires.instant(Timestamp::now());
        let expires = expires.map_err(Failure::usage)?;
        let grant = urls.keys.sign(&channel, expires, self.session.as_deref());
        writeln!(io::stdout(), "{}", urls.url(&grant))?;
        Ok(())
    }
}

async fn ask(
    connection: &Connection,
    path: &str,
    request: hyper::http::request::Builder,
    body: Vec<u8>,
) -> Result<(), Failure> {
    let server = connection.web().await?;
    let body = server.call(path, request, body, ANSWER_LEN_MAX).await?;
    let published: Published = serde_json::from_slice(&body)?;
    let mut output = Output::new(connection.json);
    let id = published
        .id
        .clone()
        .unwrap_or_else(|| "repeated".to_owned());
    let receivers = published.receivers.unwrap_or_default().to_string();
    output.line(&published, &[&id, &receivers])
}

fn path(channel: &str) -> String {
    format!("/v1/holds/{}", encoded(channel))
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}
