//! Rewrites the links of one note so that a move does not change where they lead.
//!
//! A link is resolved twice: as before the move, and as after it. If the results differ, it gets
//! the first spelling in its own style that resolves correctly. For a move of `/inbox/idea.md` to
//! `/projects/idea.md`:
//!
//! ```text
//! in                 link                   becomes
//!
//! /index.md          [[inbox/idea]]         [[projects/idea]]
//! /index.md          [[idea]]               unchanged, unless another note is now the nearest
//! /index.md          [a](inbox/idea.md)     [a](projects/idea.md)
//! the note itself    ![](cup.png)           ![](../inbox/cup.png)
//! ```

use std::collections::BTreeSet;

use documents::Moved;
use views::{CanRead, Destination, Link, LinkIndex, LinkSyntax, Links, rewrite_links};
use wire::DocPath;

use crate::attachment::Reference;
use crate::catalog::SharedCatalog;
use crate::indexer::is_hidden;
use crate::sanitize::wiki_url;
use crate::visit::{encode, stem};

pub(crate) struct Relinker<'a> {
    pub(crate) catalog: &'a SharedCatalog,
    pub(crate) can_read: CanRead<'a>,
    /// True if all readers of the note can read this path. Otherwise the link stays as it is.
    pub(crate) can_name: &'a dyn Fn(&DocPath) -> bool,
    pub(crate) moved: &'a Moved,
    /// Where the note with the links was before the move.
    pub(crate) origin: &'a DocPath,
    /// Where it is after the move.
    pub(crate) location: &'a DocPath,
}

impl Relinker<'_> {
    /// Returns `None` if the text would become too long.
    pub(crate) fn rewrite(&self, text: &str) -> Option<String> {
        rewrite_links(text, |syntax, path| self.replacement(syntax, path))
    }

    /// Returns true if `rewritten` links to the notes that `text` did, and none is diverted.
    pub(crate) fn keeps_targets(&self, text: &str, rewritten: &str) -> bool {
        let Moved { from, to, .. } = self.moved;
        let before = |link: &Link| Some(self.follow(self.resolve(self.origin, link, from)?));
        let after = |link: &Link| self.resolve(self.location, link, to);
        let old = Links::parse(self.origin, text);
        let new = Links::parse(self.location, rewritten);
        let targets = BTreeSet::from_iter(new.as_slice().iter().filter_map(after));
        let is_diverted = |link: &Link| before(link).is_some_and(|path| after(link) != Some(path));
        let mut old_targets = old.as_slice().iter().filter_map(before);
        old_targets.all(|path| targets.contains(&path))
            && (self.origin != self.location || !new.as_slice().iter().any(is_diverted))
    }

    fn replacement(&self, syntax: LinkSyntax, path: &str) -> Option<String> {
        let Moved { from, to, .. } = self.moved;
        let Some(before) = self.target(self.origin, syntax, path, from) else {
            return self.rebase(syntax, path);
        };
        let wanted = self.follow(before.clone());
        // The library also finds an attachment by its name alone, but other viewers need its path.
        let needs_exact = syntax != LinkSyntax::Wiki && is_exact(self.origin, path, &before);
        let is_right = |spelling: &str| {
            self.target(self.location, syntax, spelling, to).as_ref() == Some(&wanted)
                && (!needs_exact || is_exact(self.location, spelling, &wanted))
        };
        if is_right(path) || !(self.can_name)(&wanted) {
            return None;
        }
        // A repeated move must find nothing to change in the new spelling.
        let is_stable = |spelling: &str| {
            let earlier = self.target(self.location, syntax, spelling, from);
            earlier.is_none_or(|target| self.follow(target) == wanted)
        };
        let spellings = match syntax {
            LinkSyntax::Html | LinkSyntax::Markdown => self.urls(path, &wanted),
            LinkSyntax::Wiki => self.wiki_names(path, &before, &wanted),
        };
        spellings
            .into_iter()
            .find(|spelling| is_right(spelling) && is_stable(spelling))
    }

    /// Keeps a relative link to a folder, or to a note that is missing or unreadable, in its place.
    fn rebase(&self, syntax: LinkSyntax, path: &str) -> Option<String> {
        let is_wiki = syntax == LinkSyntax::Wiki;
        // A placeholder of a template is not a path.
        if is_wiki && !is_dotted(path) || path.contains(['{', '$']) {
            return None;
        }
        let url = if is_wiki {
            encode(path).to_string()
        } else {
            path.to_owned()
        };
        let link = Destination::markdown(self.origin, &url)?.link;
        let is_unchanged = Destination::markdown(self.location, &url)?.link == link;
        let (Link::Path(target), false) = (link, is_unchanged) else {
            return None;
        };
        // The link can omit the extension, which a protected pattern can require.
        let note = DocPath::parse(&format!("{}.md", stem(target.as_str())));
        if !(self.can_name)(&target) || note.is_ok_and(|note| !(self.can_name)(&note)) {
            return None;
        }
        let mut spelling = relative(self.location, &target);
        if is_wiki {
            return Some(with_dot(spelling));
        }
        spelling.extend(path.ends_with('/').then_some('/'));
        Some(escape_url(&spelling))
    }

    /// Returns the URLs for `wanted`, starting with the one that is most like `path`.
    fn urls(&self, path: &str, wanted: &DocPath) -> Vec<String> {
        let url = if path.starts_with('/') {
            wanted.to_string()
        } else {
            relative(self.location, wanted)
        };
        let bare = (!has_extension(path)).then(|| escape_url(stem(&url)));
        bare.into_iter().chain([escape_url(&url)]).collect()
    }

    /// Like [`Self::urls`] for a wiki link, which led to `before`. Later names have more folders.
    fn wiki_names(&self, path: &str, before: &DocPath, wanted: &DocPath) -> Vec<String> {
        let names = Vec::from_iter(wanted.segments());
        let mut spellings = Vec::new();
        if is_dotted(path) {
            spellings.push(with_dot(relative(self.location, wanted)));
        } else if !path.starts_with('/') {
            // A name with folders usually starts at the root of its vault, and so does the new one.
            let omitted = match path.split('/').count() {
                1 => names.len() - 1,
                count => shared_folders(before, wanted)
                    .min(before.segments().count().saturating_sub(count)),
            };
            spellings.extend((0..=omitted).rev().map(|start| names[start..].join("/")));
        }
        spellings.push(wanted.to_string());
        spellings.retain(|name| !name.contains(['[', ']', '#', '|', '\\']));
        if !has_extension(path) {
            spellings = spellings.iter().map(|name| stem(name).to_owned()).collect();
        }
        spellings
    }

    /// Returns the note or attachment that `path` leads to, if the moved note is at `place`.
    fn target(
        &self,
        source: &DocPath,
        syntax: LinkSyntax,
        path: &str,
        place: &DocPath,
    ) -> Option<DocPath> {
        let (url, destination) = match syntax {
            LinkSyntax::Html | LinkSyntax::Markdown => {
                (path.to_owned(), Destination::markdown(source, path)?)
            }
            LinkSyntax::Wiki => (wiki_url(path), Destination::wiki(source, path)?),
        };
        let attachment = Reference::parse(source, &url, false).and_then(|reference| {
            let catalog = self.catalog.read();
            catalog
                .attachments
                .resolve(source, &reference, self.can_read)
        });
        let attachment = attachment.map(|(file, _)| file);
        attachment.or_else(|| self.resolve(source, &destination.link, place))
    }

    /// Resolves `link` as if the moved note were only at `place`, whatever the index has by now.
    fn resolve(&self, source: &DocPath, link: &Link, place: &DocPath) -> Option<DocPath> {
        let Moved { from, to, .. } = self.moved;
        let is_other = |path: &DocPath| path != from && path != to && (self.can_read)(path);
        let other = self.catalog.read().links.resolve(source, link, &is_other);
        let is_reachable = matches!(link, Link::Path(_)) || !is_hidden(place);
        let mut rivals = LinkIndex::default();
        for path in other.iter().chain(is_reachable.then_some(place)) {
            rivals.insert(path, Links::default());
        }
        rivals.resolve(source, link, &|_| true)
    }

    /// Returns where the document at `path` is after the move.
    fn follow(&self, path: DocPath) -> DocPath {
        if path == self.moved.from {
            self.moved.to.clone()
        } else {
            path
        }
    }
}

/// Returns true if `url` in the note `source` is the whole path of `target`.
fn is_exact(source: &DocPath, url: &str, target: &DocPath) -> bool {
    let link = Destination::markdown(source, url).map(|destination| destination.link);
    matches!(link, Some(Link::Path(path)) if path.is_equivalent(target))
}

/// Returns the number of folders that contain both paths, without the root.
fn shared_folders(path: &DocPath, other: &DocPath) -> usize {
    let depth = path.segments().count().min(other.segments().count());
    let pairs = path
        .segments()
        .zip(other.segments())
        .take(depth.saturating_sub(1));
    pairs.take_while(|(left, right)| left == right).count()
}

/// Returns the path of `target` relative to the note `source`.
fn relative(source: &DocPath, target: &DocPath) -> String {
    let shared = shared_folders(source, target);
    let parents = source.segments().skip(shared + 1).map(|_| "..");
    let names = Vec::from_iter(parents.chain(target.segments().skip(shared)));
    if names.is_empty() {
        ".".to_owned()
    } else {
        names.join("/")
    }
}

/// Returns true if a wiki name is relative to its note.
fn is_dotted(name: &str) -> bool {
    name.starts_with("./") || name.starts_with("../")
}

fn with_dot(name: String) -> String {
    if is_dotted(&name) {
        name
    } else {
        format!("./{name}")
    }
}

fn has_extension(path: &str) -> bool {
    documents::is_markdown(path.as_ref())
}

/// Percent-encodes the ASCII characters that could end a link or change its meaning.
fn escape_url(path: &str) -> String {
    let pieces = path.split_inclusive(|_: char| true);
    let escape = |piece: &str| {
        if piece.is_ascii() {
            encode(piece).to_string()
        } else {
            piece.to_owned()
        }
    };
    pieces.map(escape).collect()
}
