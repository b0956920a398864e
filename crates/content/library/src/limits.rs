//! The bounds that keep the cost of a page independent of the tree and of unusual documents.

/// Levels of Markdown nesting. Deeper content becomes plain text.
pub const NESTING_MAX: usize = 64;

/// Levels of HTML nesting. Beyond this or [`HTML_STEPS_MAX`], a document's HTML is shown as text.
pub const HTML_DEPTH_MAX: usize = 256;

/// The work of parsing a document's HTML. It allows about 500,000 elements and attributes.
pub const HTML_STEPS_MAX: usize = 50_000_000;

/// Bytes of HTML, or of link targets, for one document. A larger one is shown as its source.
pub const HTML_BYTES_MAX: usize = 8 << 20;

/// Bytes of LaTeX in one formula. A longer one is shown as its source.
pub const FORMULA_BYTES_MAX: usize = 4 << 10;

/// Bytes of MathML for one document. Later formulas are shown as their source.
pub const MATHML_BYTES_MAX: usize = 2 << 20;

/// Bytes of a code block that is highlighted.
pub const CODE_BLOCK_BYTES_MAX: usize = 64 << 10;

/// Tokens of code that are highlighted in one document.
pub const CODE_TOKENS_MAX: usize = 50_000;

/// Levels of embeds within embeds.
pub const EMBED_DEPTH_MAX: usize = 4;

/// Embeds that one page expands.
pub const EMBEDS_MAX: usize = 100;

/// Bytes of embedded documents, after which a page expands no more.
pub const EMBED_BYTES_MAX: usize = 1 << 20;

/// Memory for rendered documents.
pub const RENDER_CACHE_BYTES_MAX: usize = 32 << 20;

/// Listings, and searches, that are shared until the next change.
pub const SHARED_RESULTS_MAX: usize = 256;

/// Entries of a folder or a history that are shown at once.
pub const ENTRIES_MAX: usize = 100;

/// Folders that are expanded in the tree.
pub const OPEN_FOLDERS_MAX: usize = 32;

/// Rows of a search.
pub const RESULTS_MAX: usize = 50;

/// Backlinks beside a document.
pub const BACKLINKS_MAX: usize = 50;

/// Headings in an outline.
pub const OUTLINE_MAX: usize = 200;

/// Documents in the full graph. More labels would not be legible.
pub const GRAPH_NODES_MAX: usize = 61;

/// Links in a graph.
pub const GRAPH_EDGES_MAX: usize = 240;

/// Lines of a diff that are shown.
pub const DIFF_LINES_MAX: usize = 5_000;

/// Lines of each text in a merge, whose time can be quadratic.
pub const MERGE_LINES_MAX: usize = 20_000;

/// Bytes of a search query.
pub const QUERY_BYTES_MAX: usize = 8 << 10;

/// Terms of a search that are looked for. Of more, the rarest are chosen.
pub const QUERY_TERMS_MAX: usize = 64;

/// Words of a search's phrases together. In scripts without spaces, each character is a word.
pub const PHRASE_WORDS_MAX: usize = 256;

/// Occurrences among which one search chooses its excerpts. Each result and term has an equal
/// share.
pub const EXCERPT_MATCHES_MAX: usize = 500_000;

/// Headings of a document by which a match is located. A later match has only an offset.
pub const SECTIONS_MAX: usize = 10_000;

/// Links in each direction that the API lists.
pub const LINKS_LISTED_MAX: usize = 1_000;
