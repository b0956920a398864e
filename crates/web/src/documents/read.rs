//! Reading a document, one of its versions, or a content by its hash.

use std::sync::Arc;

use documents::{ETags, Fetched, ServiceError, Which};
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, HeaderMap, HeaderName, HeaderValue,
    IF_MATCH, IF_NONE_MATCH,
};
use hyper::{Response, StatusCode};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer, Body, REVALIDATE};
use tidings_http::blocking;
use wire::{Cursor, DocPath, attachment};

use super::condition::etags;
use super::error::fault;
use super::{listing, tags, target};
use crate::app::Call;

pub(crate) const VERSION: HeaderName = HeaderName::from_static("tidings-version");
pub(crate) const CURSOR: HeaderName = HeaderName::from_static("tidings-cursor");
const ARCHIVED: HeaderName = HeaderName::from_static("tidings-archived");
const CURRENT_VERSION: HeaderName = HeaderName::from_static("tidings-current-version");
const MODIFIED: HeaderName = HeaderName::from_static("tidings-modified");
const MARKDOWN: HeaderValue = HeaderValue::from_static("text/markdown; charset=utf-8");

const PRIVATE: HeaderValue = HeaderValue::from_static("private, no-cache, no-transform");

/// An SVG that is opened directly gets an opaque origin, runs no script and loads nothing.
const ATTACHMENT_POLICY: HeaderValue = HeaderValue::from_static(
    "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src data:; font-src data:",
);

/// What a read is of.
enum Wish {
    Directory,
    Document(Which),
    History,
}

pub(super) async fn read(call: Call) -> Result<Answer, Fault> {
    let target = target(&call)?;
    let wish = wish(&call, target.trailing_slash)?;
    let context = call.context.clone();
    if let Wish::Document(which) = wish
        && attachment::is_attachment_or_version(target.path.as_str())
    {
        return read_attachment(Arc::new(call), target.path, which).await;
    }
    let account = call.principal.account();
    let turn = call.turn().await?;
    let reading = blocking::run("read a document", move || {
        let _turn = turn;
        call.app.documents.refresh().map_err(fault)?;
        // A change after this position is told to whoever watches from it, so no write between the
        // read and the watch is missed (P7).
        let cursor = call.app.documents.feed().head();
        match wish {
            Wish::Directory => listing::directory(&call, &target.path, &cursor),
            Wish::Document(which) => document(&call, &target.path, which, &cursor),
            Wish::History => listing::history(&call, &target.path, &cursor),
        }
    });
    let reply = reading.await??;
    Ok(context.reserve(account, reply).await?.into())
}

/// Responds with the bytes of an attachment.
pub(crate) async fn read_attachment(
    call: Arc<Call>,
    path: DocPath,
    which: Which,
) -> Result<Answer, Fault> {
    let account = call.principal.account();
    let context = call.context.clone();
    let reading = async move {
        let turn = call.turn().await?;
        let read = move || {
            let _turn = turn;
            call.app.documents.refresh().map_err(fault)?;
            document(&call, &path, which, &call.app.documents.feed().head())
        };
        blocking::run("read an attachment", read).await?
    };
    Ok(context.reserve_attachment(account, reading).await?.into())
}

fn wish(call: &Call, trailing_slash: bool) -> Result<Wish, Fault> {
    let query = &call.query;
    let version = query.number("version", 1..=u64::MAX)?;
    let history = query.flag("versions")?;
    let is_page = trailing_slash || history;
    let page_only = ["cursor", "page_size"];
    if let Some(name) = page_only
        .iter()
        .find(|name| !is_page && query.names().any(|it| it == **name))
    {
        let detail = format!("`{name}` applies only to a directory listing or `?versions`");
        return Err(Fault::detailed(Code::BadParameter, detail));
    }
    match (version, history, trailing_slash) {
        (None, true, false) => Ok(Wish::History),
        (None, false, true) => Ok(Wish::Directory),
        (Some(version), false, false) => Ok(Wish::Document(Which::Version(version))),
        (None, false, false) => Ok(Wish::Document(Which::Current)),
        _ => Err(Fault::detailed(
            Code::BadParameter,
            "use only one of `version`, `versions` and a trailing slash",
        )),
    }
}

fn document(
    call: &Call,
    path: &DocPath,
    which: Which,
    cursor: &Cursor,
) -> Result<Response<Body>, Fault> {
    let fetched = call
        .app
        .documents
        .fetch(&call.principal.caller, path, which);
    let fetched = fetched.map_err(fault)?;
    let required = etags(call.headers(), &IF_MATCH);
    match required.filter(|tags| !tags.contains(&fetched.info.content_hash)) {
        Some(ETags::List(_, Some(tag))) => return Err(fault(ServiceError::InvalidETag(tag))),
        Some(_) => return Err(fault(ServiceError::Precondition(fetched.current))),
        None => {}
    }
    let headers = fields(&fetched, cursor);
    let cached = etags(call.headers(), &IF_NONE_MATCH);
    if cached.is_some_and(|tags| tags.contains(&fetched.info.content_hash)) {
        return Ok(answer::bare(StatusCode::NOT_MODIFIED, headers));
    }
    let mut reply = Response::new(answer::whole(fetched.body));
    *reply.headers_mut() = headers;
    let media_type = attachment::media_type(fetched.path.name());
    let media_type = media_type.map_or(MARKDOWN, HeaderValue::from_static);
    reply.headers_mut().insert(CONTENT_TYPE, media_type);
    Ok(reply)
}

fn fields(fetched: &Fetched, cursor: &Cursor) -> HeaderMap {
    let info = &fetched.info;
    let mut headers = HeaderMap::new();
    let texts = [
        (ETAG, format!("\"{}\"", info.content_hash)),
        (VERSION, info.version.to_string()),
        (CURRENT_VERSION, fetched.current.to_string()),
        (CURSOR, cursor.to_string()),
        (MODIFIED, info.modified.to_string()),
        (ARCHIVED, fetched.archived.to_string()),
    ];
    for (name, text) in texts {
        if let Ok(value) = HeaderValue::try_from(text) {
            headers.insert(name, value);
        }
    }
    headers.insert(CACHE_CONTROL, REVALIDATE);
    if attachment::is_attachment(fetched.path.name()) {
        headers.insert(CACHE_CONTROL, PRIVATE);
        headers.insert(CONTENT_SECURITY_POLICY, ATTACHMENT_POLICY);
    }
    tags::add(&mut headers, &info.metadata);
    headers
}
