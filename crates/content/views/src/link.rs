//! Links between documents, as written in Markdown.
//!
//! A [`Link`] depends only on its text and the path of its source. Which document it leads to also
//! depends on which documents exist, and is decided by a [`LinkIndex`](crate::LinkIndex).

use std::collections::BTreeSet;
use std::sync::Arc;

use comrak::nodes::NodeValue;
use comrak::{Arena, Node, Options};
use percent_encoding::percent_decode_str;
use unicode_normalization::UnicodeNormalization;
use wire::DocPath;

/// The number of distinct links indexed per document. Later ones are ignored.
const LINKS_MAX: usize = 10_000;

/// The total length of those links. A short relative link can expand to a long path.
const LINK_BYTES_MAX: usize = 1 << 20;

const EXTENSION: &str = ".md";

/// The extensions that `tidings import` replaces with [`EXTENSION`], in any case.
const IMPORTED_EXTENSIONS: [&str; 6] = ["md", "markdown", "mdown", "mkd", "mkdn", "mkdown"];

/// The documents that stand for their directory, in order of preference.
const DIRECTORY_PAGES: [&str; 2] = ["index.md", "README.md"];

/// Returns the Markdown dialect of documents: GitHub's, with front matter and wiki links.
pub fn markdown_options() -> Options<'static> {
    let mut options = Options::default();
    let extension = &mut options.extension;
    extension.autolink = true;
    extension.footnotes = true;
    extension.front_matter_delimiter = Some("---".to_owned());
    extension.highlight = true;
    extension.math_code = true;
    extension.math_dollars = true;
    extension.ofm_block_ids = true;
    extension.ofm_callouts = true;
    extension.strikethrough = true;
    extension.table = true;
    extension.tasklist = true;
    extension.wikilinks_title_after_pipe = true;
    options
}

/// A reference to a document that may not exist.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Link {
    /// A Markdown link. It leads to the first that exists of the path itself, the path plus `.md`,
    /// and `index.md` or `README.md` below it.
    Path(DocPath),
    /// A wiki link. It leads to the nearest document whose path ends with the name.
    Wiki(WikiName),
}

impl Link {
    /// Returns the [key](Self::key) of every link that can lead to `path`.
    pub(crate) fn all_to(path: &DocPath) -> Vec<Self> {
        let path = &path.composed();
        let stem = path.as_str().strip_suffix(EXTENSION);
        let stem = stem.and_then(|stem| DocPath::parse(stem).ok());
        let directory = path.parent();
        let directory = directory.filter(|_| DIRECTORY_PAGES.contains(&path.name()));
        let paths = [Some(path.clone()), stem, directory].into_iter().flatten();
        let name = WikiName::of_document(path);
        let ends = name.0.match_indices('/');
        let names = ends.map(|(end, _)| WikiName(name.0[..=end].into()));
        let mut links = Vec::from_iter(paths.map(Self::Path).chain(names.map(Self::Wiki)));
        links.dedup();
        links
    }

    /// Returns the form that the link shares with those that differ only in Unicode form.
    pub(crate) fn key(&self) -> Self {
        match self {
            Self::Path(path) => Self::Path(path.composed()),
            Self::Wiki(_) => self.clone(),
        }
    }

    fn text_len(&self) -> usize {
        match self {
            Self::Path(path) => path.as_str().len(),
            Self::Wiki(name) => name.0.len(),
        }
    }
}

/// Returns the documents that a [`Link::Path`] can lead to, in order of preference.
pub(crate) fn path_candidates(path: &DocPath) -> impl Iterator<Item = DocPath> {
    let with_extension =
        std::iter::once_with(move || DocPath::parse(&format!("{path}{EXTENSION}")));
    let pages = DIRECTORY_PAGES.into_iter().map(|name| path.child(name));
    std::iter::once(path.clone()).chain(with_extension.chain(pages).flatten())
}

/// The end of a path, ignoring case, Unicode normalisation and the extension `.md`.
//
// The segments are stored last to first, each followed by a slash, and a name that starts at the
// root ends with a second slash. A name therefore matches the documents of which it is a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct WikiName(Arc<str>);

impl WikiName {
    pub(crate) fn of_document(path: &DocPath) -> Self {
        Self::new(path.segments().rev().chain([""]))
    }

    pub(crate) fn matches(&self, document: &Self) -> bool {
        document.0.starts_with(&*self.0)
    }

    fn new<'a>(last_to_first: impl Iterator<Item = &'a str>) -> Self {
        let mut name = String::new();
        for (index, segment) in last_to_first.enumerate() {
            let folded: String = segment.to_lowercase().nfc().collect();
            let stem = folded.strip_suffix(EXTENSION);
            let stem = stem.filter(|stem| index == 0 && !stem.is_empty());
            name.push_str(stem.unwrap_or(&folded));
            name.push('/');
        }
        Self(name.into())
    }
}

/// The parsed destination of one link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Destination {
    /// The document.
    pub link: Link,
    /// The decoded text after `#`: an anchor in a Markdown link, a heading in a wiki link.
    pub fragment: Option<String>,
}

impl Destination {
    /// Parses the URL of a Markdown link in the document `source`, as a browser would.
    /// Returns `None` for an external URL or an invalid path.
    pub fn markdown(source: &DocPath, url: &str) -> Option<Self> {
        let (url, fragment) = split_fragment(url);
        let path = url.split_once('?').map_or(url, |(path, _query)| path);
        if path.starts_with("//") || has_scheme(path) {
            return None;
        }
        let decode = |segment| {
            let decoded = percent_decode_str(segment).decode_utf8().ok();
            decoded.filter(|name| !name.contains('/'))
        };
        let segments: Option<Vec<_>> = path.split('/').map(decode).collect();
        Some(Self {
            link: Link::Path(join(source, &imported_name(&segments?.join("/")))?),
            fragment: fragment.map(|text| percent_decode_str(text).decode_utf8_lossy().into()),
        })
    }

    /// Parses the target of a wiki link in the document `source`: the text before any `|`.
    /// A target with a leading slash or a `.` or `..` segment names a whole path.
    pub fn wiki(source: &DocPath, target: &str) -> Option<Self> {
        let (name, fragment) = split_fragment(target);
        let name = &*imported_name(name.trim());
        let link = if name.is_empty() {
            Link::Path(source.clone())
        } else if name.starts_with('/') || name.split('/').any(|it| it == "." || it == "..") {
            Link::Wiki(WikiName::of_document(&join(source, name)?))
        } else {
            Link::Wiki(WikiName::new(name.rsplit('/').filter(|it| !it.is_empty())))
        };
        let fragment = fragment.map(|heading| heading.trim().to_owned());
        Some(Self { link, fragment })
    }

    /// Returns the destination of `node` if it is a link to a document. Images are not links.
    pub fn of_node(source: &DocPath, node: Node<'_>) -> Option<Self> {
        match &node.data().value {
            NodeValue::Link(link) => Self::markdown(source, &link.url),
            NodeValue::WikiLink(link) => Self::wiki(source, &link.url),
            _ => None,
        }
    }
}

/// The distinct links of one document, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links(pub(crate) Box<[Link]>);

impl Links {
    /// Extracts the links from the Markdown text of the document `source`.
    pub fn parse(source: &DocPath, text: &str) -> Self {
        let arena = Arena::new();
        let text = crate::translate_mkdocs(without_front_matter(text));
        let root = comrak::parse_document(&arena, &text, &markdown_options());
        Self::from_ast(source, root)
    }

    /// Extracts the links from a parsed document, without recursion.
    pub fn from_ast(source: &DocPath, root: Node<'_>) -> Self {
        let nodes = root.descendants();
        let (mut links, mut bytes) = (BTreeSet::new(), 0);
        for Destination { link, .. } in nodes.filter_map(|it| Destination::of_node(source, it)) {
            let len = link.text_len();
            if links.insert(link) {
                bytes += len;
            }
            if links.len() >= LINKS_MAX || bytes >= LINK_BYTES_MAX {
                break;
            }
        }
        Self(links.into_iter().collect())
    }

    /// Returns the links.
    pub fn as_slice(&self) -> &[Link] {
        &self.0
    }

    pub(crate) fn contains(&self, link: &Link) -> bool {
        self.0.binary_search(link).is_ok()
    }

    /// Returns the links that have this [key](Link::key).
    pub(crate) fn with_key(&self, key: &Link) -> Vec<&Link> {
        match key {
            Link::Path(path) if !path.as_str().is_ascii() => {
                self.0.iter().filter(|link| link.key() == *key).collect()
            }
            _ => Vec::from_iter(self.0.binary_search(key).ok().map(|index| &self.0[index])),
        }
    }
}

/// Removes YAML or TOML front matter. The Markdown parser knows only the plainest YAML delimiters,
/// and would read a TOML table header such as `[[menu]]` as a wiki link.
pub(crate) fn without_front_matter(text: &str) -> &str {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    // CR LF counts as two line ends here, which only adds empty lines.
    let mut lines = text.split_inclusive(['\n', '\r']);
    let first = lines.next().unwrap_or_default();
    let closers = match first.trim_ascii_end() {
        "---" => ["---", "..."],
        "+++" => ["+++", "+++"],
        _ => return text,
    };
    let mut end = first.len();
    for line in lines {
        end += line.len();
        if closers.contains(&line.trim_ascii_end()) {
            let is_crlf = line.ends_with('\r') && text[end..].starts_with('\n');
            return &text[end + usize::from(is_crlf)..];
        }
    }
    text
}

/// Returns the name that a Markdown file has once it is imported, and any other name unchanged.
fn imported_name(name: &str) -> String {
    let is_markdown = |it: &str| IMPORTED_EXTENSIONS.contains(&&*it.to_ascii_lowercase());
    match name.rsplit_once('.') {
        Some((stem, extension)) if is_markdown(extension) => format!("{stem}{EXTENSION}"),
        _ => name.to_owned(),
    }
}

fn split_fragment(url: &str) -> (&str, Option<&str>) {
    match url.split_once('#') {
        Some((path, fragment)) => (path, Some(fragment).filter(|it| !it.is_empty())),
        None => (url, None),
    }
}

fn has_scheme(url: &str) -> bool {
    url.split_once(':').is_some_and(|(scheme, _)| {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "+-.".contains(it);
        scheme.starts_with(|it: char| it.is_ascii_alphabetic()) && scheme.chars().all(is_allowed)
    })
}

/// Resolves `reference` against the document `source`. As in URLs, `..` stops at the root.
fn join(source: &DocPath, reference: &str) -> Option<DocPath> {
    if reference.is_empty() {
        return Some(source.clone());
    }
    let mut segments = Vec::new();
    if !reference.starts_with('/') {
        segments.extend(source.segments());
        segments.pop();
    }
    for segment in reference.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            name => segments.push(name),
        }
    }
    DocPath::parse(&format!("/{}", segments.join("/"))).ok()
}
