//! `tidings doctor URL`: makes the requests of a browser that opens a live page.
//!
//! ```text
//! GET /board, twice                      the same recording in both reveals a cache
//! GET /board, as a refetch               must reach the recorder
//! GET the loader that the page names     names the script, and so the public URL of Tidings
//! GET /tidings/v1/recordings/script.js
//! GET /tidings/v1/socket                 must be upgraded
//! GET /tidings/v1/watch                  has the mode, unless that is `live`
//! ```
//!
//! A check returns `Err` if the later ones would only repeat its failure.

use std::path::{Path, PathBuf};

use clap::Args;
use hyper::{Method, StatusCode};
use url::Url;

use super::csp::Policies;
use super::finding::Finding;
use super::http::{Response, send};
use super::mode::check_mode;
use crate::application::Variables;
use crate::production::parse_site_url;

const SCRIPT_PATH: &str = "/v1/recordings/script.js";
/// The ID of a page whose recorder could not start a recording.
const UNAVAILABLE: &str = "unavailable";
const PUBLIC_URL_FIX: &str = "set the application's TIDINGS_PUBLIC_URL to where browsers reach \
    Tidings, such as https://app.example/tidings";

/// The arguments of `tidings doctor` that are about a page.
#[derive(Args, Debug)]
pub struct PageArgs {
    /// Check this live page as a browser reaches it, instead of the server on this machine.
    #[arg(value_name = "PAGE_URL", value_parser = parse_site_url)]
    #[arg(conflicts_with_all = ["sql", "new_epoch"])]
    page: Option<Url>,
    /// Cookie for a page that needs a login.
    #[arg(long, value_name = "NAME=VALUE", requires = "page")]
    cookie: Option<String>,
    /// The application's variables. Its TIDINGS_TOKEN is tried at its TIDINGS_URL.
    #[arg(long, value_name = "FILE", requires = "page")]
    env_file: Option<PathBuf>,
}

impl PageArgs {
    /// Returns `None` if no page was named.
    pub fn examine(&self) -> anyhow::Result<Option<Vec<Finding>>> {
        let Some(page) = &self.page else {
            return Ok(None);
        };
        let variables = self.env_file.as_deref().map(read_variables).transpose()?;
        let visit = Visit {
            page,
            cookie: self.cookie.as_deref(),
            public_url: variables
                .as_ref()
                .and_then(|file| file.get("TIDINGS_PUBLIC_URL")),
        };
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let mut found = Vec::new();
        if let Some(variables) = &variables {
            let servers = variables
                .get("TIDINGS_URL")
                .unwrap_or("http://127.0.0.1:8080");
            let token = variables.get("TIDINGS_TOKEN").unwrap_or_default();
            for server in servers.split(',') {
                found.push(runtime.block_on(check_token(server.trim(), token)));
            }
        }
        let outcome = runtime.block_on(visit.check(&mut found));
        found.extend(outcome.err());
        Ok(Some(found))
    }
}

fn read_variables(path: &Path) -> anyhow::Result<Variables> {
    Variables::read(path, &[]).ok_or_else(|| anyhow::anyhow!("cannot read {}", path.display()))
}

async fn check_token(server: &str, token: &str) -> Finding {
    let url = format!("{}/v1/recordings", server.trim_end_matches('/'));
    let bearer = format!("Bearer {token}");
    let status = match send(Method::POST, &url, &[("authorization", &bearer)]).await {
        Ok(response) => response.status,
        Err(error) => {
            let fix = "start Tidings, or set TIDINGS_URL to the address in `serve.http`";
            return Finding::bad("token", error.to_string(), fix);
        }
    };
    let fix = match status {
        StatusCode::CREATED => return Finding::ok("token", format!("{server} accepts it")),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            "set TIDINGS_TOKEN to the output of `tidings token add --record`, run with the \
             server's --config"
        }
        StatusCode::NOT_FOUND => "correct TIDINGS_URL, or add [recordings] to the configuration",
        _ => "tidings doctor   # with the server's --config",
    };
    Finding::bad("token", format!("{url} returned {status}"), fix)
}

struct Visit<'a> {
    page: &'a Url,
    cookie: Option<&'a str>,
    /// For a page that does not name the server in a tag.
    public_url: Option<&'a str>,
}

impl Visit<'_> {
    async fn check(&self, found: &mut Vec<Finding>) -> Result<(), Finding> {
        let view = self.get_page(&[]).await?;
        let second_view = self.get_page(&[]).await?;
        let refetch = self
            .get_page(&[("tidings-record", "1"), ("tidings-refetch", "1")])
            .await?;
        found.push(check_recorder(&refetch)?);
        found.extend(check_cache(&view, &second_view, &refetch));

        let tag = script_tag(&view.body).unwrap_or_default();
        let header = view.header("content-security-policy").unwrap_or_default();
        let policies = Policies {
            header: &header,
            page: self.page,
            nonce: attribute(tag, "nonce").unwrap_or_default(),
        };
        let source = attribute(tag, "src").and_then(|source| policies.resolve(source));
        let reference = match (&source, self.public_url) {
            (Some(source), _) => self.find_script(source).await?,
            (None, Some(server)) => {
                found.push(missing_tag());
                format!("{}{SCRIPT_PATH}", server.trim_end_matches('/'))
            }
            (None, None) => return Err(missing_tag()),
        };
        let unusable = || {
            let text = format!("visitors of {} cannot load {reference}", self.page);
            Finding::bad("script", text, PUBLIC_URL_FIX)
        };
        let script = policies
            .resolve(&reference)
            .filter(|url| self.can_load(url));
        let script = script.ok_or_else(unusable)?;
        let socket = script
            .join("../socket?only=recordings")
            .map_err(|_| unusable())?;
        let scripts = source.map_or_else(Vec::new, |source| vec![source, script.clone()]);
        found.push(check_policies(&policies.fixes(&scripts, &socket)));
        found.push(self.check_script(&script).await?);
        found.push(self.check_socket(&socket).await?);
        // A view can write what a refetch skips.
        let id = recording(&second_view).or_else(|| recording(&refetch));
        if let Some(id) = id.filter(|id| id != UNAVAILABLE) {
            found.push(check_mode(&socket, &id).await);
        }
        Ok(())
    }

    async fn get(&self, url: &Url, headers: &[(&str, &str)]) -> Result<Response, Finding> {
        let cookie = self.cookie.filter(|_| url.origin() == self.page.origin());
        let mut headers = headers.to_vec();
        headers.extend(cookie.map(|cookie| ("cookie", cookie)));
        let response = send(Method::GET, url.as_str(), &headers).await;
        let fix = format!("check that a server is running at {url}");
        response.map_err(|error| Finding::failure("connection", &error.to_string(), &fix))
    }

    async fn get_page(&self, headers: &[(&str, &str)]) -> Result<Response, Finding> {
        let mut headers = headers.to_vec();
        headers.push(("accept", "text/html,*/*;q=0.8"));
        let response = self.get(self.page, &headers).await?;
        if response.status.is_success() {
            return Ok(response);
        }
        let text = format!("{} returned {}", self.page, response.status);
        let fix = "name a page that returns 200, with --cookie if it needs a login";
        Err(Finding::bad("page", text, fix))
    }

    /// The script's URL. The tag's `source` is either that, or a loader that contains it.
    async fn find_script(&self, source: &Url) -> Result<String, Finding> {
        if source.path().ends_with(SCRIPT_PATH) {
            return Ok(source.to_string());
        }
        let loader = self.get(source, &[]).await?;
        let code = loader.body.replace("\\/", "/");
        let literal = code.split('"').find(|text| text.ends_with(SCRIPT_PATH));
        literal.map(str::to_owned).ok_or_else(|| {
            let text = format!("{source} returned {}, without the loader", loader.status);
            let fix = "have the proxy pass this path to the application, not serve it as a file";
            Finding::bad("loader", text, fix)
        })
    }

    fn can_load(&self, url: &Url) -> bool {
        let is_local = |url: &Url| {
            let last_label = url.domain().and_then(|domain| domain.rsplit('.').next());
            matches!(url.host_str(), Some("127.0.0.1" | "[::1]"))
                || matches!(last_label, Some("localhost" | "test"))
        };
        let is_mixed_content = self.page.scheme() == "https" && url.scheme() != "https";
        !is_mixed_content && (is_local(self.page) || !is_local(url))
    }

    async fn check_script(&self, url: &Url) -> Result<Finding, Finding> {
        let response = self.get(url, &[]).await?;
        let content_type = response.header("content-type").unwrap_or_default();
        if response.status.is_success() && content_type.contains("javascript") {
            return Ok(Finding::ok("script", format!("{url} loads")));
        }
        let fix = if response.status.is_server_error() {
            "start Tidings, and check the proxy's address for it and its limit on connections"
        } else {
            "have the proxy pass this path to Tidings, with its prefix in `serve.path_prefix`"
        };
        let text = format!("{url} returned {}, without the script", response.status);
        Err(Finding::bad("script", text, fix))
    }

    async fn check_socket(&self, url: &Url) -> Result<Finding, Finding> {
        let origin = self.page.origin().ascii_serialization();
        let headers = [
            ("origin", origin.as_str()),
            ("connection", "upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-version", "13"),
            ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
        ];
        let fix = "have each proxy use HTTP/1.1, and forward the headers Upgrade and Connection";
        Ok(match self.get(url, &headers).await?.status {
            StatusCode::SWITCHING_PROTOCOLS => Finding::ok("websocket", format!("{url} opens")),
            status => Finding::bad("websocket", format!("{url} returned {status}"), fix),
        })
    }
}

fn recording(response: &Response) -> Option<String> {
    response.header("tidings-recording")
}

fn check_recorder(refetch: &Response) -> Result<Finding, Finding> {
    const SUBJECT: &str = "middleware";

    if refetch.header("tidings-skipped").is_some() {
        let fix = "add the path to TIDINGS_ROUTES";
        return Err(Finding::bad(SUBJECT, "it skips this page", fix));
    }
    match recording(refetch).as_deref() {
        None => Err(Finding::bad(
            SUBJECT,
            "the response lacks the header Tidings-Recording",
            "add the middleware to this route, and have each proxy forward the Tidings-* headers",
        )),
        Some(UNAVAILABLE) => Ok(Finding::bad(
            SUBJECT,
            "it cannot start a recording",
            "restart the application with the right TIDINGS_URL and TIDINGS_TOKEN, which \
             --env-file checks. Its log names the cause",
        )),
        Some(_) => Ok(Finding::ok(SUBJECT, "it records the page")),
    }
}

fn check_cache(view: &Response, second_view: &Response, refetch: &Response) -> Option<Finding> {
    const SUBJECT: &str = "cache";

    let id = recording(second_view).filter(|id| id != UNAVAILABLE)?;
    let is_cached = |response: &Response| recording(response).as_ref() == Some(&id);
    let is_from_recorder = refetch.header("tidings-recorder").is_some();
    Some(match (is_from_recorder, is_cached(refetch)) {
        (false, true) => Finding::bad(
            SUBJECT,
            "a cache responds to refetches with the old page",
            "let requests with Tidings-Refetch bypass it: docs/reference/repeating.md",
        ),
        (false, false) => Finding::warn(
            SUBJECT,
            "the application did not recognise a refetch",
            "have each proxy forward the Tidings-* headers, and upgrade the recorder",
        ),
        (true, false) if is_cached(view) => Finding::warn(
            SUBJECT,
            "the page is cached. If a proxy does that, each visitor causes a render after a write",
            "cache it in the application, or give its route the mode `notify` or `off`",
        ),
        (true, _) => Finding::ok(SUBJECT, "refetches reach the application"),
    })
}

fn check_policies(fixes: &[String]) -> Finding {
    if fixes.is_empty() {
        return Finding::ok("csp", "no header blocks live updates");
    }
    let text = "the Content Security Policy blocks live updates";
    Finding::bad("csp", text, fixes.join("\n"))
}

fn missing_tag() -> Finding {
    let fix = "render it in the layout, unless the page's own code connects, as <Live /> does";
    Finding::warn("script", "the page lacks the script's tag", fix)
}

/// The attributes of the script that follows the recording's `<meta>`.
fn script_tag(html: &str) -> Option<&str> {
    let tags = html
        .split('<')
        .filter_map(|text| Some(text.split_once('>')?.0));
    tags.skip_while(|tag| attribute(tag, "name") != Some("tidings-recording"))
        .find_map(|tag| tag.strip_prefix("script"))
}

/// The value of an attribute that contains no space.
fn attribute<'a>(tag: &'a str, name: &str) -> Option<&'a str> {
    let mut words = tag.split_whitespace();
    let value = words.find_map(|word| word.strip_prefix(name)?.strip_prefix('='))?;
    Some(value.trim_matches(['"', '\'']))
}
