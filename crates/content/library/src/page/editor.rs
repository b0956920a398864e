//! The editor: the current version, and its conflict with a draft that only the browser has.

use askama::Template;
use auth::Operation;
use documents::{ReadError, ServiceError, Which};

use super::notice::Notice;
use super::{Content, is_document_name};
use crate::visit::Visit;
use crate::{diff, html};

#[derive(Template)]
#[template(path = "editor.html")]
struct Editor<'a> {
    text: &'a str,
    /// 0 if the document does not exist.
    version: u64,
    /// What the next version inherits.
    metadata: Vec<(&'a String, &'a String)>,
    /// The changes since the draft's version.
    conflict: Option<String>,
    can_write: bool,
    is_archived: bool,
    is_message: bool,
}

pub(super) fn render(visit: &Visit<'_>, base: Option<u64>) -> Result<Content, ServiceError> {
    if let Some(relay) = visit.library.store.as_relay() {
        let origin = relay.origin();
        return Ok(Notice::ReadOnly { origin }.titled("Read-only"));
    }
    let (current, is_archived) = match visit.fetch(Which::Current) {
        Err(ServiceError::Read(ReadError::NotFound)) if is_document_name(visit) => (None, false),
        Err(ServiceError::Read(ReadError::Archived(path))) => {
            let version = visit.library.store.current_number(&path).unwrap_or(1);
            (Some(visit.fetch(Which::Version(version))?), true)
        }
        fetched => (Some(fetched?), false),
    };
    let version = current.as_ref().map_or(0, |it| it.info.version);
    let body = current.as_ref().map_or(&[][..], |it| &it.body);
    let base = base.filter(|base| *base != version);
    let base = base.map(|base| visit.body_if_stored(base)).transpose()?;
    let metadata = current.iter().flat_map(|it| it.info.metadata.iter());
    Ok(Content {
        title: format!("Edit {}", visit.path().name()),
        body: html(&Editor {
            text: &String::from_utf8_lossy(body),
            version,
            // `agent` names the writer of one version.
            metadata: metadata.filter(|(key, _)| *key != "agent").collect(),
            conflict: base.map(|base| diff::render(&base.unwrap_or_default(), body)),
            can_write: visit.is_allowed(Operation::Publish),
            is_archived,
            is_message: visit.is_message(),
        }),
        is_wide: true,
        has_tabs: current.is_some(),
        ..Content::default()
    })
}
