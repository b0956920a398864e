//! Streams that a signed URL opens, without a question to a back end.
//!
//! `PREFIX/stream?g=GRANT` is answered here: the [grant](holds::Grant) says what is followed and
//! for how long, and may be good for one session alone. From there on the stream is like any other
//! that is held. It ends with its grant; its client is asked to come back, and then told by a 401
//! that it needs another URL, which an EventSource takes for the end.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use holds::{Dialect, GrantError, Hold};
use hyper::header::{ALLOW, HeaderMap, HeaderValue};
use hyper::{Method, Response, StatusCode};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::cookie;
use tidings_http::query::Query;

use crate::config::{GRANT, SignedUrls};
use crate::state::HoldProxy;
use crate::stream::{self, Words};
use crate::upstream::Asked;

const METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, OPTIONS");

/// Answers a request for a signed URL. `cors` are the fields that its page may see.
pub(super) async fn open(
    state: &Arc<HoldProxy>,
    urls: &SignedUrls,
    asked: &Asked,
    cors: &HeaderMap,
) -> Result<Answer, Fault> {
    match asked.method {
        Method::GET | Method::HEAD => {}
        Method::OPTIONS => {
            let fields = state
                .context
                .origins
                .preflight(&asked.headers, METHODS, cors);
            return Ok(answer::bare(StatusCode::NO_CONTENT, fields).into());
        }
        _ => return Err(Fault::new(Code::MethodNotAllowed).header(ALLOW, METHODS)),
    }
    let admitted = state.context.admit_stream(asked.address)?;
    let query = Query::parse(asked.uri.query().unwrap_or_default())?;
    let sessions = cookie::values(&asked.headers, &urls.cookie);
    let (grant, now) = (query.one(GRANT)?.unwrap_or_default(), state.context.now());
    let grant = urls.keys.verify(grant, sessions, now).map_err(refused)?;
    let (mut head, ()) = Response::new(()).into_parts();
    let nothing = Words::Whole(Bytes::new());
    let (words, is_sse) = stream::begun(&mut head.headers, nothing, Dialect::M0).await?;
    if asked.method == Method::HEAD {
        return Ok(answer::bare(head.status, head.headers).into());
    }
    let left = Duration::try_from(grant.expires - now).unwrap_or_default();
    let hold = Hold::on(grant.channel);
    state.check_not_finite(&hold)?;
    let mut stream = stream::subscribe(state, asked, hold, is_sse).await?;
    stream.deadline = Instant::now().checked_add(left);
    let response = Response::from_parts(head, words);
    state
        .fanout
        .stream(stream, response, admitted, asked.can_be_held)
        .await
}

fn refused(error: GrantError) -> Fault {
    let code = match error {
        GrantError::Expired => Code::GrantExpired,
        GrantError::Session | GrantError::Signature => Code::GrantInvalid,
    };
    Fault::detailed(code, error.to_string())
}
