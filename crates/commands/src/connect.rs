//! Which server a command speaks to, as whom, and how it is believed.

use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use client::http::{HttpClient, HttpUrl};
use client::{Client, KnownServers, MarkUrl, Pool, ServerAddress, Trust};
use wire::ContentHash;

use super::failure::Failure;
use crate::stderr::say;
use crate::value;

/// Where a server listens unless it is told otherwise.
const MARK_URL: &str = "mark://127.0.0.1:6309";
const HTTP_URL: &str = "http://127.0.0.1:8080";

/// The flags of every client command.
#[derive(Args, Debug)]
pub struct Connection {
    /// Server URL: http://, https:// or mark:// [default: mark://127.0.0.1:6309 for documents,
    /// otherwise http://127.0.0.1:8080]. Separate the nodes of a cluster with commas.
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

/// The flag with which a command tries a policy.
#[derive(Args, Debug)]
pub(super) struct DevUser {
    /// Act as the user with this `claims.sub`, in place of a token. The server must be in dev mode.
    #[arg(long = "as", value_name = "USER", value_parser = parse_user)]
    user: Option<String>,
}

impl DevUser {
    pub(super) fn sign_in(&self, client: HttpClient) -> HttpClient {
        match &self.user {
            Some(user) => client.token(format!("dev-user:{user}")),
            None => client,
        }
    }
}

fn parse_user(text: &str) -> Result<String, &'static str> {
    let user =
        non_empty(Some(text)).filter(|user| user.bytes().all(|byte| matches!(byte, b' '..=b'~')));
    user.map(str::to_owned)
        .ok_or("expected a user id in printable ASCII, such as 42 or ann")
}

/// One URL of `--url`.
enum Url {
    Http(HttpUrl),
    Mark(ServerAddress),
}

/// The URLs of `--url`, which all have the same protocol. There is at least one.
enum Urls {
    Http(Vec<HttpUrl>),
    Mark(Vec<ServerAddress>),
}

impl Connection {
    /// A client for documents, over the protocol of the URL. It connects on first use.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        Ok(match self.urls(MARK_URL)? {
            Urls::Http(urls) => self.http_client(&urls).documents(),
            Urls::Mark(servers) => self.mark_client(&servers),
        })
    }

    /// The same servers, as a caller without a token sees them.
    pub(crate) fn without_token(&self) -> Self {
        Self {
            url: self.url.clone(),
            token: None,
            ..*self
        }
    }

    /// True if the URL is one of HTTP.
    pub(super) fn is_web(&self) -> bool {
        matches!(self.urls(MARK_URL), Ok(Urls::Http(_)))
    }

    /// A client for the HTTP API. With a `mark://` URL, it asks the server for the HTTP port.
    pub(super) async fn web(&self) -> Result<HttpClient, Failure> {
        let servers = match self.urls(HTTP_URL)? {
            Urls::Http(urls) => return Ok(self.http_client(&urls)),
            Urls::Mark(servers) => servers,
        };
        let client = self.mark_client(&servers);
        let listener = client.http_listener().await;
        client.close().await;
        let url = reachable_url(client.server(), listener?, self.token().is_some())?;
        Ok(self.http_client(&[url]))
    }

    fn urls(&self, default: &str) -> Result<Urls, Failure> {
        let text = non_empty(self.url.as_deref()).unwrap_or(default);
        parse_urls(text).map_err(|reason| {
            Failure::usage(format!("invalid --url or TIDINGS_URL: {reason}"))
                .fix(format!("use a URL such as {HTTP_URL} or {MARK_URL}"))
        })
    }

    fn mark_client(&self, servers: &[ServerAddress]) -> Client {
        let pool = Pool::telling(report_first_use);
        let trust = self.trust(servers.iter().all(|it| is_loopback(it.host())));
        let builder = Client::builder(servers[0].clone()).trust(trust).pool(&pool);
        let builder = servers[1..]
            .iter()
            .cloned()
            .fold(builder, |all, it| all.fallback(it));
        match self.token() {
            Some(token) => builder.token(token).build(),
            None => builder.build(),
        }
    }

    fn http_client(&self, urls: &[HttpUrl]) -> HttpClient {
        let trust = self.trust(urls.iter().all(|it| is_loopback(it.server().host())));
        let client = HttpClient::new(urls[0].clone()).trust(trust, report_first_use);
        let client = urls[1..].iter().cloned().fold(client, HttpClient::fallback);
        match self.token() {
            Some(token) => client.token(token),
            None => client,
        }
    }

    fn token(&self) -> Option<&str> {
        non_empty(self.token.as_deref())
    }

    /// Selects how certificates are verified. `is_local` means that every server is on loopback.
    ///
    /// On this machine there is no network to stand in, and a server in a new directory has a new
    /// certificate; so who shows no token there believes whoever answers. Elsewhere, without a
    /// place to keep pins in, only the system's roots are left.
    fn trust(&self, is_local: bool) -> Trust {
        match home() {
            _ if self.insecure || is_local && self.token().is_none() => Trust::Anyone,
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
        .map(|home| {
            home.to_str()
                .map_or_else(|| home.clone(), |it| value::path(it).into())
        })
        .or_else(|| Some(variable("XDG_CONFIG_HOME")?.join("tidings")))
        .or_else(|| Some(variable("HOME")?.join(".config/tidings")))
}

/// Removes surrounding whitespace and the byte order mark of a value that was read from a file.
fn non_empty(text: Option<&str>) -> Option<&str> {
    Some(text?.trim_start_matches('\u{feff}').trim()).filter(|text| !text.is_empty())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn parse_urls(text: &str) -> anyhow::Result<Urls> {
    let (mut http, mut mark) = (Vec::new(), Vec::new());
    for text in text.split(',') {
        match parse_url(text.trim())? {
            Url::Http(url) => http.push(url),
            Url::Mark(server) => mark.push(server),
        }
    }
    match (http.is_empty(), mark.is_empty()) {
        (_, true) => Ok(Urls::Http(http)),
        (true, _) => Ok(Urls::Mark(mark)),
        _ => anyhow::bail!("a list cannot mix mark:// with http:// or https://"),
    }
}

fn parse_url(text: &str) -> anyhow::Result<Url> {
    let Some((scheme, _)) = text.split_once("://") else {
        // For another machine, a guess could send the token in plain text.
        let url = format!("http://{text}").parse::<HttpUrl>().ok();
        return match url.filter(|url| is_loopback(url.server().host())) {
            Some(url) if url.server().port() == client::DEFAULT_PORT => Ok(Url::Mark(url.server())),
            Some(url) => Ok(Url::Http(url)),
            None => anyhow::bail!("the URL must begin with http://, https:// or mark://"),
        };
    };
    match &*scheme.to_ascii_lowercase() {
        "http" | "https" => Ok(Url::Http(text.parse()?)),
        "mark" => Ok(Url::Mark(text.parse::<MarkUrl>()?.server)),
        _ => anyhow::bail!("the URL must begin with http://, https:// or mark://"),
    }
}

/// The URL at which this machine reaches the HTTP `listener` that `server` reported.
fn reachable_url(
    server: &ServerAddress,
    listener: Option<HttpUrl>,
    has_token: bool,
) -> Result<HttpUrl, Failure> {
    let refused = |reason: &str| {
        Failure::usage(format!(
            "this command uses HTTP, but mark://{server} {reason}"
        ))
    };
    let Some(listener) = listener else {
        let fix = "set serve.http on the server, or pass its HTTP URL with --url";
        return Err(refused("reports no HTTP listener").fix(fix));
    };
    let (address, is_local) = (listener.server(), is_loopback(server.host()));
    let host = match (is_local, is_loopback(address.host())) {
        (true, true) => address.host(),
        (true, false) if address.host() == "0.0.0.0" => "127.0.0.1",
        (false, true) => {
            let fix = "pass the URL of its reverse proxy with --url";
            return Err(refused("serves HTTP only on its loopback interface").fix(fix));
        }
        (_, false) => server.host(),
    };
    let scheme = if listener.is_tls() { "https" } else { "http" };
    let url = format!("{scheme}://{}", ServerAddress::new(host, address.port()));
    // A mark:// URL promises encryption.
    if has_token && !is_local && !listener.is_tls() {
        let fix = format!("set serve.tls, or send the token unencrypted with --url {url}");
        return Err(refused("serves HTTP without TLS").fix(fix));
    }
    url.parse().map_err(Failure::usage)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_is_optional_only_for_loopback() {
        let parse = |text| match parse_url(text) {
            Ok(Url::Http(url)) => url.to_string(),
            Ok(Url::Mark(server)) => format!("mark://{server}"),
            Err(_) => "invalid".to_owned(),
        };
        assert_eq!(parse("localhost:8080"), "http://localhost:8080/");
        assert_eq!(parse("[::1]:6309"), "mark://[::1]:6309");
        assert_eq!(parse("HTTPS://a.example/live"), "https://a.example/live");
        assert_eq!(parse("MARK://a.example"), "mark://a.example:6309");
        assert_eq!(parse("a.example:8080"), "invalid");
        assert_eq!(parse("ws://localhost:8080"), "invalid");
    }

    #[test]
    fn a_reported_listener_never_redirects_to_another_host_or_exposes_a_token() {
        for (host, listener, has_token, expected) in [
            ("localhost", "http://[::1]:81", true, "http://[::1]:81/"),
            ("::1", "http://0.0.0.0:81", true, "http://127.0.0.1:81/"),
            ("a.example", "http://[::]:81", false, "http://a.example:81/"),
            (
                "a.example",
                "https://b.example:81",
                true,
                "https://a.example:81/",
            ),
            ("a.example", "http://0.0.0.0:81", true, "without TLS"),
            (
                "a.example",
                "http://127.0.0.1:81",
                false,
                "loopback interface",
            ),
            ("a.example", "", false, "no HTTP listener"),
        ] {
            let url = reachable_url(
                &ServerAddress::new(host, 1),
                listener.parse().ok(),
                has_token,
            );
            let shown = url.map_or_else(|failure| failure.to_string(), |url| url.to_string());
            assert!(shown.ends_with(expected), "{host} {listener}: {shown}");
        }
    }
}
