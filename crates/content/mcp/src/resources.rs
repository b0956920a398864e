//! Listing and reading resources.

use std::collections::VecDeque;

use hyper::header::CONTENT_TYPE;
use rmcp::model::{ListResourcesResult, MetaObject, Resource, ResourceContents, ResourceTemplate};
use rows::QueryInfo;
use serde::Deserialize;
use serde_json::Map;
use source::{Code, Fault};
use wire::{DocPath, ListCursor, Target};

use crate::api::Api;
use crate::limits::{PAGE_LISTINGS_MAX, PAGE_RESOURCES_MAX};
use crate::uri::{self, DOCUMENTS, QUERIES, SEARCH};

const JSON: &str = "application/json";
const MARKDOWN: &str = "text/markdown";

pub(crate) async fn read(api: &Api, uri: &str) -> Result<ResourceContents, Fault> {
    let response = api.get(&uri::Resource::parse(uri)?.target).await?;
    let headers = response.headers();
    let is_json = headers.get(CONTENT_TYPE).is_some_and(|it| it == JSON);
    let contents = ResourceContents::text(String::from_utf8_lossy(response.body()), uri);
    let contents = contents.with_mime_type(if is_json { JSON } else { MARKDOWN });
    let version = headers.get("tidings-version");
    let Some(version) = version.and_then(|it| it.to_str().ok()?.parse::<u64>().ok()) else {
        return Ok(contents);
    };
    let meta = Map::from_iter([("tidings/version".to_owned(), version.into())]);
    Ok(contents.with_meta(MetaObject(meta)))
}

pub(crate) fn templates(api: &Api) -> Result<Vec<ResourceTemplate>, Fault> {
    let mut templates = vec![
        ResourceTemplate::new(format!("{DOCUMENTS}/{{+path}}"), "document")
            .with_description("A Markdown document, or a folder if the path ends with a slash."),
        ResourceTemplate::new(format!("{SEARCH}{{?q,tag,in,limit}}"), "search")
            .with_description("The documents whose title or tags match `q`, below the folder `in`.")
            .with_mime_type(JSON),
    ];
    for query in api.queries()?.iter().filter(|it| !it.params.is_empty()) {
        let params: Vec<_> = query.params.iter().map(|it| &*it.name).collect();
        let uri = format!("{QUERIES}{}{{?{}}}", query.name, params.join(","));
        let template = ResourceTemplate::new(uri, &query.name).with_description(describe(query));
        templates.push(template.with_mime_type(JSON));
    }
    Ok(templates)
}

pub(crate) fn describe(query: &QueryInfo) -> String {
    let columns = query.columns.iter();
    let columns: Vec<_> = columns
        .map(|it| format!("{} ({})", it.name, it.kind))
        .collect();
    let (name, columns) = (&query.name, columns.join(", "));
    let generated =
        format!("The current rows of the database query `{name}`, with the columns {columns}.");
    with_description(query.description.as_deref(), generated)
}

/// Puts a declaration's own description before the generated one.
pub(crate) fn with_description(declared: Option<&str>, generated: String) -> String {
    match declared {
        Some(declared) => format!("{declared}\n\n{generated}"),
        None => generated,
    }
}

/// Lists the queries that need no parameters, and then the folders and documents, depth first.
/// A page's cursor is its last path, so it stays valid while documents change.
pub(crate) async fn list(api: &Api, cursor: Option<&str>) -> Result<ListResourcesResult, Fault> {
    let mut page = ListResourcesResult::default();
    if cursor.is_none() {
        let queries = api.queries()?.into_iter();
        for query in queries.filter(|it| it.params.iter().all(|it| it.optional)) {
            let resource = Resource::new(format!("{QUERIES}{}", query.name), &query.name);
            let resource = resource.with_description(describe(&query));
            page.resources.push(resource.with_mime_type(JSON));
        }
    }
    let mut walk = Walk::after(cursor.unwrap_or("/"))?;
    while let Some(path) = walk.next(api).await? {
        let kind = if path.ends_with('/') { JSON } else { MARKDOWN };
        let resource = Resource::new(uri::of_path(&path), &path);
        page.resources.push(resource.with_mime_type(kind));
        if page.resources.len() >= PAGE_RESOURCES_MAX || walk.listings >= PAGE_LISTINGS_MAX {
            page.next_cursor = Some(path);
            break;
        }
    }
    Ok(page)
}

/// A depth-first traversal of the folders that the caller can read.
struct Walk {
    /// From the root to the current folder.
    stack: Vec<Folder>,
    listings: usize,
}

struct Folder {
    path: DocPath,
    listing: Listing,
}

#[derive(Default, Deserialize)]
struct Listing {
    entries: VecDeque<Entry>,
    /// The cursor of the page that follows `entries`; empty for the first page.
    next: Option<String>,
}

#[derive(Deserialize)]
struct Entry {
    kind: String,
    name: String,
}

impl Walk {
    fn after(path: &str) -> Result<Self, Fault> {
        let invalid = |_| Fault::detailed(Code::BadParameter, "`cursor` is not from this list");
        let target = Target::parse(path.as_bytes()).map_err(invalid)?;
        let (mut path, mut stack) = (target.path, Vec::new());
        if target.trailing_slash {
            stack.push(Folder::new(path.clone(), String::new()));
        }
        while let Some(parent) = path.parent() {
            let cursor = ListCursor {
                path: parent.clone(),
                include_archived: false,
                after: path.name().to_owned(),
            };
            stack.push(Folder::new(parent.clone(), cursor.encode()));
            path = parent;
        }
        stack.reverse();
        Ok(Self { stack, listings: 0 })
    }

    /// The next path. A folder's ends with a slash.
    async fn next(&mut self, api: &Api) -> Result<Option<String>, Fault> {
        while let Some(folder) = self.stack.last_mut() {
            if let Some(entry) = folder.listing.entries.pop_front() {
                let path = folder.path.child(&entry.name).map_err(|_| Code::Internal)?;
                if entry.kind == "document" {
                    return Ok(Some(path.as_str().to_owned()));
                }
                self.stack.push(Folder::new(path.clone(), String::new()));
                return Ok(Some(path.with_slash()));
            }
            let Some(cursor) = folder.listing.next.take() else {
                self.stack.pop();
                continue;
            };
            let cursor = Some(("cursor", cursor)).filter(|(_, it)| !it.is_empty());
            let target = uri::document_target(&folder.path.with_slash());
            self.listings += 1;
            folder.listing = match api.get_json(&(target + &uri::query_string(cursor))).await {
                Err(fault) if fault.code.is_denial() => Listing::default(),
                listing => listing?,
            };
        }
        Ok(None)
    }
}

impl Folder {
    const fn new(path: DocPath, cursor: String) -> Self {
        let listing = Listing {
            entries: VecDeque::new(),
            next: Some(cursor),
        };
        Self { path, listing }
    }
}
