//! `tidings webhooks`: acts on the webhooks of the server on this machine.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use client::Trust;
use client::http::{HttpUrl, escaped};
use commands::terminal::printable;
use http_body_util::Full;
use hyper::Request;
use tokio::time::timeout;

use crate::config::{FileFlags, Flag, Settings};

/// The admin listener has its own thread, so it responds quickly even under load.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The response is one sentence.
const RESPONSE_LEN_MAX: usize = 4096;

#[derive(Debug, Subcommand)]
pub(crate) enum WebhooksCommand {
    /// Give up the request that a receiver keeps rejecting, and send a gap in its place.
    Skip(SkipArgs),
}

#[derive(Args, Debug)]
pub(crate) struct SkipArgs {
    /// The webhook, or `pusher.NAME` for that of a Pusher application.
    name: String,
    #[command(flatten)]
    files: FileFlags,
    /// Address of the admin listener [default: `serve.admin`].
    #[arg(long, value_name = "ADDR")]
    admin: Option<String>,
}

pub(super) async fn run(command: &WebhooksCommand) -> anyhow::Result<()> {
    let WebhooksCommand::Skip(args) = command;
    let flags = [Flag::new("--admin", "serve.admin", args.admin.as_deref())];
    let admin = Settings::load(&args.files, &flags, std::env::vars_os())?.admin;
    let name = &args.name;
    let url: HttpUrl = format!("http://{admin}/webhooks/{}/skip", escaped(name)).parse()?;
    let exchange = async {
        let request = Request::put("/").body(Full::default())?;
        let response = url.send(request, Trust::Anyone, |_, _| {}).await?;
        let status = response.status();
        anyhow::Ok((status, url.body(response, RESPONSE_LEN_MAX).await?))
    };
    let (status, body) = async { timeout(TIMEOUT, exchange).await? }
        .await
        .context("cannot reach the admin listener (`serve.admin` or --admin)")?;
    let text = String::from_utf8_lossy(&body);
    let text = printable(text.trim());
    ensure!(
        status.is_success(),
        "cannot skip a request of {name}: {text}"
    );
    Ok(writeln!(io::stdout(), "{text}")?)
}
