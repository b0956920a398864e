//! Assembles a page from its panes, and chooses what the main pane shows.

mod document;
mod editor;
mod folder;
mod history;
mod notice;

use askama::Template;
use auth::Operation;
use documents::{ReadError, ServiceError, Which};
use wire::DocPath;

use crate::indexer::Freshness;
use crate::visit::{Anchor, Visit};
use crate::{Part, View, html, sidebar};

/// A rendered page or pane.
#[derive(Clone, Debug)]
pub struct Page {
    /// The HTTP status code.
    pub status: u16,
    /// The markup.
    pub html: String,
}

/// What the main pane shows.
#[derive(Default)]
struct Content {
    title: String,
    body: String,
    /// The outline, graph and backlinks beside the body.
    rail: String,
    is_wide: bool,
    /// True if the path is a document, whose other views are offered.
    has_tabs: bool,
    /// The document that a folder's page shows.
    introduction: Option<DocPath>,
}

#[derive(Template)]
#[template(path = "page.html")]
struct Shell<'a> {
    base: &'a str,
    title: &'a str,
    query: &'a str,
    sidebar: String,
    main: String,
    is_writable: bool,
}

#[derive(Template)]
#[template(path = "main.html")]
struct Main<'a> {
    content: &'a Content,
    /// The document whose changes the script follows, or the empty string.
    document: &'a str,
    crumbs: Vec<Anchor>,
    tabs: Vec<Tab>,
    is_stale: bool,
}

struct Tab {
    name: &'static str,
    key: char,
    href: String,
    is_current: bool,
}

pub(crate) fn render(visit: &Visit<'_>) -> Page {
    let (library, request) = (visit.library, visit.request);
    let refreshed = library.service.refresh();
    if request.part == Part::Sidebar {
        let (status, html) = match refreshed.and_then(|()| sidebar::render(visit)) {
            Ok(html) => (200, html),
            Err(_) => (503, String::new()),
        };
        return Page { status, html };
    }
    let is_available = refreshed.is_ok();
    let (status, content) = match refreshed.and_then(|()| content(visit)) {
        Ok(content) => (200, content),
        Err(error) => notice::of_error(visit, &error),
    };
    let own = is_document_name(visit).then(|| visit.path());
    let document = content.introduction.as_ref().or(own);
    let main = html(&Main {
        content: &content,
        document: document.map_or("", DocPath::as_str),
        crumbs: crumbs(visit),
        tabs: tabs(visit).filter(|_| content.has_tabs).collect(),
        is_stale: visit.freshness() != Freshness::Current,
    });
    if request.part == Part::Main {
        return Page { status, html: main };
    }
    let sidebar = is_available.then(|| sidebar::render(visit).ok());
    let html = html(&Shell {
        base: &request.base_url,
        title: &content.title,
        query: &request.search,
        sidebar: sidebar.flatten().unwrap_or_default(),
        main,
        is_writable: library.store.as_relay().is_none(),
    });
    Page { status, html }
}

fn content(visit: &Visit<'_>) -> Result<Content, ServiceError> {
    if visit.request.target.trailing_slash || visit.path().is_root() {
        return folder::render(visit);
    }
    if let Some(content) = notice::of_attachment(visit) {
        return Ok(content);
    }
    match visit.request.view {
        View::Diff(version) => history::changes(visit, version),
        View::Edit { base } => editor::render(visit, base),
        View::Graph => document::graph(visit),
        View::History { before } => history::versions(visit, before),
        View::Read => match document::render(visit, Which::Current) {
            Err(ServiceError::Read(ReadError::NotFound)) => folder::render(visit),
            content => content,
        },
        View::Version(version) => document::render(visit, Which::Version(version)),
    }
}

/// Returns true if a document could be written at the requested path.
fn is_document_name(visit: &Visit<'_>) -> bool {
    !visit.request.target.trailing_slash && visit.path().name().ends_with(".md")
}

fn crumbs(visit: &Visit<'_>) -> Vec<Anchor> {
    /// Each link repeats the path, which can have two thousand segments.
    const SHOWN_MAX: usize = 12;
    let paths = std::iter::successors(Some(visit.path().clone()), DocPath::parent);
    let paths = paths.filter(|path| !path.is_root()).take(SHOWN_MAX);
    let crumbs = paths.map(
        |path| match path == *visit.path() && is_document_name(visit) {
            true => visit.anchor(path.as_str(), path.name()),
            false => visit.anchor(&path.with_slash(), path.name()),
        },
    );
    let mut crumbs = Vec::from_iter(crumbs.chain([visit.anchor("/", "Library")]));
    crumbs.reverse();
    crumbs
}

fn tabs(visit: &Visit<'_>) -> impl Iterator<Item = Tab> {
    let current = match visit.request.view {
        View::Read => 'r',
        View::Graph => 'g',
        View::Diff(_) | View::History { .. } | View::Version(_) => 'h',
        View::Edit { .. } => 'e',
    };
    let tabs = [
        ("Read", 'r', ""),
        ("Graph", 'g', "?graph"),
        ("History", 'h', "?history"),
    ];
    let edit = visit.is_allowed(Operation::Publish);
    let tabs = tabs
        .into_iter()
        .chain(edit.then_some(("Edit", 'e', "?edit")));
    let href = visit.href(visit.path().as_str());
    tabs.map(move |(name, key, query)| Tab {
        name,
        key,
        href: format!("{href}{query}"),
        is_current: key == current,
    })
}

fn format_time(time: jiff::Timestamp) -> String {
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}
