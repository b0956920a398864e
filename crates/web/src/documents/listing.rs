//! A directory's entries and a document's history, as JSON.

use auth::Operation;
use documents::{ListRequest, VersionsRequest};
use hyper::header::HeaderValue;
use hyper::{Response, StatusCode};
use serde::Serialize;
use source::{Code, Fault};
use tidings_http::answer::{self, Body};
use wire::attachment::is_attachment;
use wire::{Cursor, DocPath, ListCursor, limits};

use super::error::{directory_fault, fault};
use super::json;
use super::read::CURSOR;
use crate::app::Call;

/// What is in the directory `path`.
pub(super) fn directory(
    call: &Call,
    path: &DocPath,
    cursor: &Cursor,
) -> Result<Response<Body>, Fault> {
    let (service, caller) = (&call.app.documents, &call.principal.caller);
    service
        .check_directory(caller, path)
        .map_err(directory_fault)?;
    let include_archived = call.query.flag("archived")?;
    let after = call
        .query
        .one("cursor")?
        .map(|text| ListCursor::decode_for(text, path, include_archived))
        .transpose()
        .map_err(|fault| Fault::detailed(Code::BadParameter, fault.to_string()))?
        .map(|cursor| cursor.after);
    let request = ListRequest {
        page_size: page_size(call)?,
        after,
        include_archived,
        include_attachments: call.query.flag("attachments")?,
    };
    let page = service.list(caller, path, &request).map_err(fault)?;
    let last = page.entries.last().filter(|_| !page.complete);
    let next = last.map(|last| {
        let after = last.name.clone();
        let path = path.clone();
        ListCursor {
            path,
            include_archived,
            after,
        }
        .encode()
    });
    let entries = page.entries.into_iter().map(|entry| json::Entry {
        archived: entry.document.map(|_| entry.archived),
        hash: entry.document.map(|(_, hash)| hash),
        kind: match entry.document {
            None => "directory",
            Some(_) if is_attachment(&entry.name) => "attachment",
            Some(_) => "document",
        },
        name: entry.name,
        version: entry.document.map(|(version, _)| version),
    });
    let listing = json::Listing {
        cursor: cursor.clone(),
        entries: entries.collect(),
        next,
        path: path.with_slash(),
    };
    Ok(at(cursor, &listing))
}

/// The versions of the document at `path`, newest first.
pub(super) fn history(
    call: &Call,
    path: &DocPath,
    cursor: &Cursor,
) -> Result<Response<Body>, Fault> {
    let (service, caller) = (&call.app.documents, &call.principal.caller);
    let permission = service.authorize(caller, Operation::Read, path);
    permission.map_err(fault)?;
    let before = call.query.number("cursor", 1..=u64::MAX)?;
    let request = VersionsRequest {
        page_size: page_size(call)?,
        before,
    };
    let page = service.versions(caller, path, &request).map_err(fault)?;
    let last = page.versions.last().filter(|_| !page.complete);
    let versions = page.versions.iter();
    let versions = versions.map(|&(version, modified, hash)| json::Version {
        hash,
        modified: modified.to_string(),
        version,
    });
    let history = json::History {
        archived: page.archived,
        chain_valid: page.chain_valid,
        current: page.current,
        cursor: cursor.clone(),
        next: last.map(|(version, ..)| version.to_string()),
        path: path.as_str().to_owned(),
        total: page.total,
        versions: versions.collect(),
    };
    Ok(at(cursor, &history))
}

fn page_size(call: &Call) -> Result<usize, Fault> {
    let most = limits::PAGE_ENTRIES_MAX;
    let asked = call.query.number("page_size", 1..=most as u64)?;
    Ok(asked
        .and_then(|size| usize::try_from(size).ok())
        .unwrap_or(most))
}

/// `value` with the position at which it is true.
pub(super) fn at(cursor: &Cursor, value: &impl Serialize) -> Response<Body> {
    let mut reply = answer::json(StatusCode::OK, value);
    if let Ok(cursor) = HeaderValue::try_from(cursor.to_string()) {
        reply.headers_mut().insert(CURSOR, cursor);
    }
    reply
}
