//! Holding the body of an answer.
//!
//! The back end's words come first, as they are, then whatever is published. They are read to
//! their end before, within a bound, so that the back end is free; the stream follows its channels
//! before the client sees the head (H18).

use std::sync::Arc;
use std::time::Duration;

use auth::{Caller, WatchRight};
use bytes::{Bytes, BytesMut};
use holds::{Channel, Dialect, Hold, Terms};
use http_body_util::BodyExt;
use hyper::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, ETAG, HeaderMap, HeaderName,
    HeaderValue, LAST_MODIFIED,
};
use hyper::http::response;
use tokio::time::timeout;
use wire::Scope;

use super::front::{Asked, Coming, ForClient};
use crate::answer::{self, Answer, Body};
use crate::face::Face;
use crate::fanout::{Arrival, Fanout, Io, Manner, Then, Ties};
use crate::fault::{Code, Fault};
use crate::held::Held;
use crate::limits::{HELD_BODY_BYTES_MAX, HELD_BODY_WAIT};
use crate::query::Query;
use crate::stream::{self, Admitted, Holding, Plan, Since, Source, Telling, Voice};

/// The words with which a back end begins a stream.
pub(super) enum Words {
    /// They are still to be read.
    Coming(Coming),
    Whole(Bytes),
}

/// How a proxy on the way is told to pass on what comes at once.
const UNBUFFERED: HeaderName = HeaderName::from_static("x-accel-buffering");

const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// Our epochs have this many hexadecimal digits, by which an id of ours is told from others.
const EPOCH_LEN: usize = 12;

/// Holds a stream that is told what all others on its channels are.
pub(super) async fn hold(
    face: &Arc<Face>,
    asked: &Asked,
    mut head: response::Parts,
    words: Words,
    hold: Hold,
) -> Result<Answer, Fault> {
    let admitted = stream::admit(face)?;
    let (words, is_sse) = begun(&mut head.headers, words, hold.dialect).await?;
    let plan = plan(face, asked, hold, is_sse)?;
    tell(face, asked, plan, head, words, admitted)
}

/// Begins a stream with `words` and goes on by `plan`.
pub(super) fn tell(
    face: &Arc<Face>,
    asked: &Asked,
    plan: Plan,
    mut head: response::Parts,
    words: Bytes,
    admitted: Admitted,
) -> Result<Answer, Fault> {
    if !asked.can_be_held {
        let head = (head.status, head.headers);
        return stream::answer(face, plan, head, words, admitted);
    }
    let face = face.clone();
    let token = face.held.token();
    Ok(Answer::Hold(Box::new(move |held: Held| {
        head.headers.extend(held.headers);
        let mut begun = stream::head(&face, head.status, &head.headers);
        begun.extend_from_slice(&words);
        let arrival = Arrival {
            io: Io::plain(held.io),
            read: held.read_buf,
            head: begun,
            then: Then::Watch(Box::new(plan)),
            ties: Ties::new(held.place, held.seat, token, admitted),
        };
        Fanout::hand_over(&face, arrival);
    })))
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
    let encoding = headers.get(CONTENT_ENCODING);
    if encoding.is_some_and(|encoding| encoding != "identity") {
        let detail = "the hold response is compressed; send it without Content-Encoding";
        return Err(Fault::detailed(Code::BadInstruction, detail));
    }
    let words = words.collect().await?;
    let is_sse = set_fields(headers, dialect);
    let words = match dialect {
        Dialect::Grip => words,
        Dialect::M0 => ended(words),
    };
    Ok((words, is_sse))
}

/// Reads a body to its end, within the bounds of what a hold may begin with.
pub(super) async fn collect(body: Coming) -> Result<Bytes, Fault> {
    let collected = timeout(HELD_BODY_WAIT, collect_all(body)).await;
    collected.unwrap_or_else(|_| {
        let seconds = HELD_BODY_WAIT.as_secs();
        let detail = format!("the hold response body timed out after {seconds} s");
        Err(Fault::detailed(Code::BadInstruction, detail))
    })
}

async fn collect_all(mut body: Coming) -> Result<Bytes, Fault> {
    let mut bytes = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let Ok(frame) = frame else {
            return Err(Code::BackEndBroken.into());
        };
        let Ok(piece) = frame.into_data() else {
            continue;
        };
        if bytes.len() + piece.len() > HELD_BODY_BYTES_MAX {
            let detail = format!("the hold response body exceeds {HELD_BODY_BYTES_MAX} bytes");
            return Err(Fault::detailed(Code::BadInstruction, detail));
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes.freeze())
}

/// Makes the head one of a stream without end; true if it is one of server-sent events.
fn set_fields(headers: &mut HeaderMap, dialect: Dialect) -> bool {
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
        headers
            .entry(UNBUFFERED)
            .or_insert(HeaderValue::from_static("no"));
    }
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

/// What is told on a stream that `hold` asks for.
pub(super) fn plan(face: &Face, asked: &Asked, hold: Hold, is_sse: bool) -> Result<Plan, Fault> {
    let since = presented(asked, hold.dialect);
    if !hold.scopes.is_empty() {
        return followed(face, hold.scopes, since);
    }
    let hub = face.streams.holds.clone().ok_or(Code::Internal)?;
    let channels: Arc<[Channel]> = hold.channels.into_iter().map(|it| it.channel).collect();
    let terms = Arc::new(Terms {
        dialect: hold.dialect,
        is_sse,
        keep_alive: hold.keep_alive,
        session: hold.session,
    });
    let texts = channels
        .iter()
        .map(|channel| Arc::from(format!("hold:{channel}")));
    let presented = asked.headers.get(LAST_EVENT_ID);
    let presented = presented.map(|id| String::from_utf8_lossy(id.as_bytes()).into());
    let receiver = hub.receiver(channels.clone());
    Ok(Plan {
        manner: Manner {
            voice: Voice::Held(terms.clone()),
            scopes: texts.collect(),
            caller: Caller::vouched(),
            min_gap: Duration::ZERO,
        },
        source: Source::Hold(Box::new(Holding {
            hub,
            channels,
            telling: Telling::Held(terms),
            presented,
            since,
            receiver,
        })),
        since: Since::Head,
        ends: None,
    })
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
        let in_query = stream::SINCE.iter().find_map(|name| {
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
        epoch.len() == EPOCH_LEN && epoch.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    match since {
        Since::After(cursor) if is_ours(cursor.epoch.as_str()) => Since::After(cursor),
        _ => Since::Head,
    }
}

/// A stream on other scopes than channels of ours, for which the back end answers.
fn followed(face: &Face, scopes: Vec<Scope>, since: Since) -> Result<Plan, Fault> {
    let grants = face.authority.current();
    let mut rights = Vec::new();
    let mut texts = Vec::new();
    for scope in scopes {
        texts.push(Arc::from(scope.to_string()));
        let Scope::Document(scope) = scope else {
            let detail = "a held stream accepts only document scopes or hold channels";
            return Err(Fault::detailed(Code::BadInstruction, detail));
        };
        let right = WatchRight::admit(&grants, Caller::vouched(), scope, face.now());
        rights.push(right.map_err(crate::call::denied)?);
    }
    Ok(Plan {
        manner: Manner {
            voice: Voice::Sse,
            scopes: texts.into(),
            caller: Caller::vouched(),
            min_gap: Duration::ZERO,
        },
        source: Source::Documents(rights),
        since,
        ends: None,
    })
}
