//! The links of a document, for programs.

use auth::Caller;
use documents::{ReadError, ServiceError};
use views::Destination;
use wire::DocPath;

use crate::Library;
use crate::catalog::Catalog;
use crate::indexer::{Freshness, Patience};
use crate::limits::LINKS_LISTED_MAX;

/// A document and its neighbours, as far as the caller can read them.
#[derive(Clone, Debug)]
pub struct DocumentLinks {
    /// The document.
    pub path: DocPath,
    /// The text after the `#` of the wiki name that was resolved.
    pub heading: Option<String>,
    /// The paths and titles of the documents that it links to.
    pub outgoing: Vec<(DocPath, String)>,
    /// The paths and titles of the documents that link to it.
    pub backlinks: Vec<(DocPath, String)>,
    /// True if [`LINKS_LISTED_MAX`] cut off a list.
    pub is_cut_off: bool,
    /// True if the index lacked documents or changes, so that the request should be repeated.
    pub is_indexing: bool,
}

impl Library {
    /// Returns the links of the document that `name` leads to as a wiki link in `source`, or of
    /// `source` itself for an empty name. `None` means that the index is not ready to tell.
    pub fn links(
        &self,
        caller: &Caller,
        source: &DocPath,
        name: &str,
    ) -> Result<Option<DocumentLinks>, ServiceError> {
        let source = &self.service.locate(caller, source)?;
        let not_found = || ServiceError::Read(ReadError::NotFound);
        let name = name.trim().trim_start_matches('!');
        let name = name.trim_start_matches("[[").trim_end_matches("]]");
        // In a table, the bar before a link's text is escaped.
        let name = name
            .split('|')
            .next()
            .unwrap_or_default()
            .trim_end_matches('\\');
        let destination = Destination::wiki(source, name).ok_or_else(not_found)?;

        let is_indexing = self.indexer.catch_up(Patience::REQUEST) != Freshness::Current;
        let can_read = self.service.read_filter(caller);
        let catalog = self.indexer.index().read();
        let Some(path) = catalog.links.resolve(source, &destination.link, &can_read) else {
            return if is_indexing {
                Ok(None)
            } else {
                Err(not_found())
            };
        };
        let outgoing = catalog.links.outgoing(&path, &can_read);
        let backlinks = catalog
            .links
            .first_backlinks(&path, LINKS_LISTED_MAX + 1, &can_read);
        Ok(Some(DocumentLinks {
            path,
            heading: destination.fragment,
            is_cut_off: outgoing.len().max(backlinks.len()) > LINKS_LISTED_MAX,
            outgoing: titled(&catalog, &outgoing),
            backlinks: titled(&catalog, &backlinks),
            is_indexing,
        }))
    }
}

fn titled(catalog: &Catalog, paths: &[DocPath]) -> Vec<(DocPath, String)> {
    let paths = paths.iter().take(LINKS_LISTED_MAX);
    paths
        .map(|path| (path.clone(), catalog.title(path).to_owned()))
        .collect()
}
