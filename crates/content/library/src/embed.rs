//! Inserts the notes, sections and blocks that a document embeds with `![[Note#Section]]`.
//!
//! They are fetched for each request with the caller's permissions. A page is requested again after
//! any change, so they are live. An embed that is missing, unreadable, circular or beyond a limit
//! stays a link.

use documents::Which;
use wire::DocPath;

use crate::comments::visible_summary;
use crate::limits::{EMBED_BYTES_MAX, EMBED_DEPTH_MAX, EMBEDS_MAX, HTML_BYTES_MAX};
use crate::markdown::{self, Markup};
use crate::sanitize::Embed;
use crate::visit::Visit;

/// Expands the embeds of one document, and theirs in turn, within one budget.
pub(crate) struct Expansion<'a> {
    visit: &'a Visit<'a>,
    /// The documents and parts that are being expanded, outermost first.
    open: Vec<(DocPath, String)>,
    count: usize,
    source_bytes: usize,
    html_bytes: usize,
}

impl<'a> Expansion<'a> {
    /// Returns the HTML of `markup` with its links and embeds.
    pub(crate) fn run(visit: &'a Visit<'a>, source: &DocPath, markup: &Markup) -> String {
        let mut expansion = Self {
            visit,
            open: vec![(source.clone(), String::new())],
            count: 0,
            source_bytes: 0,
            html_bytes: 0,
        };
        expansion.expand(source, markup)
    }

    fn expand(&mut self, source: &DocPath, markup: &Markup) -> String {
        let (html, embeds) = self.visit.fill_links(source, markup);
        if embeds.is_empty() && self.open.len() == 1 {
            return html;
        }
        self.html_bytes += html.len();
        let mut expanded = String::with_capacity(html.len());
        let mut copied = 0;
        for embed in embeds {
            expanded.push_str(&html[copied..embed.offset]);
            copied = embed.offset;
            expanded.extend(self.content(source, &embed));
        }
        expanded + &html[copied..]
    }

    fn content(&mut self, source: &DocPath, embed: &Embed<'_>) -> Option<String> {
        let has_room = self.open.len() <= EMBED_DEPTH_MAX
            && self.count < EMBEDS_MAX
            && self.source_bytes < EMBED_BYTES_MAX
            && self.html_bytes < HTML_BYTES_MAX;
        if !has_room {
            return None;
        }
        self.count += 1;
        let visit = self.visit;
        let path = visit.with_catalog(|catalog, can_read| {
            catalog.links.resolve(source, embed.link, can_read)
        })?;
        let target = (path.clone(), embed.part.to_owned());
        if self.open.contains(&target) {
            return None;
        }
        let service = &visit.library.service;
        let fetched = service.fetch(&visit.request.caller, &path, Which::Current);
        let fetched = fetched.ok().filter(|fetched| !fetched.archived)?;
        self.source_bytes += fetched.body.len();
        let markup = markdown::render_part(&path, &visible_summary(&fetched).text, embed.part)?;
        self.open.push(target);
        let html = self.expand(&path, &markup);
        self.open.pop();
        Some(html)
    }
}
