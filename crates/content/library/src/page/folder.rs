//! A folder's entries, below its `index.md` or `README.md`.

use askama::Template;
use auth::Operation;
use documents::{ServiceError, Which};
use wire::DocPath;

use super::Content;
use super::notice::Notice;
use crate::visit::{Anchor, Visit, stem};
use crate::{html, sidebar};

const INTRODUCTIONS: [&str; 2] = ["index.md", "README.md"];

#[derive(Template)]
#[template(path = "folder.html")]
struct Folder<'a> {
    name: &'a str,
    introduction: String,
    entries: Vec<Anchor>,
    next: Option<String>,
}

pub(super) fn render(visit: &Visit<'_>) -> Result<Content, ServiceError> {
    let (folder, after) = (visit.path(), &visit.request.after);
    let page = visit.list(folder, after.clone())?;
    if page.entries.is_empty() && after.is_none() && folder.is_root() {
        let can_write = visit.is_allowed(Operation::Publish);
        return Ok(Notice::Empty { can_write }.titled("Library"));
    }
    let entries = visit.with_catalog(|catalog, _| {
        let entries = sidebar::sorted(&page).filter_map(|entry| {
            let path = folder.child(&entry.name).ok()?;
            Some(match entry.document {
                Some(_) => visit.anchor(path.as_str(), stem(catalog.title(&path))),
                None => visit.anchor(&path.with_slash(), format!("{}/", entry.name)),
            })
        });
        entries.collect()
    });
    let name = folder.segments().next_back().unwrap_or("Library");
    let introduction = after.is_none().then(|| introduction(visit));
    let (source, introduction) = introduction.flatten().unzip();
    Ok(Content {
        title: name.to_owned(),
        body: html(&Folder {
            name,
            introduction: introduction.unwrap_or_default(),
            entries,
            next: sidebar::next_page(visit, folder, &page),
        }),
        introduction: source,
        ..Content::default()
    })
}

fn introduction(visit: &Visit<'_>) -> Option<(DocPath, String)> {
    let (library, caller) = (visit.library, &visit.request.caller);
    let fetched = INTRODUCTIONS.iter().find_map(|name| {
        let path = visit.path().child(name).ok()?;
        library.service.fetch(caller, &path, Which::Current).ok()
    })?;
    let html = visit.html(&fetched.path, &library.renders.render(&fetched).markup);
    Some((fetched.path, html))
}
