//! Documents as live web pages, with the search and link indexes that the API also uses.
//!
//! The server renders every page, as a main pane and a sidebar. The script in `assets` follows the
//! documents over the sync protocol, fetches a pane again after a change, and patches it in place.
//!
//! Markdown is rendered once per version, for all callers. Whatever depends on the caller's
//! permissions, including where a link leads, is added per request. Methods block, and this crate
//! knows nothing of HTTP but status codes.

mod attachment;
mod block_id;
mod callout;
mod caption;
mod catalog;
mod comments;
mod diff;
mod embed;
mod formatter;
mod graph;
mod highlight;
mod html_cost;
mod indexer;
pub mod limits;
mod links;
mod markdown;
mod math;
mod memo;
mod moving;
mod page;
mod relink;
mod render_cache;
mod request;
mod sanitize;
mod search;
mod sidebar;
mod visit;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use auth::{Authority, Caller};
use documents::{ListPage, Lookup, Service, ServiceError, Store, Summary, Which};
use prometheus_client::registry::Registry;
use wire::DocPath;

use crate::catalog::SharedCatalog;
use crate::indexer::Indexer;
use crate::memo::Memo;
use crate::render_cache::RenderCache;
use crate::search::Search;
use crate::visit::Visit;

pub use links::DocumentLinks;
pub use moving::MoveReport;
pub use page::Page;
pub use request::{Part, Request, View};
pub use search::{Excerpt, Location, QueryTooLong, SearchPage, SearchQuery};

/// The names and paths of the server's pages, starting with the library.
pub const NAVIGATION: [(&str, &str); 3] = [
    ("Console", "/console"),
    ("API", "/v1/docs"),
    ("Library", "/library/"),
];

/// Renders the pages of one store. It does no work until the first page is requested.
#[derive(Debug)]
pub struct Library {
    service: Service,
    store: Arc<dyn Store>,
    indexer: Indexer<SharedCatalog>,
    search: Search,
    renders: RenderCache,
    /// By directory and the name to start after.
    listings: Memo<(Caller, DocPath, Option<String>), ListPage>,
    /// By directory and query.
    searches: Memo<(Caller, DocPath, String), SearchPage>,
    /// Held during a move, so that two moves neither copy one note nor undo each other's repairs.
    move_lock: Mutex<()>,
}

impl Library {
    /// Creates the library, and registers its metrics. The search index is kept in the directory
    /// `search_index`, or else in memory.
    pub fn new(
        store: Arc<dyn Store>,
        authority: Authority,
        search_index: Option<PathBuf>,
        registry: &mut Registry,
    ) -> Self {
        let service = Service::new(store.clone(), authority);
        let search = Search::new(service.clone(), &*store, search_index, registry);
        let registry = registry.sub_registry_with_prefix("tidings_library");
        Self {
            indexer: Indexer::new(SharedCatalog::default(), service.clone(), &*store, registry),
            search,
            renders: RenderCache::new(registry),
            listings: Memo::default(),
            searches: Memo::default(),
            move_lock: Mutex::default(),
            service,
            store,
        }
    }

    /// Renders a page or one of its panes. An error becomes a page that explains it.
    pub fn page(&self, request: &Request) -> Page {
        let mut request = request.clone();
        // After an error here, the page meets the same one and explains it.
        if !request.target.path.as_str().is_ascii()
            && self.service.refresh().is_ok()
            && let Ok(stored) = self.service.locate(&request.caller, &request.target.path)
        {
            request.target.path = stored;
        }
        page::render(&Visit::new(self, &request))
    }

    /// Searches the documents below `folder` that `caller` can read. `lookup` supplies the filter
    /// and the limit, and must have no terms.
    pub fn search(
        &self,
        caller: &Caller,
        folder: &DocPath,
        query: &SearchQuery,
        lookup: &Lookup,
    ) -> Result<SearchPage, ServiceError> {
        let folder = &self.service.locate(caller, folder)?;
        self.search.run(caller, folder, query, lookup)
    }

    /// Renders a draft of the requested document as an HTML fragment.
    pub fn preview(&self, request: &Request, draft: &[u8]) -> String {
        let text = comments::without_comments(&Summary::text(draft));
        let markup = markdown::render(&request.target.path, &text);
        Visit::new(self, request).html(&request.target.path, &markup)
    }

    /// Applies the changes between the versions `base` and `version` to a draft, and marks the
    /// lines that conflict. Returns `None` if a text exceeds [`limits::MERGE_LINES_MAX`].
    pub fn merge(
        &self,
        request: &Request,
        draft: &[u8],
        base: u64,
        version: u64,
    ) -> Result<Option<String>, ServiceError> {
        self.service.refresh()?;
        let visit = Visit::new(self, request);
        let theirs = visit.fetch(Which::Version(version))?.body;
        let base = visit.body_if_stored(base)?.unwrap_or_default();
        Ok(diff::merge(&base, draft, &theirs, version))
    }
}

/// Returns the media type and content of a script, style sheet or icon.
pub fn asset(name: &str) -> Option<(&'static str, &'static str)> {
    const CSS: &str = "text/css; charset=utf-8";
    const SCRIPT: &str = "text/javascript; charset=utf-8";
    Some(match name {
        "api.js" => (SCRIPT, include_str!("../assets/api.js")),
        "attachments.js" => (SCRIPT, include_str!("../assets/attachments.js")),
        "client.js" => (SCRIPT, include_str!("../assets/client.js")),
        "editor.js" => (SCRIPT, include_str!("../assets/editor.js")),
        "icon.svg" => ("image/svg+xml", include_str!("../assets/icon.svg")),
        "library.css" => (CSS, include_str!("../assets/library.css")),
        "library.js" => (SCRIPT, include_str!("../assets/library.js")),
        "morph.js" => (SCRIPT, include_str!("../assets/morph.js")),
        "pane.js" => (SCRIPT, include_str!("../assets/pane.js")),
        "prose.css" => (CSS, include_str!("../assets/prose.css")),
        _ => return None,
    })
}

fn html(template: &impl askama::Template) -> String {
    let result = template.render();
    result.expect("templates format only strings and numbers")
}
