//! The sidebar: the folder tree, or the results of a search.

use askama::Template;
use auth::Operation;
use documents::{ListEntry, ListPage, ReadError, ServiceError, Which};
use wire::DocPath;

use crate::limits::OPEN_FOLDERS_MAX;
use crate::visit::{Anchor, Visit, encode, stem};
use crate::{Part, SearchQuery, html};

#[derive(Template)]
#[template(path = "tree.html")]
struct Tree {
    rows: Vec<TreeRow>,
    more: Option<String>,
}

struct TreeRow {
    link: Anchor,
    is_current: bool,
    folder: Option<DocPath>,
    /// The HTML of an expanded folder.
    children: Option<String>,
}

#[derive(Template)]
#[template(path = "results.html")]
struct Results<'a> {
    summary: String,
    rows: Vec<ResultRow<'a>>,
    is_stale: bool,
}

struct ResultRow<'a> {
    link: Anchor,
    is_current: bool,
    path: &'a DocPath,
    tags: &'a [String],
    excerpt: &'a [(String, bool)],
}

/// Fails if the store is unavailable. A caller who can read nothing gets an empty sidebar.
pub(crate) fn render(visit: &Visit<'_>) -> Result<String, ServiceError> {
    let mut open = match visit.request.part {
        Part::Sidebar => visit.request.open.clone(),
        _ => std::iter::successors(Some(visit.path().clone()), DocPath::parent).collect(),
    };
    open.truncate(OPEN_FOLDERS_MAX);
    match visit.request.search.is_empty() {
        true => tree(visit, &visit.root(), &open),
        false => results(visit),
    }
}

fn tree(visit: &Visit<'_>, folder: &DocPath, open: &[DocPath]) -> Result<String, ServiceError> {
    let page = match visit.list(folder, None) {
        Err(ServiceError::Denied(_)) if visit.is_allowed(Operation::Read) => None,
        Err(ServiceError::Denied(_) | ServiceError::Read(ReadError::NotFound)) => {
            return Ok(String::new());
        }
        page => Some(page?),
    };
    let listed = page.iter().flat_map(|page| sorted(page));
    let mut entries = Vec::from_iter(listed.map(|entry| (&*entry.name, entry.document.is_none())));
    entries.extend(unlisted_entry(visit, folder, page.as_deref()));
    let mut rows = Vec::new();
    for (name, is_folder) in entries {
        let Ok(path) = folder.child(name) else {
            continue;
        };
        let is_open = is_folder && open.contains(&path);
        rows.push(TreeRow {
            link: match is_folder {
                true => visit.anchor(&path.with_slash(), name),
                false => visit.anchor(path.as_str(), stem(name)),
            },
            is_current: path == *visit.path(),
            children: is_open.then(|| tree(visit, &path, open)).transpose()?,
            folder: is_folder.then_some(path),
        });
    }
    let more = page.and_then(|page| next_page(visit, folder, &page));
    Ok(html(&Tree { rows, more }))
}

/// Returns the entry that leads to the open document or folder, if the first `page` of `folder`
/// ends before it, or if the caller cannot list `folder`.
fn unlisted_entry<'a>(
    visit: &Visit<'a>,
    folder: &DocPath,
    page: Option<&ListPage>,
) -> Option<(&'a str, bool)> {
    let path = Some(visit.path()).filter(|path| path.is_below(folder))?;
    let mut rest = path.segments().skip(folder.segments().count());
    let name = rest.next()?;
    let Some(page) = page else {
        return Some((
            name,
            rest.next().is_some() || visit.list(path, None).is_ok(),
        ));
    };
    let last = page.entries.last().filter(|_| !page.complete)?;
    let is_beyond = name > last.name.as_str() && visit.fetch(Which::Current).is_ok();
    is_beyond.then(|| (name, rest.next().is_some()))
}

/// Returns the entries of a page, folders first, in alphabetical order.
pub(crate) fn sorted(page: &ListPage) -> impl Iterator<Item = &ListEntry> {
    let mut entries = Vec::from_iter(&page.entries);
    entries.sort_by_cached_key(|it| (it.document.is_some(), stem(&it.name).to_lowercase()));
    entries.into_iter()
}

/// Returns the URL of the entries that follow `page`, if there are any.
pub(crate) fn next_page(visit: &Visit<'_>, folder: &DocPath, page: &ListPage) -> Option<String> {
    let last = page.entries.last().filter(|_| !page.complete)?;
    let href = visit.href(&folder.with_slash());
    Some(format!("{href}?after={}", encode(&last.name)))
}

fn results(visit: &Visit<'_>) -> Result<String, ServiceError> {
    let message = |summary: String| {
        Ok(html(&Results {
            summary,
            rows: Vec::new(),
            is_stale: false,
        }))
    };
    let found = match SearchQuery::parse(&visit.request.search).map(|query| visit.search(&query)) {
        Err(error) => return message(error.to_string()),
        Ok(Err(ServiceError::Denied(_) | ServiceError::Read(ReadError::NotFound))) => {
            return message("Searching needs a token that can read this folder.".to_owned());
        }
        Ok(found) => found?,
    };
    let rows = found.hits.iter().map(|(row, excerpt)| ResultRow {
        link: visit.anchor(row.path.as_str(), stem(&row.title)),
        is_current: row.path == *visit.path(),
        path: &row.path,
        tags: &row.tags,
        excerpt: &excerpt.parts,
    });
    let summary = match rows.len() {
        _ if found.is_indexing => "Indexing; more results may follow…".to_owned(),
        0 => "No document matches.".to_owned(),
        1 => "1 result".to_owned(),
        count if found.is_cut_off => format!("The first {count} results"),
        count => format!("{count} results"),
    };
    Ok(html(&Results {
        summary,
        rows: rows.collect(),
        is_stale: found.is_indexing,
    }))
}
