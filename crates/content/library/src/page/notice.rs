//! Pages that explain why there is no document to show.

#![allow(unused_qualifications, reason = "askama generates them for an enum")]

use askama::Template;
use auth::Operation;
use documents::{ReadError, ServiceError, Unavailable};
use wire::attachment::is_attachment;

use super::{Content, is_document_name};
use crate::comments::without_comments;
use crate::visit::{Anchor, Visit, stem};
use crate::{Part, View, html};

/// Documents that the not-found page suggests.
const SUGGESTIONS: usize = 5;

#[derive(Template)]
#[template(path = "notice.html")]
pub(super) enum Notice {
    Archived {
        href: String,
        is_message: bool,
    },
    /// For a browser that could not send its token when it asked for the file itself.
    Attachment {
        link: Anchor,
    },
    Denied {
        has_token: bool,
    },
    Empty {
        can_write: bool,
    },
    NoVersion {
        href: String,
        version: u64,
    },
    NotFound {
        path: String,
        /// The URL of the editor, if the caller can write there.
        create: Option<String>,
        similar: Vec<Anchor>,
    },
    ReadOnly {
        origin: String,
    },
    Unavailable {
        reason: String,
    },
}

impl Notice {
    pub(super) fn titled(&self, title: &str) -> Content {
        Content {
            title: title.to_owned(),
            body: html(self),
            ..Content::default()
        }
    }
}

/// Returns a page with a link to the requested path, if that is a readable attachment.
pub(super) fn of_attachment(visit: &Visit<'_>) -> Option<Content> {
    let path = visit.path();
    let exists = is_attachment(path.name())
        && visit.request.part == Part::Main
        && visit
            .with_catalog(|catalog, can_read| can_read(path) && catalog.attachments.contains(path));
    let link = exists.then(|| visit.anchor(path.as_str(), path.name()))?;
    Some(Notice::Attachment { link }.titled(path.name()))
}

/// Returns the status code and page for `error`.
pub(super) fn of_error(visit: &Visit<'_>, error: &ServiceError) -> (u16, Content) {
    let href = visit.href(visit.path().as_str());
    let unavailable = |reason: &str| {
        let reason = reason.to_owned();
        (503, Notice::Unavailable { reason }.titled("Unavailable"))
    };
    match error {
        ServiceError::Denied(_) => {
            let has_token = !visit.request.caller.is_anonymous();
            let status = if has_token { 403 } else { 401 };
            (status, Notice::Denied { has_token }.titled("Protected"))
        }
        ServiceError::Read(ReadError::Archived(_)) => {
            let is_message = visit.is_message();
            (
                410,
                Notice::Archived { href, is_message }.titled("Archived"),
            )
        }
        ServiceError::Read(ReadError::NotFound) => {
            (404, not_found(visit, href).titled("Not found"))
        }
        ServiceError::Read(ReadError::Unavailable(cause @ Unavailable::Disabled)) => {
            unavailable(&cause.to_string())
        }
        _ => unavailable("The store could not be read. The server’s log has the cause."),
    }
}

fn not_found(visit: &Visit<'_>, href: String) -> Notice {
    if let View::Diff(version) | View::Version(version) = visit.request.view {
        return Notice::NoVersion { href, version };
    }
    let words = stem(visit.path().name()).replace(['-', '_'], " ");
    let found = visit.lookup(&words);
    let rows = found.iter().flat_map(|it| &it.matches.rows);
    let similar = rows.map(|row| visit.anchor(row.path.as_str(), without_comments(&row.title)));
    let can_create = is_document_name(visit) && visit.is_allowed(Operation::Publish);
    Notice::NotFound {
        path: visit.path().to_string(),
        create: can_create.then(|| href + "?edit"),
        similar: similar.take(SUGGESTIONS).collect(),
    }
}
