//! A document's versions, and what each of them changed.

use askama::Template;
use documents::{ServiceError, VersionsRequest, Which};

use super::{Content, format_time};
use crate::limits::ENTRIES_MAX;
use crate::visit::Visit;
use crate::{diff, html};

#[derive(Template)]
#[template(path = "history.html")]
struct History {
    href: String,
    versions: Vec<(u64, String)>,
    next: Option<u64>,
}

#[derive(Template)]
#[template(path = "changes.html")]
struct Changes<'a> {
    href: String,
    version: u64,
    modified: String,
    agent: Option<&'a String>,
    is_predecessor_gone: bool,
    diff: String,
}

pub(super) fn versions(visit: &Visit<'_>, before: Option<u64>) -> Result<Content, ServiceError> {
    let request = VersionsRequest {
        page_size: ENTRIES_MAX,
        before,
    };
    let service = &visit.library.service;
    let page = service.versions(&visit.request.caller, visit.path(), &request)?;
    let versions = page.versions.iter();
    let last = page.versions.last().filter(|_| !page.complete);
    Ok(Content {
        title: format!("History of {}", visit.path().name()),
        body: html(&History {
            href: visit.href(visit.path().as_str()),
            versions: versions.map(|it| (it.0, format_time(it.1))).collect(),
            next: last.map(|(version, ..)| *version),
        }),
        has_tabs: true,
        ..Content::default()
    })
}

pub(super) fn changes(visit: &Visit<'_>, version: u64) -> Result<Content, ServiceError> {
    let new = visit.fetch(Which::Version(version))?;
    let old = visit.body_if_stored(version.saturating_sub(1))?;
    Ok(Content {
        title: format!("Changes to {}", visit.path().name()),
        body: html(&Changes {
            href: visit.href(visit.path().as_str()),
            version,
            modified: format_time(new.info.modified),
            agent: new.info.metadata.get("agent"),
            is_predecessor_gone: old.is_none(),
            diff: diff::render(&old.unwrap_or_default(), &new.body),
        }),
        is_wide: true,
        has_tabs: true,
        ..Content::default()
    })
}
