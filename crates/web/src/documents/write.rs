//! Publishing, appending, archiving and unarchiving.
//!
//! A write that has started runs to completion even if the client disconnects.

use std::sync::atomic::{AtomicU64, Ordering};

use auth::Operation;
use documents::{
    Action, DraftError, Outcome, Precondition, ServiceError, WriteError, WriteRequest, Written,
};
use hyper::header::{HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH};
use hyper::{Response, StatusCode};
use idempotency::{KeyError, StoredResponse};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer, Body, JSON};
use tidings_http::limits::Limit;
use tidings_http::{Context, blocking, upload};
use tracing::warn;
use wire::{DocPath, attachment};

use super::condition::etags;
use super::error::fault;
use super::read::{CURSOR, VERSION};
use super::{json, tags, target};
use crate::app::Call;
use crate::idempotency_key;

/// Handles POST, whose query selects the action.
pub(super) async fn change(call: Call) -> Result<Answer, Fault> {
    match (call.query.flag("append")?, call.query.flag("unarchive")?) {
        (true, false) => write(call, Action::Append).await,
        (false, true) => write(call, Action::Unarchive).await,
        _ => {
            let detail = "specify exactly one of `append` and `unarchive`";
            Err(Fault::detailed(Code::BadParameter, detail))
        }
    }
}

pub(super) async fn write(mut call: Call, action: Action) -> Result<Answer, Fault> {
    let (metadata, len_max) = match action {
        Action::Append | Action::Publish => (
            tags::read(&call)?,
            attachment::body_len_max(call.param("path")),
        ),
        Action::Archive => (Vec::new(), 0),
        Action::Unarchive => (tags::read(&call)?, 0),
    };
    let target = target(&call)?;
    if target.trailing_slash {
        let detail = "cannot write to a directory; remove the trailing slash";
        return Err(Fault::detailed(Code::BadDocument, detail));
    }
    // An unauthorised client must not make the server read a large body.
    let service = &call.app.documents;
    let permission = service.authorize(&call.principal.caller, Operation::Publish, &target.path);
    permission.map_err(fault)?;
    let upload = upload::receive(&mut call, len_max).await?;
    if action == Action::Publish && upload.bytes.is_empty() {
        let detail = "the body is empty; to restore an archived document, use POST ?unarchive";
        return Err(Fault::detailed(Code::BadDocument, detail));
    }
    let request = WriteRequest {
        action,
        path: target.path,
        body: upload.bytes,
        metadata,
        precondition: Precondition {
            version: call.query.number("expect", 0..=u64::MAX)?,
            if_match: etags(call.headers(), &IF_MATCH),
            if_none_match: etags(call.headers(), &IF_NONE_MATCH),
        },
    };
    // Only a capability token can write documents, and its keys have no former owner.
    let key = idempotency_key::read(&call)?.map(|key| key.digest());
    let permits = (call.turn().await?, upload.place);
    let (service, keys) = (call.app.documents.clone(), call.app.keys.clone());
    let (caller, body) = (call.principal.caller.clone(), request.body.clone());
    let writing = blocking::run("write a document", move || {
        let _permits = permits;
        let render = |written| render_written(&request.path, &written);
        match key {
            Some(key) => service.write_once(&caller, &request, &keys, key, |result| {
                result.map_or_else(
                    |error| render_error(&write_fault(error, &request.body)),
                    render,
                )
            }),
            None => Ok((render(service.write(&caller, &request)?), false)),
        }
    });
    let result = writing.await?;
    report_key_use(&call.context, &result);
    let (response, replayed) = result.map_err(|error| write_fault(error, &body))?;
    Ok(reply(response, replayed).into())
}

/// Counts a replay or a refused key, and logs a failure to store one.
pub(super) fn report_key_use(
    context: &Context,
    result: &Result<(StoredResponse, bool), ServiceError>,
) {
    match result {
        Ok((_, true)) => _ = context.metrics.replayed.inc(),
        Err(ServiceError::Idempotency(error @ KeyError::Full { .. })) => {
            static REFUSALS: AtomicU64 = AtomicU64::new(1);
            context.metrics.refused(Limit::IdempotencyKeys);
            let count = REFUSALS.fetch_add(1, Ordering::Relaxed);
            // A client that retries must not fill the log.
            if count.is_power_of_two() {
                warn!(count, "a write was refused: {error}");
            }
        }
        Err(ServiceError::Idempotency(error @ KeyError::Journal(_))) => warn!("{error}"),
        _ => {}
    }
}

pub(crate) fn render_written(path: &DocPath, written: &Written) -> StoredResponse {
    let (status, outcome) = match written.outcome {
        Outcome::Archived => (200, "archived"),
        Outcome::Created => (201, "created"),
        Outcome::Unarchived => (200, "unarchived"),
        Outcome::Unchanged => (200, "unchanged"),
    };
    let body = json::Written {
        cursor: written.cursor.clone(),
        hash: written.hash,
        modified: written.modified.to_string(),
        outcome,
        path: path.as_str().to_owned(),
        version: written.version,
    };
    StoredResponse {
        status,
        headers: vec![
            ("etag".to_owned(), format!("\"{}\"", written.hash)),
            (VERSION.to_string(), written.version.to_string()),
            (CURSOR.to_string(), written.cursor.to_string()),
        ],
        body: serde_json::to_string(&body).expect("all keys are strings"),
    }
}

/// Converts an error, and adds the position of the first invalid byte of `body`.
fn write_fault(error: ServiceError, body: &[u8]) -> Fault {
    if let ServiceError::Write(WriteError::Draft(DraftError::NotUtf8)) = error
        && let Some(position) = documents::describe_invalid_utf8(body)
    {
        return Fault::detailed(Code::BadDocument, format!("{error}: {position}"));
    }
    fault(error)
}

fn render_error(fault: &Fault) -> StoredResponse {
    StoredResponse {
        status: fault.code.status().as_u16(),
        headers: Vec::new(),
        body: serde_json::to_string(&fault.body()).expect("all keys are strings"),
    }
}

pub(super) fn reply(response: StoredResponse, replayed: bool) -> Response<Body> {
    let status = StatusCode::from_u16(response.status).unwrap_or(StatusCode::OK);
    let mut reply = answer::typed(status, JSON, response.body);
    let headers = reply.headers_mut();
    for (name, value) in &response.headers {
        let field = (HeaderName::try_from(name), HeaderValue::try_from(value));
        if let (Ok(name), Ok(value)) = field {
            headers.insert(name, value);
        }
    }
    idempotency_key::mark_replayed(reply, replayed)
}
