//! What a browser asks the library for.

use auth::Caller;
use wire::{DocPath, Target};

/// A request for a page.
#[derive(Clone, Debug)]
pub struct Request {
    /// The reader.
    pub caller: Caller,
    /// The URL of the server's root, without a trailing slash. It must need no escaping in HTML.
    pub base_url: String,
    /// The document or folder.
    pub target: Target,
    /// What to show of a document.
    pub view: View,
    /// How much of the page to render.
    pub part: Part,
    /// The name after which a folder's listing starts.
    pub after: Option<String>,
    /// The query whose results replace the tree, or the empty string.
    pub search: String,
    /// The folders to expand in [`Part::Sidebar`]. A whole page expands the target's ancestors.
    pub open: Vec<DocPath>,
}

/// A view of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    /// The changes that one version made.
    Diff(u64),
    /// The editor.
    Edit {
        /// The version that the browser's draft started from.
        base: Option<u64>,
    },
    /// The documents within two links.
    Graph,
    /// The list of versions.
    History {
        /// The list starts below this version.
        before: Option<u64>,
    },
    /// The current version.
    Read,
    /// One version.
    Version(u64),
}

/// A page, or one of the panes that the script updates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The document, with its outline, graph and backlinks.
    Main,
    /// A complete HTML document.
    Page,
    /// The tree or the search results.
    Sidebar,
}
