//! What one reader may see below a directory: a page of its names, or all its documents.

use std::ops::{ControlFlow, Deref};

use wire::DocPath;

use super::Index;
use super::document::{Document, Standing};
use super::walk::{Bookmark, Reach, Walk, in_parts};
use crate::{CanRead, ListEntry, ListPage, ListRequest};

/// One page of the directory `path`; `None` if it isn't one, or if this reader may read nothing in
/// it at any depth, so that the name of a closed directory isn't confirmed. The root is always
/// there.
///
/// The cost is that of the names on the page and of what is passed over because this reader may not
/// see it.
pub(crate) fn list<I: Deref<Target = Index>>(
    look: impl Fn() -> I,
    path: &DocPath,
    request: &ListRequest,
    can_read: CanRead<'_>,
) -> Option<ListPage> {
    let start = request.after.as_deref();
    let start = start.map_or_else(Bookmark::start, Bookmark::after);
    let reach = Reach::Listed {
        archived: request.include_archived,
    };
    let mut entries = Vec::new();
    let flow = in_parts(&look, path, start, reach, |part| {
        while let Some(document) = part.next() {
            if !can_read(document.path()) {
                continue;
            }
            if entries.len() == request.page_size {
                return ControlFlow::Break(());
            }
            entries.extend(entry(part, document));
            part.leave_top();
        }
        ControlFlow::Continue(())
    })?;
    let is_shown = !entries.is_empty() || is_known(&look, path, can_read);
    is_shown.then_some(ListPage {
        entries,
        complete: flow.is_continue(),
    })
}

/// Shows the live documents below the directory `path` that a listing would name; `None` as for
/// [`list`]. Rights aren't asked for each.
pub(crate) fn visit<I: Deref<Target = Index>>(
    look: impl Fn() -> I,
    path: &DocPath,
    can_read: CanRead<'_>,
    mut show: impl FnMut(&Document),
) -> Option<()> {
    let reach = Reach::Listed { archived: false };
    if !is_known(&look, path, can_read) {
        return None;
    }
    let walked = in_parts(&look, path, Bookmark::start(), reach, |part| {
        part.for_each(&mut show);
        ControlFlow::<()>::Continue(())
    });
    walked.map(drop)
}

/// Returns the paths of the documents that pass `filter`, whatever their standing and name.
pub(crate) fn select<I: Deref<Target = Index>>(
    look: impl Fn() -> I,
    filter: impl Fn(&Document) -> bool,
) -> Vec<DocPath> {
    let mut paths = Vec::new();
    let _ = in_parts(
        &look,
        &DocPath::root(),
        Bookmark::start(),
        Reach::All,
        |part| {
            let selected = part.filter(|document| filter(document));
            paths.extend(selected.map(|document| document.path().clone()));
            ControlFlow::<()>::Continue(())
        },
    );
    paths
}

/// The entry under which a directory shows `document`, which `part` met last.
fn entry(part: &Walk<'_>, document: &Document) -> Option<ListEntry> {
    let (name, is_own) = part.top()?;
    let current = document.current();
    Some(ListEntry {
        name: name.to_owned(),
        document: is_own.then_some((current.number, current.content_hash)),
        archived: is_own && document.is_archived(),
    })
}

/// True if this reader may know that the directory exists.
fn is_known<I: Deref<Target = Index>>(
    look: &impl Fn() -> I,
    path: &DocPath,
    can_read: CanRead<'_>,
) -> bool {
    let shows = |document: &Document| {
        document.standing() != Standing::Unlinked && can_read(document.path())
    };
    let found = || {
        in_parts(
            look,
            path,
            Bookmark::start(),
            Reach::All,
            |part| match part.any(shows) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            },
        )
    };
    path.is_root() || found().is_some_and(|flow| flow.is_break())
}
