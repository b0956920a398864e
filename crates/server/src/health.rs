//! `tidings health`: a readiness check for containers, which have no HTTP client.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use clap::Args;
use client::Trust;
use client::http::HttpUrl;
use hyper::{Request, StatusCode};
use tokio::time::timeout;

use crate::config::{FileFlags, Flag, Settings};
use crate::engine;

/// The admin listener has its own thread, so it responds quickly even under load.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The statistics of the queries include their SQL.
const REPORT_LEN_MAX: usize = 16 << 20;

/// Arguments of `tidings health`.
#[derive(Args, Debug)]
pub(crate) struct HealthArgs {
    #[command(flatten)]
    files: FileFlags,
    /// Address of the admin listener [default: `serve.admin`].
    #[arg(long, value_name = "ADDR")]
    admin: Option<String>,
}

/// Prints the server's readiness report, and fails unless it is ready.
pub(crate) fn run(args: &HealthArgs) -> anyhow::Result<()> {
    let flags = [Flag::new("--admin", "serve.admin", args.admin.as_deref())];
    let settings = Settings::load(&args.files, &flags, std::env::vars_os())?;
    let admin = settings.admin;
    let (status, report) = fetch(admin, "readyz")
        .context("cannot reach the admin listener (`serve.admin` or --admin)")?;
    // The exit code is the result, even if nobody reads the report.
    let _ = io::stdout().write_all(&report);
    anyhow::ensure!(
        status.is_success(),
        "not ready: http://{admin}/readyz returned {status}"
    );
    Ok(())
}

/// Gets a report from the admin listener.
pub(crate) fn fetch(admin: SocketAddr, path: &str) -> anyhow::Result<(StatusCode, Bytes)> {
    let url: HttpUrl = format!("http://{admin}/{path}").parse()?;
    let request = async {
        let response = url
            .send(Request::default(), Trust::Anyone, |_, _| {})
            .await?;
        anyhow::Ok((response.status(), url.body(response, REPORT_LEN_MAX).await?))
    };
    engine::block_on(async { timeout(TIMEOUT, request).await? })
}
