//! Images and PDFs in Markdown: how a note refers to them, and which file a reference means.
//!
//! References resolve as in Obsidian. From `/notes/tea.md`, `![](img/cup.png)` is
//! `/notes/img/cup.png` if the reader can read that. Otherwise it is, like `![[img/cup.png]]`, the
//! nearest readable file whose path ends with `/img/cup.png`, in any case.

use std::collections::HashMap;

use comrak::Node;
use comrak::nodes::NodeValue;
use percent_encoding::percent_decode_str;
use views::{CanRead, Destination, Link, LinkIndex, Links};
use wire::DocPath;
use wire::attachment::{PDF, is_attachment, media_type};

use crate::sanitize::{WIKI_SCHEME, wiki_url};
use crate::visit::encode;

/// Files that Obsidian embeds but that are not stored. They look like missing images.
const UNSUPPORTED_EXTENSIONS: [&str; 10] = [
    "3gp", "flac", "m4a", "mkv", "mov", "mp3", "mp4", "ogg", "wav", "webm",
];

/// The URL of an image or of a link, if it names an attachment.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Reference {
    /// In order of preference.
    candidates: Vec<Link>,
    /// The percent-encoded fragment with its `#`, such as `#page=3`, or the empty string.
    fragment: String,
    pub(crate) is_image: bool,
}

impl Reference {
    /// Returns `None` for an external URL, and for a name without an attachment's extension.
    pub(crate) fn parse(source: &DocPath, url: &str, is_image: bool) -> Option<Self> {
        let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (name, exact) = match url.strip_prefix(WIKI_SCHEME).map(decode) {
            Some(target) => (
                target.split('#').next()?.to_owned(),
                Destination::wiki(source, &target)?,
            ),
            None => (
                decode(url.split(['#', '?']).next()?),
                Destination::markdown(source, url)?,
            ),
        };
        if !is_attachment(name.trim()) {
            return None;
        }
        // A vault's root can be any folder here, so a leading slash need not mean the server's.
        let by_name = Destination::wiki(source, name.trim_start_matches('/'));
        let mut candidates = vec![exact.link];
        candidates.extend(by_name.map(|destination| destination.link));
        candidates.dedup();
        let fragment = exact.fragment.map(|text| format!("#{}", encode(&text)));
        Some(Self {
            candidates,
            fragment: fragment.unwrap_or_default().replace("%3D", "="),
            is_image,
        })
    }

    /// Returns what follows the path in the URL. An image names its version, so that an open page
    /// changes with it.
    pub(crate) fn url_suffix(&self, version: u64) -> String {
        if self.is_image {
            format!("?version={version}{}", self.fragment)
        } else {
            self.fragment.clone()
        }
    }
}

/// The live attachments and their current versions.
#[derive(Debug, Default)]
pub(crate) struct Attachments {
    names: LinkIndex,
    versions: HashMap<DocPath, u64>,
}

impl Attachments {
    /// Records the current version of an attachment, or with `None` that it is gone.
    pub(crate) fn set(&mut self, path: &DocPath, version: Option<u64>) {
        if let Some(version) = version {
            self.names.insert(path, Links::default());
            self.versions.insert(path.clone(), version);
        } else {
            self.names.remove(path);
            self.versions.remove(path);
        }
    }

    pub(crate) fn contains(&self, path: &DocPath) -> bool {
        self.versions.contains_key(path)
    }

    /// Returns the path and version that `reference` means, as if unreadable files did not exist.
    pub(crate) fn resolve(
        &self,
        source: &DocPath,
        reference: &Reference,
        can_read: CanRead<'_>,
    ) -> Option<(DocPath, u64)> {
        let mut candidates = reference.candidates.iter();
        let path = candidates.find_map(|link| self.names.resolve(source, link, can_read))?;
        let version = *self.versions.get(&path)?;
        Some((path, version))
    }
}

/// Turns an embedded image into an `<img>` with the size in its label, and an embedded PDF into a
/// link. Leaves any other node unchanged.
pub(crate) fn convert_embed(node: Node<'_>) {
    let html = match &node.data().value {
        NodeValue::WikiLink(link) if link.embed => wiki_element(&link.url, &node.collect_text()),
        NodeValue::Image(image) => {
            let name = image.url.split(['#', '?']).next().unwrap_or_default();
            let label = node.collect_text();
            let is_plain = media_type(name) != Some(PDF) && split_size(&label).1.is_empty();
            (!is_plain).then(|| element(&image.url, name, &label))
        }
        NodeValue::Text(text) if text.contains("![[") => convert_text(text),
        _ => None,
    };
    let Some(html) = html else {
        return;
    };
    node.data_mut().value = NodeValue::Raw(html);
    while let Some(child) = node.first_child() {
        child.detach();
    }
}

/// Converts the embeds with two bars, such as `![[cup.png|A cup|300]]`, which comrak leaves as
/// text. Returns `None` if there are none.
fn convert_text(text: &str) -> Option<String> {
    let mut pieces = text.split("![[");
    let mut html = escape(pieces.next()?);
    let mut has_embed = false;
    for piece in pieces {
        let converted = piece.split_once("]]").and_then(|(inner, rest)| {
            let (target, label) = inner
                .split_once('|')
                .filter(|(_, label)| label.contains('|'))?;
            Some(wiki_element(target, label)? + &escape(rest))
        });
        has_embed |= converted.is_some();
        html += &converted.unwrap_or_else(|| format!("![[{}", escape(piece)));
    }
    has_embed.then_some(html)
}

/// Returns `None` if `target` is a note.
fn wiki_element(target: &str, label: &str) -> Option<String> {
    let name = target.split('#').next()?.trim();
    // A link without a label has its target as its text.
    let label = if label.trim() == target.trim() {
        ""
    } else {
        label
    };
    (is_attachment(name) || is_unsupported(name)).then(|| element(&wiki_url(target), name, label))
}

fn element(url: &str, name: &str, label: &str) -> String {
    let (text, size) = split_size(label);
    let text = escape(if text.is_empty() { name } else { text });
    let url = escape(url);
    if media_type(name) == Some(PDF) {
        format!("<a href=\"{url}\">{text}</a>")
    } else {
        format!("<img src=\"{url}\" alt=\"{text}\"{size}>")
    }
}

fn is_unsupported(name: &str) -> bool {
    let extension = name.rsplit_once('.').unwrap_or_default().1;
    UNSUPPORTED_EXTENSIONS.contains(&&*extension.to_ascii_lowercase())
}

/// Splits a label such as `A cup|300` or `300x200` into its text and the attributes of its size.
fn split_size(label: &str) -> (&str, String) {
    let (text, size) = label.rsplit_once('|').unwrap_or(("", label));
    let pixels = size.trim().split('x').map(str::parse);
    let attributes = match pixels.collect::<Result<Vec<u16>, _>>().as_deref() {
        Ok([width]) => format!(" width=\"{width}\""),
        Ok([width, height]) => format!(" width=\"{width}\" height=\"{height}\""),
        _ => return (label.trim(), String::new()),
    };
    (text.trim(), attributes)
}

fn escape(text: &str) -> String {
    let mut escaped = String::new();
    // Writing to a string cannot fail.
    let _ = comrak::html::escape(&mut escaped, text);
    escaped
}
