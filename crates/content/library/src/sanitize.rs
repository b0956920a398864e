//! Removes everything active from HTML, and takes out the links to other documents.
//!
//! Where a link leads depends on which documents exist and on who reads it. The sanitised HTML
//! therefore has a slot for each, which is filled per request.

use std::borrow::Cow;
use std::io;
use std::sync::{Arc, Mutex};

use ammonia::Builder;
use comrak::Anchorizer;
use mutex::lock;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use views::{Destination, Link};
use wire::DocPath;

use crate::attachment::Reference;
use crate::limits::HTML_BYTES_MAX;
use crate::visit::encode;
use crate::{highlight, math};

/// Carries the target of a wiki link through the HTML.
pub(crate) const WIKI_SCHEME: &str = "wiki:";

/// Surrounds the number of a slot. An HTML parser never leaves this character in its output.
const MARKER: char = '\0';

/// The sanitised element that stands for an embed's content, before and after its slot.
const EMBED_START: &str = "<hr data-embed=\"";
const EMBED_END: &str = "\">";

/// The prefix of the ids of the page's own elements.
const RESERVED_IDS: &str = "ui:";

const ALERT_CLASSES: [&str; 6] = [
    "markdown-alert",
    "markdown-alert-caution",
    "markdown-alert-important",
    "markdown-alert-note",
    "markdown-alert-tip",
    "markdown-alert-warning",
];

/// Safe HTML whose links to documents are still to be filled in.
#[derive(Debug)]
pub(crate) struct Sanitized {
    pub(crate) text: String,
    slots: Vec<Slot>,
}

/// A link to a document.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) link: Link,
    /// Where to point if the link leads to no document.
    pub(crate) fallback: DocPath,
    /// The percent-encoded fragment with its `#`, or the empty string.
    pub(crate) fragment: String,
    /// For an embed, the heading or block as written, or the empty string for the whole document.
    embedded_part: Option<String>,
    /// Set if the name is that of an image or PDF.
    pub(crate) attachment: Option<Reference>,
}

/// Where a [`Slot`] leads. The URLs must need no escaping.
pub(crate) enum Target {
    Attachment(String),
    Document(String),
    /// The element gets no URL, so that it does not offer to create a note.
    MissingAttachment,
    MissingDocument(String),
}

/// A place between two elements where another document's content belongs.
pub(crate) struct Embed<'a> {
    pub(crate) offset: usize,
    pub(crate) link: &'a Link,
    pub(crate) part: &'a str,
}

impl Sanitized {
    pub(crate) fn preformatted(text: &str) -> Self {
        let escaped = text.replace('&', "&amp;").replace('<', "&lt;");
        Self {
            text: format!("<pre>{}</pre>", escaped.replace(MARKER, "\u{fffd}")),
            slots: Vec::new(),
        }
    }

    /// Returns the HTML and its embeds. A short link can lead to a long path, so the links that
    /// follow [`HTML_BYTES_MAX`] bytes of URLs are left empty.
    pub(crate) fn fill<'a>(
        &'a self,
        mut resolve: impl FnMut(&'a Slot) -> Target,
    ) -> (String, Vec<Embed<'a>>) {
        let mut html = String::with_capacity(self.text.len());
        let mut embeds = Vec::new();
        let mut skipped_len = 0;
        let (mut pieces, mut url_bytes) = (self.text.split(MARKER), 0);
        while let Some(text) = pieces.next() {
            html.push_str(&text[std::mem::take(&mut skipped_len)..]);
            let number = pieces.next().and_then(|it| it.parse::<usize>().ok());
            let slot = number.and_then(|n| self.slots.get(n));
            if let Some(Slot {
                link,
                embedded_part: Some(part),
                ..
            }) = slot
            {
                // With any other attribute, the content could end up inside the tag.
                let is_closed = |rest: &str| rest.starts_with(EMBED_END);
                if html.ends_with(EMBED_START) && pieces.clone().next().is_some_and(is_closed) {
                    let offset = html.len() - EMBED_START.len();
                    html.truncate(offset);
                    skipped_len = EMBED_END.len();
                    embeds.push(Embed { offset, link, part });
                }
            } else if let Some(slot) = slot.filter(|_| url_bytes < HTML_BYTES_MAX) {
                url_bytes += resolve(slot).write(&mut html);
            }
        }
        (html, embeds)
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.text.len() + self.slots.iter().map(Slot::bytes).sum::<usize>()
    }
}

impl Target {
    /// Continues `html`, which ends with ` href="` or ` src="`, up to the last closing quote.
    /// Returns the length of the URL.
    fn write(&self, html: &mut String) -> usize {
        let (url, attributes) = match self {
            Self::Attachment(url) => (&**url, "\" data-attachment=\""),
            Self::Document(url) => (&**url, ""),
            Self::MissingAttachment => {
                html.truncate(html.rfind(' ').unwrap_or(html.len()));
                ("", " data-no-file=\"\" aria-description=\"missing file")
            }
            Self::MissingDocument(url) => (
                &**url,
                "\" data-missing=\"\" aria-description=\"missing document",
            ),
        };
        html.extend([url, attributes]);
        url.len()
    }
}

impl Slot {
    /// Returns `None` unless the value of `attribute` refers to a document or an attachment.
    fn parse(source: &DocPath, attribute: &str, href: &str) -> Option<Self> {
        let is_image = attribute == "src";
        let attachment = Reference::parse(source, href, is_image);
        if is_image && attachment.is_none() {
            return None;
        }
        let mut part = String::new();
        let (destination, fallback) = match href.strip_prefix(WIKI_SCHEME) {
            Some(target) => {
                let target = percent_decode_str(target).decode_utf8_lossy();
                let mut destination = Destination::wiki(source, &target)?;
                let heading = destination.fragment.take();
                destination.fragment = heading.as_deref().map(anchor);
                part = heading.unwrap_or_default();
                let name = target.split('#').next().unwrap_or_default().trim();
                let file = format!("{}.md", encode(name.trim_end_matches(".md")));
                (destination, Destination::markdown(source, &file)?.link)
            }
            None => {
                let destination = Destination::markdown(source, href)?;
                (destination.clone(), destination.link)
            }
        };
        let ((Link::Path(fallback), _) | (_, Link::Path(fallback))) =
            (&destination.link, &fallback)
        else {
            return None;
        };
        let fragment = destination.fragment.map(|it| format!("#{}", encode(&it)));
        Some(Self {
            fallback: fallback.clone(),
            fragment: fragment.unwrap_or_default(),
            link: destination.link,
            embedded_part: (attribute == "data-embed").then_some(part),
            attachment,
        })
    }

    fn bytes(&self) -> usize {
        let part_len = self.embedded_part.as_ref().map_or(0, String::len);
        let links_len = 2 * self.fallback.as_str().len() + self.fragment.len();
        let copies = 1 + usize::from(self.attachment.is_some());
        size_of::<Self>() + copies * links_len + part_len
    }
}

/// The ID that the end of a wiki link names: a block's `^id`, a heading, or the last of `A#B`.
fn anchor(part: &str) -> String {
    if part.starts_with('^') {
        return part.to_owned();
    }
    // The `#` in `C# tips` separates nothing.
    let mut tails = part
        .rmatch_indices('#')
        .map(|(start, _)| &part[start + 1..]);
    let last = tails.find(|tail| tail.starts_with(|first: char| !first.is_whitespace()));
    Anchorizer::new().anchorize(last.unwrap_or(part))
}

/// Returns the URL by which [`clean`] recognises a wiki link.
pub(crate) fn wiki_url(target: &str) -> String {
    let target = utf8_percent_encode(target, NON_ALPHANUMERIC);
    format!("{WIKI_SCHEME}{target}")
}

/// Returns the element by which [`clean`] recognises the content of an embed.
pub(crate) fn embed_element(target: &str) -> String {
    format!("{EMBED_START}{}{EMBED_END}", wiki_url(target))
}

/// Sanitises the HTML of the document `source`. Returns `None` if the result is too large.
pub(crate) fn clean(source: &DocPath, html: &str) -> Option<Sanitized> {
    let found = Arc::new(Mutex::new((Vec::new(), 0)));
    let (source, shared) = (source.clone(), found.clone());
    let mut builder = builder();
    builder.attribute_filter(move |element, attribute, value| {
        let is_link = (element, attribute) == ("a", "href") && !value.starts_with('#');
        let is_embed = attribute == "data-embed" || (element, attribute) == ("img", "src");
        let slot = (is_link || is_embed).then(|| Slot::parse(&source, attribute, value));
        let Some(slot) = slot.flatten() else {
            return is_allowed(attribute, value).then_some(Cow::Borrowed(value));
        };
        let (slots, bytes) = &mut *lock(&shared);
        *bytes += slot.bytes();
        (*bytes <= HTML_BYTES_MAX).then(|| {
            slots.push(slot);
            format!("{MARKER}{}{MARKER}", slots.len() - 1).into()
        })
    });
    let mut text = Bounded(Vec::new());
    builder.clean(html).write_to(&mut text).ok()?;
    let (slots, bytes) = std::mem::take(&mut *lock(&found));
    let text = String::from_utf8(text.0).ok()?;
    (bytes <= HTML_BYTES_MAX).then_some(Sanitized { text, slots })
}

/// Extends ammonia's defaults by what comrak generates.
fn builder() -> Builder<'static> {
    let mut builder = Builder::default();
    builder
        .add_tags(["input", "section", "tfoot"])
        .rm_tags(["area", "map"])
        .add_generic_attributes(["id"])
        .add_tag_attributes("a", ["aria-label", "name"])
        .add_tag_attributes("details", ["open"])
        .add_tag_attributes("hr", ["data-embed"])
        .add_tag_attributes("input", ["checked"])
        .set_tag_attribute_value("input", "type", "checkbox")
        .set_tag_attribute_value("input", "disabled", "")
        .set_tag_attribute_value("img", "loading", "lazy")
        .add_allowed_classes("a", ["anchor"])
        .add_allowed_classes("details", ALERT_CLASSES)
        .add_allowed_classes("div", ALERT_CLASSES)
        .add_allowed_classes("div", ["embed"])
        .add_allowed_classes("li", ["task-list-item"])
        .add_allowed_classes("p", ["markdown-alert-title"])
        .add_allowed_classes("section", ["footnotes"])
        .add_allowed_classes("span", highlight::CLASSES)
        .add_allowed_classes("summary", ["markdown-alert-title"])
        .add_url_schemes(["data", "wiki"]);
    for element in ["div", "h1", "h2", "h3", "p"] {
        builder.add_tag_attributes(element, ["align"]);
    }
    math::allow(&mut builder);
    builder
}

fn is_allowed(attribute: &str, value: &str) -> bool {
    let scheme = || ammonia::Url::parse(value).map(|url| url.scheme().to_owned());
    match attribute {
        "id" => !value.starts_with(RESERVED_IDS),
        "href" | "cite" => !scheme().is_ok_and(|it| it == "data" || it == "wiki"),
        // A relative URL that is not an attachment's shows its alternative text.
        "src" => scheme().is_ok_and(|it| it == "https") || value.starts_with("data:image/"),
        _ => true,
    }
}

/// A buffer that fails at [`HTML_BYTES_MAX`].
struct Bounded(Vec<u8>);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = HTML_BYTES_MAX - self.0.len();
        self.0.write(&bytes[..bytes.len().min(room)])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
