//! Replaces the paths in a text's links, and leaves every other byte as it is.
//!
//! The parser knows what is a link, but not reliably where it is. A scan therefore finds whatever
//! looks like one, and the parser then reads a copy with a placeholder for each of them:
//!
//! ```text
//! text      [a](tea.md#top) and `[[tea]]`
//! copy      [a](tidings-link-0-#top) and `[[tidings-link-1-]]`
//! result    [a](drinks/tea.md#top) and `[[tea]]`        only placeholder 0 is in a link
//! ```

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use comrak::Arena;
use comrak::nodes::NodeValue;
use wire::limits::BODY_LEN_MAX;

use crate::link::without_front_matter;
use crate::{markdown_options, parse_markdown, translate_mkdocs};

const PLACEHOLDER: &str = "tidings-link-";

/// Distinct paths that are examined in one text. Later ones are left as they are.
const PATHS_MAX: usize = 10_000;

/// How a link names its destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LinkSyntax {
    /// A URL in the `href` or `src` attribute of an HTML element.
    Html,
    /// A URL in a link, an image or a reference definition.
    Markdown,
    /// A name in a wiki link or an embed.
    Wiki,
}

/// A path without its query, fragment or label.
type Span = (LinkSyntax, Range<usize>);

/// Returns `text` with each path for which `replace` returns another, or `None` if that would
/// exceed the size of a document. `replace` may also be called for text that is not a link.
pub fn rewrite_links(
    text: &str,
    mut replace: impl FnMut(LinkSyntax, &str) -> Option<String>,
) -> Option<String> {
    let body = without_front_matter(text);
    let mut replacements = HashMap::new();
    let mut spans = scan(body);
    spans.retain(|(syntax, range)| {
        let path = &body[range.clone()];
        if replacements.len() < PATHS_MAX {
            let entry = replacements.entry((*syntax, path));
            entry.or_insert_with(|| replace(*syntax, &unescape(*syntax, path)));
        }
        replacements
            .get(&(*syntax, path))
            .is_some_and(Option::is_some)
    });
    let links = parsed_placeholders(body, &spans);
    let mut result = text[..text.len() - body.len()].to_owned();
    let mut end = 0;
    for (index, (syntax, range)) in spans.into_iter().enumerate() {
        let replacement = replacements[&(syntax, &body[range.clone()])].as_deref();
        if let Some(path) = replacement.filter(|_| links.contains(&(syntax, index))) {
            result.extend([&body[end..range.start], path]);
            end = range.end;
        }
        if result.len() > BODY_LEN_MAX {
            return None;
        }
    }
    result.push_str(&body[end..]);
    (result.len() <= BODY_LEN_MAX).then_some(result)
}

/// Returns the indexes of the `spans` that the parser finds in links, with the syntax of each link.
fn parsed_placeholders(body: &str, spans: &[Span]) -> HashSet<(LinkSyntax, usize)> {
    let mut found = HashSet::new();
    if spans.is_empty() {
        return found;
    }
    let mut copy = String::with_capacity(body.len());
    let mut end = 0;
    for (index, (_, range)) in spans.iter().enumerate() {
        copy.extend([
            &body[end..range.start],
            PLACEHOLDER,
            &index.to_string(),
            "-",
        ]);
        end = range.end;
    }
    copy.push_str(&body[end..]);
    let mut options = markdown_options();
    options.extension.front_matter_delimiter = None;
    let arena = Arena::new();
    for node in parse_markdown(&arena, &translate_mkdocs(&copy), &options).descendants() {
        let data = node.data();
        let (syntax, text, prefix) = match &data.value {
            NodeValue::Image(link) | NodeValue::Link(link) => {
                (LinkSyntax::Markdown, &link.url[..], "")
            }
            NodeValue::WikiLink(link) => (LinkSyntax::Wiki, &link.url[..], ""),
            // The parser leaves an embed with two bars as text, but the library shows it.
            NodeValue::Text(text) => (LinkSyntax::Wiki, &text[..], "![["),
            NodeValue::HtmlBlock(block) => (LinkSyntax::Html, &block.literal[..], ""),
            NodeValue::HtmlInline(html) => (LinkSyntax::Html, &html[..], ""),
            _ => continue,
        };
        for (start, _) in text.match_indices(PLACEHOLDER) {
            let digits = text[start + PLACEHOLDER.len()..].split('-').next();
            let index = digits.and_then(|digits| digits.parse::<usize>().ok());
            let is_link = text[..start].ends_with(prefix);
            found.extend(index.filter(|_| is_link).map(|index| (syntax, index)));
        }
    }
    found
}

/// Finds whatever looks like the path of a link, in order.
fn scan(text: &str) -> Vec<Span> {
    let mut spans = Vec::new();
    let mut position = 0;
    while let Some(offset) = text[position..].find(['[', ']', '=']) {
        let (before, rest) = text.split_at(position + offset);
        let is_attribute = || before.ends_with("href") || before.ends_with("src");
        let start = before.len() + 2;
        let span = match rest.as_bytes() {
            [b'[', b'[', ..] => wiki_name(text, start),
            [b']', b'(' | b':', ..] => markdown_path(text, start),
            [b'=', quote @ (b'"' | b'\''), ..] if is_attribute() => {
                let range = path_until(text, start, &[char::from(*quote), '#', '?']);
                range.map(|range| (LinkSyntax::Html, range))
            }
            _ => None,
        };
        let span = span.filter(|(_, range)| !range.is_empty());
        position = span
            .as_ref()
            .map_or(before.len() + 1, |(_, range)| range.end);
        spans.extend(span);
    }
    spans
}

/// Returns the range up to one of `ends`, unless another link could start in it.
fn path_until(text: &str, start: usize, ends: &[char]) -> Option<Range<usize>> {
    let is_end = |character: char| ends.contains(&character) || "<[]\n\r".contains(character);
    let end = start + text[start..].find(is_end)?;
    text[end..].starts_with(ends).then_some(start..end)
}

fn wiki_name(text: &str, start: usize) -> Option<Span> {
    let rest = &text[start..];
    let (name, after) = rest.split_at(rest.find(['[', ']', '#', '|', '\n', '\r'])?);
    // In a table, the bar before a link's text is escaped.
    let name = name.trim_end_matches('\\').trim_end();
    let range = start + name.len() - name.trim_start().len()..start + name.len();
    after
        .starts_with([']', '#', '|'])
        .then_some((LinkSyntax::Wiki, range))
}

fn markdown_path(text: &str, start: usize) -> Option<Span> {
    let rest = text[start..].trim_ascii_start();
    let start = text.len() - rest.len();
    if rest.starts_with('<') {
        let range = path_until(text, start + 1, &['>', '#', '?'])?;
        return Some((LinkSyntax::Markdown, range));
    }
    let mut depth = 0_usize;
    let mut is_escaped = false;
    for (len, byte) in rest.bytes().enumerate() {
        match byte {
            // Stopping here keeps the scan linear, and finds a wiki link after `[x]:`.
            b'[' | b']' => return None,
            b'(' if !is_escaped => depth += 1,
            b')' if is_escaped => {}
            b')' if depth > 0 => depth -= 1,
            b')' | b'#' | b'?' | ..=b' ' => {
                return Some((LinkSyntax::Markdown, start..start + len));
            }
            _ => {}
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    Some((LinkSyntax::Markdown, start..text.len()))
}

/// Undoes backslash escapes and `&amp;`.
fn unescape(syntax: LinkSyntax, path: &str) -> String {
    let mut plain = String::with_capacity(path.len());
    let mut characters = path.chars().peekable();
    while let Some(character) = characters.next() {
        let is_escape = character == '\\' && syntax != LinkSyntax::Html;
        let escaped = characters.next_if(|next| is_escape && next.is_ascii_punctuation());
        plain.push(escaped.unwrap_or(character));
    }
    plain.replace("&amp;", "&")
}
