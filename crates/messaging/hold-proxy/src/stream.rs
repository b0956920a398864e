//! Holding the body of an answer.
//!
//! The back end's words come first, as they are, then whatever is published. They are read to
//! their end before, within a bound, so that the back end is free; the stream follows its channels
//! before the client sees the head.

use std::sync::Arc;

use auth::Caller;
use bytes::Bytes;
use fanout::{Records, Stream};
use holds::{Channel, Dialect, Hold, Terms};
use http_body_util::BodyExt;
use hyper::Response;
use hyper::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, HeaderMap, HeaderName,
    HeaderValue, LAST_MODIFIED,
};
use hyper::http::response;
use source::{Code, Fault, Principal, Since, SubscribeOptions};
use tidings_http::answer::{self, Answer, Body};
use tidings_http::query::{Query, SINCE};
use wire::Scope;

use crate::encoding;
use crate::format::HeldFormat;
use crate::state::HoldProxy;
use crate::upstream::{Asked, Coming, ForClient, collect};

/// The words with which a back end begins a stream.
pub(super) enum Words {
    /// They are still to be read.
    Coming(Coming),
    Whole(Bytes),
}

/// How a proxy on the way is told to pass on what comes at once.
const UNBUFFERED: HeaderName = HeaderName::from_static("x-accel-buffering");

pub(super) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Our epochs have this many hexadecimal digits, by which an id of ours is told from others.
const EPOCH_LEN: usize = 12;

/// Holds a stream that is told what all others on its channels are.
pub(super) async fn hold(
    state: &Arc<HoldProxy>,
    asked: &Asked,
    mut head: response::Parts,
    words: Words,
    hold: Hold,
) -> Result<Answer, Fault> {
    let admitted = state.context.admit_stream(asked.address)?;
    let (words, is_sse) = begun(&mut head.headers, words, hold.dialect).await?;
    let stream = subscribe(state, asked, hold, is_sse).await?;
    let response = Response::from_parts(head, words);
    state
        .fanout
        .stream(stream, response, admitted, asked.can_be_held)
        .await
}

impl Words {
    /// Reads them to their end.
    pub(super) async fn collect(self) -> Result<Bytes, Fault> {
        match self {
            Self::Coming(body) => collect(body).await,
            Self::Whole(words) => Ok(words),
        }
    }

    /// The same as the body of an answer that nobody holds.
    pub(super) fn into_body(self) -> Body {
        match self {
            Self::Coming(body) => ForClient(body).boxed_unsync(),
            Self::Whole(words) => answer::whole(words),
        }
    }
}

/// The words that a stream begins with, and whether it is one of server-sent events. Makes
/// `headers` those of a stream without end.
pub(super) async fn begun(
    headers: &mut HeaderMap,
    words: Words,
    dialect: Dialect,
) -> Result<(Bytes, bool), Fault> {
    let words = encoding::decode(headers, words.collect().await?)?;
    let is_sse = set_fields(headers, dialect);
    let words = match dialect {
        Dialect::Grip => words,
        Dialect::M0 => ended(words),
    };
    Ok((words, is_sse))
}

/// Makes the head one of a stream without end; true if it is one of server-sent events.
pub(super) fn set_fields(headers: &mut HeaderMap, dialect: Dialect) -> bool {
    for name in [CONTENT_LENGTH, CONTENT_ENCODING, ETAG, LAST_MODIFIED] {
        headers.remove(name);
    }
    let sse = HeaderValue::from_static("text/event-stream");
    if dialect == Dialect::M0 {
        headers.insert(CONTENT_TYPE, sse);
    }
    let is_sse = is_sse(headers);
    if is_sse {
        let uncached = HeaderValue::from_static("no-cache, no-transform");
        headers.entry(CACHE_CONTROL).or_insert(uncached);
    }
    headers
        .entry(UNBUFFERED)
        .or_insert(HeaderValue::from_static("no"));
    is_sse
}

/// True if they are those of server-sent events.
pub(super) fn is_sse(headers: &HeaderMap) -> bool {
    let kind = headers
        .get(CONTENT_TYPE)
        .and_then(|kind| kind.to_str().ok());
    kind.is_some_and(|kind| kind.trim_start().starts_with("text/event-stream"))
}

/// `words` with the blank line that ends an event, so that what follows is one of its own.
fn ended(words: Bytes) -> Bytes {
    let missing: &[u8] = match &words[..] {
        [] | [.., b'\n', b'\n'] | [.., b'\n', b'\r', b'\n'] => return words,
        [.., b'\n'] => b"\n",
        _ => b"\n\n",
    };
    [&words, missing].concat().into()
}

/// The stream that `hold` asks for.
pub(super) async fn subscribe(
    state: &HoldProxy,
    asked: &Asked,
    hold: Hold,
    is_sse: bool,
) -> Result<Stream, Fault> {
    let since = presented(asked, hold.dialect);
    if !hold.scopes.is_empty() {
        return subscribe_to_documents(state, &hold.scopes, since).await;
    }
    let hub = state.hub().await?;
    let channels: Arc<[Channel]> = hold.channels.into_iter().map(|it| it.channel).collect();
    let terms = Arc::new(Terms {
        dialect: hold.dialect,
        is_sse,
        keep_alive: hold.keep_alive,
        session: hold.session,
    });
    let subscription = hub.held(channels, terms.clone());
    let mut stream = Stream::new(subscription, Arc::new(HeldFormat(terms)), since);
    let id = asked.headers.get(LAST_EVENT_ID);
    stream.last_event_id = id.map(|id| String::from_utf8_lossy(id.as_bytes()).into());
    Ok(stream)
}

/// The client's position, from `Last-Event-ID` or else the first query parameter that has one.
/// Repeated values must agree.
pub(super) fn presented(asked: &Asked, dialect: Dialect) -> Since {
    let parse = |text: &str| match dialect {
        Dialect::Grip => ours(Since::parse(text)),
        Dialect::M0 => Since::parse(text),
    };
    let agree = |one, other| if one == other { one } else { Since::Malformed };
    let ids = asked
        .headers
        .get_all(LAST_EVENT_ID)
        .iter()
        .filter(|id| !id.is_empty());
    let in_header = ids
        .map(|id| parse(&String::from_utf8_lossy(id.as_bytes())))
        .reduce(agree);
    in_header.unwrap_or_else(|| {
        let query = Query::parse_lossy(asked.uri.query().unwrap_or_default());
        let in_query = SINCE.iter().find_map(|name| {
            let positions = query.all(name).filter(|text| !text.is_empty()).map(parse);
            positions
                .filter(|since| *since != Since::Head)
                .reduce(agree)
        });
        in_query.unwrap_or(Since::Head)
    })
}

/// On a GRIP hold ids are the back end's to understand, but for those that we gave.
fn ours(since: Since) -> Since {
    let is_ours = |epoch: &str| {
        // A cluster appends a counter when its stream loses messages.
        let (random, count) = epoch.split_once('.').unwrap_or((epoch, "0"));
        random.len() == EPOCH_LEN
            && random.bytes().all(|byte| byte.is_ascii_hexdigit())
            && count.parse::<u64>().is_ok()
    };
    match since {
        Since::After(cursor) if is_ours(cursor.epoch.as_str()) => Since::After(cursor),
        _ => Since::Head,
    }
}

/// A stream of document changes that the back end has authorised.
async fn subscribe_to_documents(
    state: &HoldProxy,
    scopes: &[Scope],
    since: Since,
) -> Result<Stream, Fault> {
    if let Some(scope) = scopes.iter().find(|it| !matches!(it, Scope::Document(_))) {
        let detail = format!("cannot hold `{scope}`: use documents or hold channels");
        return Err(Fault::detailed(Code::BadInstruction, detail));
    }
    let scopes: Vec<String> = scopes.iter().map(Scope::to_string).collect();
    let scopes: Vec<&str> = scopes.iter().map(String::as_str).collect();
    let mut client = state.context.client(Principal {
        caller: Caller::vouched(),
        ..Principal::anonymous()
    });
    let (sources, access) = (state.fanout.sources(), state.context.access());
    let decision = sources.authorize(&scopes, SubscribeOptions::default(), &mut client, &access)?;
    Ok(Stream::new(decision.await?, Arc::new(Records::Sse), since))
}
