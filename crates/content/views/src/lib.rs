//! Views of documents that follow their changes: a cache, searches and the link graph.
//!
//! This crate has no I/O and no clock. Its caller subscribes to changes first, reads second, and
//! passes in each change and gap.
//!
//! ```
//! use views::{GraphLimits, LinkIndex, Links, LiveGraph};
//! use wire::DocPath;
//!
//! let (tea, pot) = (DocPath::parse("/tea.md")?, DocPath::parse("/kitchen/pot.md")?);
//! let mut index = LinkIndex::default();
//! index.insert(&tea, Links::parse(&tea, "Warm the [[Pot]]."));
//!
//! let mut graph = LiveGraph::new(tea.clone(), GraphLimits::default());
//! graph.refresh(&index, &|_| true);
//!
//! graph.handle_update(&index.insert(&pot, Links::default()));
//! assert_eq!(graph.refresh(&index, &|_| true).added_edges, [(tea, pot)]);
//! # Ok::<(), wire::PathError>(())
//! ```

mod cache;
mod comments;
mod graph;
mod index;
mod link;
mod lookup;
mod mkdocs;
mod rewrite;
mod section;

pub use cache::{Cache, CacheKey, Cacheable, Ticket};
pub use comments::without_comments;
pub use graph::{Edge, Graph, GraphDiff, GraphLimits, LiveGraph};
pub use index::{CanRead, IndexUpdate, LinkIndex};
pub use link::{Destination, Link, Links, WikiName, markdown_options};
pub use lookup::{DEBOUNCE, LiveLookup, Row, RowChange};
pub use mkdocs::{parse_markdown, translate_mkdocs};
pub use rewrite::{LinkSyntax, rewrite_links};
pub use section::Outline;
