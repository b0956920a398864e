//! `tidings hold`, of which `grant` signs a URL with the configured key.

use std::io::{self, Write};

use clap::{Args, Subcommand};
use commands::hold::{CreateArgs, EndArgs, PublishArgs, StatusArgs};
use commands::{Failure, Run};
use holds::Channel;
use jiff::Timestamp;

use crate::config::{FileFlags, Settings};
use crate::token::{Expiry, parse_expiry};

/// What to do with held streams.
#[derive(Debug, Subcommand)]
pub(crate) enum HoldCommand {
    /// Create a finite stream, and print its status. An existing one is left unchanged.
    Create(CreateArgs),
    /// Close the held streams of a channel.
    ///
    /// A finite stream is closed for good, which cancels its producer. With NAME=VALUE it stays
    /// open, and only the matching readers' connections are aborted.
    End(EndArgs),
    /// Print a URL that opens a stream on a channel, signed with `proxy.grant_key`.
    Grant(GrantArgs),
    /// Publish a message to the held streams of a channel.
    Publish(PublishArgs),
    /// Print a channel's latest event ID, its readers on that node, and a finite stream's state.
    Status(StatusArgs),
}

/// Arguments of `tidings hold grant`.
#[derive(Args, Debug)]
pub(crate) struct GrantArgs {
    /// Hold channel that the URL subscribes to.
    #[arg(value_name = "CHANNEL")]
    channel: String,
    /// When the URL and its streams expire: 90m, 12h, 30d, 4w, or a timestamp such as
    /// 2030-01-01T00:00:00Z.
    #[arg(long, value_name = "WHEN", value_parser = parse_expiry, default_value = "1h")]
    expires: Expiry,
    /// Bind the URL to this session cookie value. By default, anyone with the URL can use it.
    #[arg(long, value_name = "COOKIE")]
    session: Option<String>,
    #[command(flatten)]
    files: FileFlags,
}

pub(super) async fn run(command: &HoldCommand) -> Result<(), Failure> {
    match command {
        HoldCommand::Create(args) => args.run().await,
        HoldCommand::End(args) => args.run().await,
        HoldCommand::Grant(args) => args.run(),
        HoldCommand::Publish(args) => args.run().await,
        HoldCommand::Status(args) => args.run().await,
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
