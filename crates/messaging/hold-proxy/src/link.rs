//! Asking a back end at the links that it gave for a stream.
//!
//! A link stands for itself: it is asked with our signature and the last ids, and with nothing
//! that the client sent but where and what it asked for. So streams that ask the same at one time
//! are given one answer.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use holds::{Hold, Instruction, Mode, Question};
use http_body_util::Full;
use hyper::header::{ACCEPT, ACCEPT_ENCODING, HOST, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, Request, StatusCode, Uri};
use tidings_http::Context;
use tidings_http::limits::LINKS_MAX;
use tokio::sync::{Semaphore, watch};
use tracing::{debug, warn};

use crate::config::Front;
use crate::upstream::{Asked, collect};
use crate::{encoding, trust};

const GRIP_LAST: HeaderName = HeaderName::from_static("grip-last");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The headers in which an outer proxy describes the URL that the client requested.
const FORWARDED_URL: [&str; 6] = [
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-forwarded-scheme",
    "x-forwarded-ssl",
];

/// The headers of the first request that link requests repeat.
type Headers = Box<[(HeaderName, HeaderValue)]>;

/// What a link was answered with.
#[derive(Clone, Debug)]
pub(super) enum Reply {
    /// Nothing that can be used; it may be asked again.
    Failed,
    /// More of the stream, and how to go on.
    More(Option<Box<Hold>>, Bytes),
}

/// A question that is on its way.
pub(super) type Answer = watch::Receiver<Option<Reply>>;

/// Where a stream came in, which links are relative to.
#[derive(Clone, Debug)]
pub(super) struct Origin {
    uri: Uri,
    headers: Headers,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    uri: Uri,
    headers: Headers,
    question: Question,
}

/// The questions that are on their way.
#[derive(Debug)]
pub(crate) struct Links {
    channels_per_hold: usize,
    context: Arc<Context>,
    front: Front,
    open: Mutex<HashMap<Key, Answer>>,
    turns: Semaphore,
}

impl Links {
    pub(crate) fn new(context: Arc<Context>, front: Front, channels_per_hold: usize) -> Self {
        Self {
            channels_per_hold,
            context,
            front,
            open: Mutex::default(),
            turns: Semaphore::new(LINKS_MAX),
        }
    }
}

impl Origin {
    pub(super) fn new(links: &Links, asked: &Asked) -> Self {
        let authority = asked.uri.authority();
        let authority = authority.and_then(|it| HeaderValue::from_str(it.as_str()).ok());
        let scheme = if asked.client.is_tls { "https" } else { "http" };
        let mut headers = HeaderMap::new();
        headers.extend(authority.map(|host| (HOST, host)));
        headers.insert(FORWARDED_PROTO, HeaderValue::from_static(scheme));
        let trusted = FORWARDED_URL.map(HeaderName::from_static).into_iter();
        let trusted = trusted.filter(|_| links.front.proxy.trusts_forwarded());
        for name in [HOST, ACCEPT].into_iter().chain(trusted) {
            if let Some(value) = asked.headers.get(&name) {
                headers.insert(name, value.clone());
            }
        }
        let headers = headers.iter();
        Self {
            uri: asked.uri.clone(),
            headers: headers.map(|it| (it.0.clone(), it.1.clone())).collect(),
        }
    }

    /// Asks for what `question` says, or waits with whoever asks that already.
    pub(super) fn ask(&self, links: &Arc<Links>, question: Question) -> Answer {
        let Some(uri) = resolve(&self.uri, &question.uri) else {
            warn!(link = ?question.uri, "Grip-Link is not a valid URL");
            links.context.metrics.linked("failed");
            // Retrying cannot help, so the stream ends and its client reconnects.
            return watch::channel(Some(Reply::More(None, Bytes::new()))).1;
        };
        let key = Key {
            uri,
            headers: self.headers.clone(),
            question,
        };
        let mut open = links.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(answer) = open.get(&key) {
            links.context.metrics.linked("shared");
            return answer.clone();
        }
        let (tell, answer) = watch::channel(None);
        open.insert(key.clone(), answer.clone());
        drop(open);
        let links = links.clone();
        tokio::spawn(async move {
            let reply = tokio::select! {
                reply = fetch(&links, &key) => reply,
                () = links.context.stopping.cancelled() => Reply::Failed,
            };
            links.context.metrics.linked(match reply {
                Reply::Failed => "failed",
                Reply::More(..) => "answered",
            });
            let mut open = links.open.lock().unwrap_or_else(PoisonError::into_inner);
            open.remove(&key);
            drop(open);
            tell.send_replace(Some(reply));
        });
        answer
    }

    /// Says at `link` that the client left. Nobody waits for the answer.
    pub(super) fn leave(&self, links: &Arc<Links>, link: &str) {
        let Some(uri) = resolve(&self.uri, link) else {
            return;
        };
        let headers = signed(links, &self.headers);
        let links = links.clone();
        tokio::spawn(async move {
            let Ok(_turn) = links.turns.acquire().await else {
                return;
            };
            tokio::select! {
                asked = links.front.proxy.ask(request(Method::POST, &uri, headers)) => {
                    if let Err(error) = asked {
                        debug!(%error, "cannot notify the backend of a client disconnect");
                    }
                }
                () = links.context.stopping.cancelled() => {}
            }
        });
    }
}

fn signed(links: &Links, headers: &Headers) -> HeaderMap {
    let mut headers = headers.iter().cloned().collect();
    trust::vouch(&links.front, &mut headers, links.context.now());
    headers
}

fn request(method: Method, uri: &Uri, headers: HeaderMap) -> Request<Full<Bytes>> {
    let mut request = Request::new(Full::default());
    *request.method_mut() = method;
    *request.uri_mut() = uri.clone();
    *request.headers_mut() = headers;
    request
}

async fn fetch(links: &Links, key: &Key) -> Reply {
    let Ok(_turn) = links.turns.acquire().await else {
        return Reply::Failed;
    };
    let mut headers = signed(links, &key.headers);
    headers.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
    for (channel, id) in &key.question.last_ids {
        // A field each: libraries split at every comma and keep the space behind it.
        let last = format!("{}; last-id={}", token(channel.as_str()), token(id));
        if let Ok(last) = HeaderValue::try_from(last) {
            headers.append(GRIP_LAST, last);
        }
    }
    let path = key.uri.path();
    let answered = links
        .front
        .proxy
        .ask(request(Method::GET, &key.uri, headers));
    let (mut head, body) = match answered.await {
        Ok(answered) => answered.into_parts(),
        Err(error) => {
            warn!(path, %error, "Grip-Link request failed");
            return Reply::Failed;
        }
    };
    let refused = |reason: String| {
        warn!(
            path,
            status = head.status.as_u16(),
            reason,
            "invalid Grip-Link response"
        );
        Reply::Failed
    };
    if is_final(head.status) {
        // The back end doesn't let the stream go on.
        return Reply::More(None, Bytes::new());
    }
    if !head.status.is_success() {
        return refused("expected a 2xx response".to_owned());
    }
    let instruction = Instruction::take(head.status, &mut head.headers);
    let body = collect(body).await;
    let words = match body.and_then(|body| encoding::decode(&head.headers, body)) {
        Ok(words) => words,
        Err(fault) => return refused(fault.text()),
    };
    let (hold, words) = match instruction {
        Ok(Instruction::Pass | Instruction::Resumable(_) | Instruction::Void(_)) => (None, words),
        Ok(Instruction::Hold(hold)) => (Some(hold), words),
        Ok(Instruction::InBody) => match Hold::from_body(&words) {
            Ok((hold, carried)) => (hold.map(Box::new), carried.body),
            Err(fault) => return refused(fault.to_string()),
        },
        Err(fault) => return refused(fault.to_string()),
    };
    match &hold {
        Some(hold) if !matches!(hold.mode, Mode::Link | Mode::Stream) => {
            refused("the hold mode must be `stream`".to_owned())
        }
        Some(hold) if hold.channels.len() > links.channels_per_hold => {
            refused(holds::Fault::Many(links.channels_per_hold).to_string())
        }
        _ => Reply::More(hold, words),
    }
}

/// True if asking again would change nothing.
fn is_final(status: StatusCode) -> bool {
    const LATER: [StatusCode; 3] = [
        StatusCode::REQUEST_TIMEOUT,
        StatusCode::TOO_EARLY,
        StatusCode::TOO_MANY_REQUESTS,
    ];
    status.is_client_error() && !LATER.contains(&status)
}

/// `text` as it is, or quoted where a list would be read wrongly.
fn token(text: &str) -> String {
    if !text.contains([',', ';', '"', '\\', ' ', '=']) {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// What `link` is on a page at `base`, as RFC 3986 section 5.2 has it.
pub(super) fn resolve(base: &Uri, link: &str) -> Option<Uri> {
    let link = link.split('#').next().unwrap_or_default();
    let (path, query) = link.split_once('?').unwrap_or((link, ""));
    let scheme = path.split_once("://").map(|(scheme, _)| scheme);
    if scheme.is_some_and(|scheme| !scheme.contains('/')) {
        return link.parse().ok();
    }
    let path = match path {
        "" => base.path().to_owned(),
        path if path.starts_with('/') => path.to_owned(),
        path => {
            let folder = base
                .path()
                .rsplit_once('/')
                .map_or("", |(folder, _)| folder);
            without_dots(&format!("{folder}/{path}"))
        }
    };
    match query {
        "" => path.parse().ok(),
        query => format!("{path}?{query}").parse().ok(),
    }
}

fn without_dots(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => _ = kept.pop(),
            segment => kept.push(segment),
        }
    }
    format!("/{}", kept.join("/"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_relative_to_the_url_that_the_client_asked_for() {
        let base: Uri = "/app/events/?channel=a".parse().unwrap();
        for (link, resolved) in [
            ("/next?a=1,2", "/next?a=1,2"),
            ("?link=next", "/app/events/?link=next"),
            ("more", "/app/events/more"),
            ("../more?x=%2F", "/app/more?x=%2F"),
            ("http://other.example/x", "http://other.example/x"),
            ("/next?of=http://a.example/", "/next?of=http://a.example/"),
            ("/of/http://a.example/", "/of/http://a.example/"),
        ] {
            assert_eq!(
                resolve(&base, link).unwrap().to_string(),
                resolved,
                "{link}"
            );
        }
        assert_eq!(resolve(&base, "/a b"), None);
    }
}
