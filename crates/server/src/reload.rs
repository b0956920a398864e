//! `tidings reload`: has the server on this machine apply its configuration file.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use client::Trust;
use client::http::HttpUrl;
use commands::stderr::say;
use commands::terminal::printable;
use http_body_util::Full;
use hyper::Request;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::config::{ConfigError, FileFlags, Flag, Settings};
use crate::engine;

/// Planning and capturing a table can each wait for the database's locks.
pub(crate) const RELOAD_TIMEOUT: Duration = Duration::from_secs(120);

const REPORT_LEN_MAX: usize = 16 << 20;

/// Arguments of `tidings reload`.
#[derive(Args, Debug)]
pub(crate) struct ReloadArgs {
    #[command(flatten)]
    files: FileFlags,
    /// Address of the admin listener [default: `serve.admin`].
    #[arg(long, value_name = "ADDR")]
    admin: Option<String>,
}

/// The outcome of a reload, and the response to `PUT /reload`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReloadReport {
    /// `added`, `changed` or `removed`, by the full name of each declaration or key.
    pub(crate) changes: BTreeMap<String, String>,
    /// The keys whose new values do not take full effect before a restart.
    pub(crate) needs_restart: Vec<String>,
    /// How many other nodes of the cluster have different declarations.
    pub(crate) differing_nodes: usize,
    /// Why nothing was applied.
    pub(crate) problems: Vec<String>,
    /// What is questionable about the new declarations.
    #[serde(default)]
    pub(crate) declaration_warnings: Vec<String>,
}

impl ReloadReport {
    /// The instruction to restart, if the running server still differs from the file.
    pub(crate) fn restart_notice(&self) -> Option<String> {
        let keys = self.needs_restart.join(", ");
        (!keys.is_empty()).then(|| format!("restart the server to apply {keys}"))
    }

    /// Adds to each problem the changed keys of `[database]`, which may be meant to fix it, but
    /// were not used for planning.
    pub(crate) fn explain_unapplied_keys(&mut self) {
        let keys = self.needs_restart.iter().map(String::as_str);
        let keys = Vec::from_iter(keys.filter(|key| key.starts_with("database."))).join(", ");
        for problem in self.problems.iter_mut().filter(|_| !keys.is_empty()) {
            *problem += &format!(" (a reload does not apply {keys}; restart the server)");
        }
    }

    /// What else remains for the operator to do.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.declaration_warnings.clone();
        if let count @ 1.. = self.differing_nodes {
            warnings.push(format!(
                "other nodes with different declarations: {count}; reload each with this file"
            ));
        }
        warnings
    }
}

/// Prints what has changed. Fails unless the whole file is in effect.
pub(crate) fn run(args: &ReloadArgs) -> anyhow::Result<()> {
    let flags = [Flag::new("--admin", "serve.admin", args.admin.as_deref())];
    let settings = Settings::load(&args.files, &flags, std::env::vars_os())?;
    let url: HttpUrl = format!("http://{}/reload", settings.admin).parse()?;
    let report = engine::block_on(async {
        timeout(RELOAD_TIMEOUT, request(&url))
            .await
            .context("the reload is still running; check the server log")?
    })?;
    for warning in report.warnings() {
        say!("warning: {}", printable(&warning));
    }
    let problems = Vec::from_iter(report.problems.iter().map(|problem| printable(problem)));
    ensure!(problems.is_empty(), ConfigError::Problems(problems));
    if report.changes.is_empty() {
        say!("No declaration has changed.");
    }
    for (name, verb) in &report.changes {
        writeln!(io::stdout(), "{verb}\t{}", printable(name))?;
    }
    // A script must not take a replaced secret or a withdrawn rule of retention for applied.
    match report.restart_notice() {
        Some(notice) => bail!("{}", printable(&notice)),
        None => Ok(()),
    }
}

async fn request(url: &HttpUrl) -> anyhow::Result<ReloadReport> {
    let request = Request::put("/").body(Full::default())?;
    let response = url
        .send(request, Trust::Anyone, |_, _| {})
        .await
        .context("cannot reach the admin listener (`serve.admin` or --admin)")?;
    let status = response.status();
    let body = url.body(response, REPORT_LEN_MAX).await?;
    serde_json::from_slice(&body).ok().with_context(|| {
        format!("{url} returned {status}; check that the server is ready with `tidings health`")
    })
}
