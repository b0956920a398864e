//! Which server a command speaks to, as whom, and how it is believed.

use std::fmt::Display;
use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use client::http::{HttpClient, HttpUrl};
use client::{Client, KnownServers, MarkUrl, Pool, ServerAddress, Trust};
use wire::ContentHash;

use super::failure::Failure;
use crate::stderr::say;

/// Where a server listens unless it is told otherwise.
const MARK_URL: &str = "mark://127.0.0.1:6309";
const HTTP_URL: &str = "http://127.0.0.1:8080";

/// The flags of every client command.
#[derive(Args, Debug)]
pub(crate) struct Connection {
    /// Server URL [default: mark://127.0.0.1:6309 for documents, else http://127.0.0.1:8080].
    #[arg(long, env = "TIDINGS_URL", value_name = "URL")]
    url: Option<String>,
    /// Access token.
    #[arg(
        long,
        env = "TIDINGS_TOKEN",
        value_name = "TOKEN",
        hide_env_values = true
    )]
    token: Option<String>,
    /// Print one JSON object per line.
    #[arg(long)]
    pub(crate) json: bool,
    /// Skip certificate verification. By default, an untrusted certificate is pinned on first use,
    /// and verification is skipped only for loopback connections without a token.
    #[arg(long)]
    insecure: bool,
}

impl Connection {
    /// The client that the flags describe. Nothing is dialled yet.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        let text = self.url.as_deref().unwrap_or(MARK_URL);
        if is_web(text) {
            let told = format!("--url {text}: this command requires a mark:// URL");
            return Err(Failure::usage(told).fix(format!("use a URL such as {MARK_URL}")));
        }
        let url: MarkUrl = text
            .parse()
            .map_err(|error| Failure::usage(format!("--url {text}: {error}")))?;
        let pool = Pool::telling(report_first_use);
        let trust = self.trust(url.server.host());
        let builder = Client::builder(url.server).trust(trust).pool(&pool);
        Ok(match self.token() {
            Some(token) => builder.token(token).build(),
            None => builder.build(),
        })
    }

    /// True if HTTP is meant: by the URL, or, where none is given, by what is asked for.
    pub(super) fn is_web(&self, by_default: bool) -> bool {
        self.url.as_deref().map_or(by_default, is_web)
    }

    /// The HTTP API that the flags describe, for `command`, which speaks nothing else.
    pub(super) fn web(&self, command: &str) -> Result<HttpClient, Failure> {
        let text = self.url.as_deref().unwrap_or(HTTP_URL);
        let refused = |why: &dyn Display| {
            let told = format!("--url {text}: {command} requires HTTP: {why}");
            Failure::usage(told).fix(format!("use a URL such as {HTTP_URL}"))
        };
        let url: HttpUrl = text.parse().map_err(|error| refused(&error))?;
        let trust = self.trust(url.server().host());
        let client = HttpClient::new(url).trust(trust, report_first_use);
        Ok(match self.token() {
            Some(token) => client.token(token),
            None => client,
        })
    }

    fn token(&self) -> Option<&str> {
        self.token.as_deref().filter(|token| !token.is_empty())
    }

    /// Whom to believe at `host`.
    ///
    /// On this machine there is no network to stand in, and a server in a new directory has a new
    /// certificate; so who shows no token there believes whoever answers. Elsewhere, without a
    /// place to keep pins in, only the system's roots are left.
    fn trust(&self, host: &str) -> Trust {
        let is_here = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        match home() {
            _ if self.insecure || is_here && self.token().is_none() => Trust::Anyone,
            Some(home) => Trust::FirstUse(KnownServers::new(home.join("known_servers"))),
            None => Trust::Roots,
        }
    }
}

fn report_first_use(server: &ServerAddress, shown: ContentHash) {
    say!("tidings: first connection to {server}; pinned its certificate {shown}");
}

/// Where the client keeps what it learns: `TIDINGS_HOME`, or `tidings` among the configurations.
fn home() -> Option<PathBuf> {
    let variable = |name| {
        std::env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    variable("TIDINGS_HOME")
        .or_else(|| Some(variable("XDG_CONFIG_HOME")?.join("tidings")))
        .or_else(|| Some(variable("HOME")?.join(".config/tidings")))
}

fn is_web(url: &str) -> bool {
    let scheme = url.split_once("://").map_or("", |(scheme, _)| scheme);
    scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https")
}
