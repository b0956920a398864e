//! One request's access to the library: every read applies the caller's permissions.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::sync::Arc;

use auth::Operation;
use documents::{Fetched, ListPage, ListRequest, Lookup, LookupPage, LookupRequest};
use documents::{ReadError, ServiceError, Which};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use wire::DocPath;
use wire::attachment::is_attachment_or_version;

use crate::catalog::Catalog;
use crate::embed::Expansion;
use crate::indexer::{self, Freshness, Patience};
use crate::limits::{ENTRIES_MAX, OPEN_FOLDERS_MAX, RESULTS_MAX};
use crate::markdown::Markup;
use crate::sanitize::{Embed, Target};
use crate::{Library, Request, SearchPage, SearchQuery};

/// What remains is literal in a URL and in an HTML attribute.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// A hyperlink.
pub(crate) struct Anchor {
    pub(crate) href: String,
    pub(crate) text: String,
}

pub(crate) struct Visit<'a> {
    pub(crate) library: &'a Library,
    pub(crate) request: &'a Request,
    /// Set by the first use of the catalog.
    freshness: OnceCell<Freshness>,
}

impl<'a> Visit<'a> {
    pub(crate) const fn new(library: &'a Library, request: &'a Request) -> Self {
        Self {
            library,
            request,
            freshness: OnceCell::new(),
        }
    }

    pub(crate) const fn path(&self) -> &'a DocPath {
        &self.request.target.path
    }

    pub(crate) fn href(&self, path: &str) -> String {
        format!("{}/library{}", self.request.base_url, encode(path))
    }

    pub(crate) fn anchor(&self, path: &str, text: impl Into<String>) -> Anchor {
        Anchor {
            href: self.href(path),
            text: text.into(),
        }
    }

    pub(crate) fn is_allowed(&self, operation: Operation) -> bool {
        let (service, caller) = (&self.library.service, &self.request.caller);
        service.authorize(caller, operation, self.path()).is_ok()
    }

    /// True if the page is a mailbox message, whose task would run again if it were restored.
    pub(crate) fn is_message(&self) -> bool {
        let segments = Vec::from_iter(self.path().segments());
        matches!(segments[..], ["agents", _, "inbox", _])
    }

    /// Returns the folder that the tree and the search cover: the outermost one around the page
    /// that the caller can read. Where everything is protected, a token may open only a part.
    pub(crate) fn root(&self) -> DocPath {
        let (service, caller) = (&self.library.service, &self.request.caller);
        let is_readable = |it: &DocPath| service.authorize(caller, Operation::Read, it).is_ok();
        let mut names = self.path().segments();
        let child = |folder: &DocPath| folder.child(names.next()?).ok();
        let folders = std::iter::successors(Some(DocPath::root()), child);
        let found = folders.take(OPEN_FOLDERS_MAX).find(is_readable);
        found.unwrap_or_else(DocPath::root)
    }

    /// Reads the requested document. An attachment is not one.
    pub(crate) fn fetch(&self, which: Which) -> Result<Fetched, ServiceError> {
        let service = &self.library.service;
        if is_attachment_or_version(self.path().as_str()) {
            service.authorize(&self.request.caller, Operation::Read, self.path())?;
            return Err(ServiceError::Read(ReadError::NotFound));
        }
        service.fetch(&self.request.caller, self.path(), which)
    }

    /// Reads a version that retention may have removed. Version 0 is empty.
    pub(crate) fn body_if_stored(&self, version: u64) -> Result<Option<Vec<u8>>, ServiceError> {
        if version == 0 {
            return Ok(Some(Vec::new()));
        }
        match self.fetch(Which::Version(version)) {
            Err(ServiceError::Read(ReadError::NotFound)) => Ok(None),
            fetched => Ok(Some(fetched?.body.into())),
        }
    }

    pub(crate) fn list(
        &self,
        folder: &DocPath,
        after: Option<String>,
    ) -> Result<Arc<ListPage>, ServiceError> {
        let (service, caller) = (&self.library.service, &self.request.caller);
        let key = (caller.clone(), folder.clone(), after.clone());
        let request = ListRequest {
            page_size: ENTRIES_MAX,
            after,
            include_archived: false,
            include_attachments: false,
        };
        let list = || service.list(caller, folder, &request);
        self.library.listings.get(service, key, list)
    }

    /// Looks for `query` in titles and tags, which needs no index. Returns `None` after any error.
    pub(crate) fn lookup(&self, query: &str) -> Option<LookupPage> {
        let request = LookupRequest {
            query,
            ..LookupRequest::default()
        };
        let lookup = Lookup::parse(request).ok()?;
        let service = &self.library.service;
        service
            .lookup(&self.request.caller, &self.root(), &lookup)
            .ok()
    }

    /// Runs the request's search, which `query` is the parsed form of.
    pub(crate) fn search(&self, query: &SearchQuery) -> Result<Arc<SearchPage>, ServiceError> {
        let (library, caller) = (self.library, &self.request.caller);
        let root = self.root();
        let key = (caller.clone(), root.clone(), self.request.search.clone());
        let search = || library.search(caller, &root, query, &Lookup::all(RESULTS_MAX));
        let page = library
            .searches
            .get(&library.service, key.clone(), search)?;
        if page.is_indexing {
            library.searches.forget(&key);
        }
        Ok(page)
    }

    /// Runs `query` on the link index, with the caller's read filter.
    pub(crate) fn with_catalog<T>(
        &self,
        query: impl FnOnce(&Catalog, views::CanRead<'_>) -> T,
    ) -> T {
        let indexer = &self.library.indexer;
        self.freshness
            .get_or_init(|| indexer.catch_up(Patience::PAGE));
        let can_read = self.library.service.read_filter(&self.request.caller);
        query(&indexer.index().read(), &can_read)
    }

    /// How current the link index was, if this request used it.
    pub(crate) fn freshness(&self) -> Freshness {
        self.freshness.get().copied().unwrap_or(Freshness::Current)
    }

    /// Completes the links and embeds of a rendered document.
    pub(crate) fn html(&self, source: &DocPath, markup: &Markup) -> String {
        Expansion::run(self, source, markup)
    }

    /// Completes the links, and returns where the embeds go. An unreadable document is missing.
    pub(crate) fn fill_links<'m>(
        &self,
        source: &DocPath,
        markup: &'m Markup,
    ) -> (String, Vec<Embed<'m>>) {
        self.with_catalog(|catalog, can_read| {
            // Either query can visit thousands of documents, and a link can be repeated as often.
            let (mut targets, mut folders) = (HashMap::new(), HashMap::new());
            let mut files = HashMap::new();
            markup.html.fill(|slot| {
                if let Some(reference) = &slot.attachment {
                    let resolve = || catalog.attachments.resolve(source, reference, can_read);
                    if let Some((path, version)) = files.entry(reference).or_insert_with(resolve) {
                        let url = self.href(path.as_str()) + &reference.url_suffix(*version);
                        return Target::Attachment(url);
                    }
                    if reference.is_image {
                        return Target::MissingAttachment;
                    }
                }
                let resolve = || catalog.links.resolve(source, &slot.link, can_read);
                let found = targets.entry(&slot.link).or_insert_with(resolve);
                let is_folder = || catalog.is_folder(&slot.fallback, can_read);
                let is_missing = found.is_none()
                    && self.freshness() != Freshness::Building
                    && !indexer::is_hidden(&slot.fallback)
                    && !*folders.entry(&slot.fallback).or_insert_with(is_folder);
                let path = found.as_ref().unwrap_or(&slot.fallback);
                let url = self.href(path.as_str()) + &slot.fragment;
                if !is_missing {
                    Target::Document(url)
                } else if slot.attachment.is_some() {
                    Target::MissingAttachment
                } else {
                    Target::MissingDocument(url)
                }
            })
        })
    }
}

/// Percent-encodes a path, a query value or a fragment.
pub(crate) fn encode(text: &str) -> PercentEncode<'_> {
    utf8_percent_encode(text, ENCODED)
}

/// Returns a file name without `.md`.
pub(crate) fn stem(name: &str) -> &str {
    let stem = name.strip_suffix(".md").filter(|stem| !stem.is_empty());
    stem.unwrap_or(name)
}
