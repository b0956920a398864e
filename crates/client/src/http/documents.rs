//! Sends the requests of a [`Client`] to the HTTP document API, for networks that pass only TCP.
//!
//! Each request is translated from its Mark form and each response back to it, so retries and the
//! recovery of unacknowledged writes work as they do over QUIC. Listings keep their JSON bodies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, DATE, ETAG, HeaderMap};
use hyper::http::request::Builder;
use hyper::{Method, StatusCode};
use percent_encoding::percent_decode_str;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use wire::limits::{LOOKUP_ROWS_MAX, RESPONSE_LEN_MAX};
use wire::{ContentHash, Request, Response, Status, Verb, attachment};

use super::api::{ApiError, HttpClient, decode_error, escaped};
use super::embedded;
use crate::exchange::{AnswerError, ExchangeError};
use crate::{Client, Entry, Error, History, HistoryEntry, LookupPage, Match, Page};

const META_PREFIX: &str = "tidings-meta-";

/// Request metadata, and the query parameters that carry it.
const PARAMETERS: [(&str, &str); 5] = [
    ("cursor", "cursor"),
    ("filter", "filter"),
    ("include-archived", "archived"),
    ("page-size", "page_size"),
    ("query", "q"),
];

/// Response metadata, and the headers that carry it.
const HEADERS: [(&str, &str); 2] = [
    ("current-version", "tidings-current-version"),
    ("version", "tidings-version"),
];

impl HttpClient {
    /// A client that reads, writes and watches documents over HTTP instead of QUIC.
    ///
    /// It differs in two ways: a conditional fetch always returns the document, and fetching a
    /// directory that has no `index.md` returns `not-found` instead of a listing.
    pub fn documents(&self) -> Client {
        Client::builder(self.url().server()).over_http(DocumentApi::Remote(self.clone()))
    }
}

/// Where the HTTP document API is.
pub(crate) enum DocumentApi {
    Embedded(Arc<dyn embedded::Server>),
    Remote(HttpClient),
}

impl DocumentApi {
    /// Sends `request` once. Cancel-safe, but the server may still apply a write.
    pub(crate) async fn exchange(
        &self,
        request: &Request,
        patience: Duration,
    ) -> Result<Response, ExchangeError> {
        let path = String::from_utf8_lossy(&request.path);
        let is_document = is_file(&path) || path.starts_with("/sha256-");
        let path = match request.verb {
            Verb::Fetch if !is_document && split_version(&path).is_none() => {
                format!("{}/index.md", path.trim_end_matches('/')).into()
            }
            _ => path,
        };
        let exchange = self.forward(request, &path);
        // As over QUIC, connecting and waiting for the response can each take this long.
        match tokio::time::timeout(patience * 2, exchange).await {
            Ok(Ok(response)) => Ok(translate(request.verb, response)?),
            Ok(Err(error)) => refusal(&error, &path),
            Err(_) => Err(ExchangeError::Timeout),
        }
    }

    async fn forward(
        &self,
        request: &Request,
        path: &str,
    ) -> Result<hyper::Response<Bytes>, ApiError> {
        let (target, builder) = route(request, path)?;
        let http = match self {
            Self::Embedded(server) => {
                let response = server.call(builder.uri(target), request.body.clone()).await;
                return match response.status() {
                    status if status.is_success() => Ok(response),
                    status => Err(decode_error(status, response.body(), "this server")),
                };
            }
            Self::Remote(http) => http,
        };
        let response = http.send(&target, builder, request.body.clone()).await?;
        let (status, headers) = (response.status(), response.headers().clone());
        // JSON is longer than the Markdown of the same page.
        let len_max = request.response_len_max().max(4 * RESPONSE_LEN_MAX);
        let body = http.url().body(response, len_max).await?;
        let mut response = hyper::Response::new(body);
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }
}

/// The path, query, method and headers for `request`.
fn route(request: &Request, path: &str) -> Result<(String, Builder), ApiError> {
    let (method, mut query) = match request.verb {
        Verb::Append => (Method::POST, vec!["append".to_owned()]),
        Verb::Archive => (Method::DELETE, Vec::new()),
        Verb::Lookup => (Method::GET, vec![format!("in={}", escaped(path))]),
        Verb::Publish if request.body.is_empty() => (Method::POST, vec!["unarchive".to_owned()]),
        Verb::Publish => (Method::PUT, Vec::new()),
        Verb::Versions => (Method::GET, vec!["versions".to_owned()]),
        Verb::Fetch | Verb::List | Verb::Watch => (Method::GET, Vec::new()),
    };
    let mut builder = hyper::Request::builder().method(method);
    if !request.body.is_empty() {
        let media_type = attachment::media_type(path).unwrap_or("text/markdown; charset=utf-8");
        builder = builder.header(CONTENT_TYPE, media_type);
    }
    for (key, value) in request.metadata.iter() {
        if key == "expected-version" || key == "if-version" && request.body.is_empty() {
            query.push(format!("expect={}", escaped(value)));
        } else if request.verb.is_write() {
            builder = builder.header(meta_header(key)?, escaped(value));
        } else if key == attachment::KEY && request.verb == Verb::List {
            query.push(key.to_owned());
        } else if key == "limit" {
            // Mark reduces a limit that is too high, but HTTP rejects it.
            let limit = value.parse().unwrap_or(usize::MAX).min(LOOKUP_ROWS_MAX);
            query.push(format!("limit={limit}"));
        } else if let Some((_, name)) = PARAMETERS.iter().find(|it| it.0 == key) {
            query.push(format!("{name}={}", escaped(value)));
        }
    }
    let versioned = split_version(path).filter(|_| request.verb == Verb::Fetch);
    query.extend(versioned.map(|(_, version)| format!("version={version}")));
    let path = versioned.map_or(path, |(document, _)| document);
    let target = match request.verb {
        Verb::Lookup => "/v1/lookup".to_owned(),
        _ => format!("/v1/documents{}", escaped(path).replace("%2F", "/")),
    };
    let separator = if query.is_empty() { "" } else { "?" };
    Ok((format!("{target}{separator}{}", query.join("&")), builder))
}

fn split_version(path: &str) -> Option<(&str, u64)> {
    let (document, digits) = path.rsplit_once("/v")?;
    let version = digits.parse().ok().filter(|version| *version > 0)?;
    is_file(document).then_some((document, version))
}

fn is_file(path: &str) -> bool {
    path.ends_with(".md") || attachment::is_attachment(path)
}

/// Checks the key here, because header names lose their case and nginx drops those with a `_`.
fn meta_header(key: &str) -> Result<String, ApiError> {
    let is_valid = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if key.bytes().all(is_valid) {
        return Ok(format!("{META_PREFIX}{key}"));
    }
    let message = format!("metadata key `{key}` must match [a-z0-9-]+");
    Err(ApiError::Request(message))
}

fn translate(verb: Verb, http: hyper::Response<Bytes>) -> Result<Response, AnswerError> {
    let mut response = Response::new(match http.status() {
        StatusCode::CREATED => Status::Created,
        _ => Status::Ok,
    });
    let headers = http.headers();
    for name in headers.keys() {
        if let Some(key) = name.as_str().strip_prefix(META_PREFIX) {
            let value = percent_decode_str(header(headers, name.as_str()).unwrap_or_default());
            response.metadata.set(key, value.decode_utf8_lossy());
        }
    }
    for (key, name) in HEADERS {
        if let Some(value) = header(headers, name) {
            response.metadata.set(key, value);
        }
    }
    if let Some(time) = header(headers, "tidings-modified") {
        response.metadata.set("modified", whole_seconds(time));
    }
    if let Some(date) = header(headers, DATE.as_str()).filter(|_| verb == Verb::List) {
        response.metadata.set("date", date);
    }
    if verb == Verb::Fetch {
        // A web application at a wrong URL may respond to any path with a page.
        header(headers, "tidings-version").ok_or(AnswerError::Key("Tidings-Version"))?;
        if let Some(etag) = header(headers, ETAG.as_str()) {
            let hash = etag.trim_start_matches("W/").trim_matches('"');
            response.metadata.set("content-hash", hash);
        }
    }
    Ok(response.with_body(http.into_body()))
}

/// Mark timestamps have no fraction.
fn whole_seconds(time: &str) -> String {
    match time.split_once('.') {
        Some((seconds, _)) => format!("{seconds}Z"),
        None => time.to_owned(),
    }
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The Mark response for an HTTP error, unless the outcome of the request is unknown.
pub(crate) fn refusal(error: &ApiError, path: &str) -> Result<Response, ExchangeError> {
    let status = match error {
        ApiError::Transport(error) => return Err(error.into()),
        ApiError::Request(_) => StatusCode::BAD_REQUEST,
        ApiError::Rejected { status, .. } | ApiError::Status(status, _) => *status,
        _ => return Err(ExchangeError::Http(error.to_string())),
    };
    if let Some(current) = error.integer("current_version") {
        return Ok(Response::new(Status::Conflict).with("server-version", current.to_string()));
    }
    let is_from_proxy = matches!(error, ApiError::Status(..));
    let status = match (error.code(), status.as_u16()) {
        (Some("archived"), _) => {
            return Ok(Response::error(
                Status::Archived,
                &format!("{path} is archived"),
            ));
        }
        (Some("not-found"), _) => {
            return Ok(Response::error(
                Status::NotFound,
                &format!("{path} not found"),
            ));
        }
        (Some("busy" | "draining" | "keys-unavailable"), _) | (_, 429) => Status::RateLimited,
        (_, 401) => Status::Unauthorized,
        (_, 403) => Status::NotPermitted,
        // The request may have taken effect before the proxy or the server lost its connection.
        (None, 500..) | (Some("store-unavailable"), _) | (_, 502 | 504) => {
            return Err(ExchangeError::Http(error.to_string()));
        }
        (_, 400..500) if !is_from_proxy => Status::BadRequest,
        _ => Status::ServerError,
    };
    Ok(Response::error(status, &error.to_string()))
}

#[derive(Deserialize)]
struct Listing {
    entries: Vec<Listed>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Listed {
    name: String,
    kind: String,
    version: Option<u64>,
    hash: Option<String>,
    #[serde(default)]
    archived: bool,
}

#[derive(Deserialize)]
struct Versions {
    current: u64,
    total: u64,
    chain_valid: bool,
    versions: Vec<Version>,
    next: Option<String>,
}

#[derive(Deserialize)]
struct Version {
    version: u64,
    modified: String,
}

#[derive(Deserialize)]
struct Matches {
    matches: Vec<Found>,
    complete: bool,
}

#[derive(Deserialize)]
struct Found {
    path: String,
    importance: String,
    title: String,
    tags: Vec<String>,
}

impl Client {
    pub(crate) fn decode_page(&self, response: &Response) -> Result<Page, Error> {
        let Listing { entries, next } = self.decode(response, "entries")?;
        let entries = entries.into_iter().map(|entry| Entry {
            name: entry.name,
            is_directory: entry.kind == "directory",
            version: entry.version,
            content_hash: entry.hash.and_then(|hash| ContentHash::parse(&hash).ok()),
            is_archived: entry.archived,
        });
        let entries = entries.collect();
        Ok(Page { entries, next })
    }

    pub(crate) fn decode_history(&self, response: &Response) -> Result<History, Error> {
        let page: Versions = self.decode(response, "versions")?;
        let entry = |Version { version, modified }| HistoryEntry {
            version,
            modified: whole_seconds(&modified),
        };
        Ok(History {
            current: page.current,
            total: page.total,
            is_chain_valid: page.chain_valid,
            versions: page.versions.into_iter().map(entry).collect(),
            next: page.next,
        })
    }

    pub(crate) fn decode_matches(&self, response: &Response) -> Result<LookupPage, Error> {
        let Matches { matches, complete } = self.decode(response, "matches")?;
        let matches = matches.into_iter().map(|found| Match {
            path: found.path,
            importance: found.importance,
            title: found.title,
            tags: found.tags,
        });
        Ok(LookupPage {
            matches: matches.collect(),
            is_complete: complete,
        })
    }

    fn decode<T: DeserializeOwned>(
        &self,
        response: &Response,
        member: &'static str,
    ) -> Result<T, Error> {
        serde_json::from_slice(&response.body).map_err(|_| self.lie(AnswerError::Key(member)))
    }
}
