//! `tidings hold create`, `end`, `publish` and `status`.

use std::time::Duration;

use clap::Args;
use client::http::holds::{HoldChannel, HoldEvent, HoldStatus, Published, StreamOptions};

use super::connect::Connection;
use super::failure::Failure;
use super::output::Output;
use super::source::read_data;
use crate::value::parse_duration;

/// More than the data of any publication; the server checks the real limit.
const DATA_LEN_MAX: usize = 4 << 20;

/// Arguments of `tidings hold create`.
#[derive(Args, Debug)]
pub struct CreateArgs {
    /// Hold channel name.
    #[arg(value_name = "CHANNEL")]
    channel: String,
    /// Fail the stream when nothing is published for this long [default: 60s].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    idle: Option<Duration>,
    /// Keep the stream readable for this long after its end [default: 1h].
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    keep: Option<Duration>,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings hold status`.
#[derive(Args, Debug)]
pub struct StatusArgs {
    /// Hold channel name.
    #[arg(value_name = "CHANNEL")]
    channel: String,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings hold publish`.
#[derive(Args, Debug)]
pub struct PublishArgs {
    /// Hold channel name.
    #[arg(value_name = "CHANNEL")]
    channel: String,
    /// Message data, or - for stdin [default: empty].
    #[arg(value_name = "DATA", allow_hyphen_values = true)]
    data: Option<String>,
    /// Event name.
    #[arg(long, value_name = "NAME")]
    event: Option<String>,
    /// Deduplication ID: a repeat within one minute, or while a finite stream is open, is not
    /// published.
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// Then close the finite stream. Without DATA or --event, no message is published.
    #[arg(long, conflicts_with = "fail")]
    close: bool,
    /// Like --close, but fail the stream, which aborts its readers' connections.
    #[arg(long)]
    fail: bool,
    #[command(flatten)]
    connection: Connection,
}

/// Arguments of `tidings hold end`.
#[derive(Args, Debug)]
pub struct EndArgs {
    /// Hold channel name.
    #[arg(value_name = "CHANNEL")]
    channel: String,
    /// Close only streams with this session metadata, such as user=42.
    #[arg(value_name = "NAME=VALUE")]
    session: Vec<String>,
    #[command(flatten)]
    connection: Connection,
}

impl CreateArgs {
    pub(crate) async fn execute(&self) -> Result<(), Failure> {
        let options = StreamOptions::default().idle(self.idle).keep(self.keep);
        let channel = connect(&self.connection, &self.channel).await?;
        print_status(&self.connection, &channel.create(&options).await?)
    }
}

impl StatusArgs {
    pub(crate) async fn execute(&self) -> Result<(), Failure> {
        let channel = connect(&self.connection, &self.channel).await?;
        print_status(&self.connection, &channel.status().await?)
    }
}

impl PublishArgs {
    pub(crate) async fn execute(&self) -> Result<(), Failure> {
        let event = self.hold_event()?;
        let channel = connect(&self.connection, &self.channel).await?;
        print_published(&self.connection, &channel.publish(&event, None).await?)
    }

    fn hold_event(&self) -> Result<HoldEvent, Failure> {
        let mut event = match self.data.as_deref() {
            Some("-") => HoldEvent::new(read_data(DATA_LEN_MAX)?),
            None if (self.close || self.fail) && self.event.is_none() => HoldEvent::default(),
            data => HoldEvent::new(data.unwrap_or_default()),
        };
        if let Some(name) = &self.event {
            event = event.name(name);
        }
        if let Some(id) = &self.id {
            event = event.id(id);
        }
        Ok(match (self.close, self.fail) {
            (true, _) => event.close(),
            (_, true) => event.fail(),
            _ => event,
        })
    }
}

impl EndArgs {
    pub(crate) async fn execute(&self) -> Result<(), Failure> {
        let labels = self.session.iter().map(|pair| {
            pair.split_once('=')
                .ok_or_else(|| Failure::usage(format!("{pair}: expected NAME=VALUE")))
        });
        let labels = labels.collect::<Result<Vec<_>, _>>()?;
        let channel = connect(&self.connection, &self.channel).await?;
        print_published(&self.connection, &channel.end(&labels, None).await?)
    }
}

async fn connect(connection: &Connection, channel: &str) -> Result<HoldChannel, Failure> {
    Ok(connection.web().await?.hold(channel))
}

fn print_status(connection: &Connection, status: &HoldStatus) -> Result<(), Failure> {
    let receivers = status.receivers.to_string();
    let mut fields = vec![status.id.as_str(), &receivers];
    fields.extend(status.state.map(|state| state.as_str()));
    Output::new(connection.json).line(status, &fields)
}

fn print_published(connection: &Connection, published: &Published) -> Result<(), Failure> {
    let id = published.id.as_deref().unwrap_or("repeated");
    let receivers = published.receivers.unwrap_or_default().to_string();
    Output::new(connection.json).line(published, &[id, &receivers])
}
