//! `read_document`: a body, a part of it, or its outline. The comments on the arguments are written
//! for the model.
//!
//! `next` is `VERSION:START:END`, the bytes that remain of one version. Parts that are read while
//! others write therefore still fit together.

use std::ops::Range;

use bytes::Bytes;
use hyper::Response;
use rmcp::model::{CallToolResult, ContentBlock, JsonObject};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use source::{Code, Fault};
use tidings_http::{blocking, query};
use views::Outline;

use super::documents::{META_PREFIX, document, number, parse, present};
use super::paging::{Paging, invalid_next};
use super::{Result, links};
use crate::api::Api;
use crate::limits::PART_BYTES_DEFAULT;

/// The headings that the error for an unknown section lists.
const HEADINGS_LISTED_MAX: usize = 200;

/// A whole paragraph can be a heading, so a longer one is cut.
const HEADING_BYTES_MAX: usize = 256;

#[derive(Clone, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Read {
    /// The document's path, such as /notes/plan.md, or a wiki link, such as `[[Plan#Tasks]]`.
    path: String,
    /// An earlier version, or the one that `offset` refers to. Omit it for the current one.
    version: Option<u64>,
    /// Return only the section with this heading. `Plan#Tasks` is Tasks within Plan.
    section: Option<String>,
    /// Return at most this many bytes of text. 20000 is a good size, and the default with `offset`,
    /// `next` or `outline`. Without any of the four, the result has no limit.
    max_bytes: Option<usize>,
    /// Start at this byte of the document, which a search match or the outline gives.
    offset: Option<usize>,
    /// The value of `next` in the previous result, to continue in the same version.
    next: Option<String>,
    /// Return the headings with their offsets and sizes, and no text.
    outline: Option<bool>,
}

pub(super) async fn read(api: &Api, arguments: &JsonObject) -> Result {
    let read: Read = parse(arguments)?;
    if !read.path.trim_start_matches('!').starts_with("[[") {
        let may_be_name = !read.path.starts_with('/') && !read.path.ends_with(".md");
        match read_path(api, read.clone()).await {
            Err(fault) if fault.code == Code::NotFound && may_be_name => {}
            result => return result,
        }
    }
    let target = links::target(api, &read.path, None).await?;
    // `#^id` names a block, which is read with its document.
    let heading = target.heading.filter(|heading| !heading.starts_with('^'));
    let resolved = Read {
        path: target.path,
        section: read.section.or(heading),
        ..read
    };
    read_path(api, resolved).await
}

async fn read_path(api: &Api, mut read: Read) -> Result {
    read.section.take_if(|name| name.is_empty());
    read.next.take_if(|next| next.is_empty());
    let next = read.next.as_deref().filter(|_| read.outline != Some(true));
    let next = next.map(|next| parse_next(next).ok_or_else(invalid_next));
    let (version, remaining) = next.transpose()?.unzip();
    let params = present([("version", number(version.or(read.version)))]);
    let response = api.get(&(document(&read.path)? + &params)).await;
    let response = response.map_err(|fault| match version {
        Some(version) if fault.code == Code::NotFound => {
            let detail = format!("`path` has no version {version}; read again without `next`");
            Fault::detailed(Code::NotFound, detail)
        }
        _ => fault,
    })?;
    blocking::run("read a document", move || read.result(&response, remaining)).await?
}

fn parse_next(next: &str) -> Option<(u64, Range<usize>)> {
    let (version, range) = next.split_once(':')?;
    let (start, end) = range.split_once(':')?;
    Some((
        version.parse().ok()?,
        start.parse().ok()?..end.parse().ok()?,
    ))
}

impl Read {
    fn result(self, response: &Response<Bytes>, remaining: Option<Range<usize>>) -> Result {
        let body = String::from_utf8_lossy(response.body());
        let mut about = describe(&self.path, response);
        about["total_bytes"] = body.len().into();
        if let Some(name) = &self.section {
            about["section"] = name.as_str().into();
        }
        let range = remaining.map_or_else(|| self.range(&body), Ok)?;
        let mut text = body.get(range.clone()).ok_or_else(invalid_next)?;
        if self.outline == Some(true) {
            about["outline"] = outline(&body, &range);
            let paging = Paging::new(self.max_bytes.or(Some(PART_BYTES_DEFAULT)), self.next);
            return paging.apply(about, &["outline"]);
        }
        let is_part = self.offset.is_some() || self.next.is_some();
        let default = is_part.then_some(PART_BYTES_DEFAULT);
        if let Some(bytes_max) = self.max_bytes.or(default) {
            text = first_part(text, bytes_max);
            let end = range.start + text.len();
            let next = format!("{}:{end}:{}", about["version"], range.end);
            about["offset"] = range.start.into();
            about["next"] = (end < range.end).then_some(next).into();
        }
        // Not structured content: the model should see the body without JSON escapes.
        let content = [about.to_string(), text.to_owned()].map(ContentBlock::text);
        Ok(CallToolResult::success(content.into()))
    }

    /// The bytes that `section` and `offset` select.
    fn range(&self, body: &str) -> Result<Range<usize>> {
        let (range, name) = match &self.section {
            Some(name) => (section(body, name)?, "the first section of that name"),
            None => (0..body.len(), "the document"),
        };
        // Models fill in 0 for a number that they do not need.
        let start = self
            .offset
            .filter(|offset| *offset > 0)
            .unwrap_or(range.start);
        if !(range.start..=range.end).contains(&start) {
            let detail = format!(
                "`offset` is {start}, but {name} has the bytes {} to {}; pass the `version` that \
                 the offset refers to, and no `section`",
                range.start, range.end
            );
            return Err(Fault::detailed(Code::BadParameter, detail));
        }
        Ok(body.floor_char_boundary(start)..range.end)
    }
}

fn describe(path: &str, response: &Response<Bytes>) -> Value {
    let mut about = json!({ "path": path });
    let mut metadata = JsonObject::new();
    for (name, value) in response.headers() {
        let value = query::decode(value.to_str().unwrap_or_default()).unwrap_or_default();
        match name.as_str() {
            "tidings-version" => about["version"] = value.parse::<u64>().ok().into(),
            "tidings-current-version" => {
                about["current_version"] = value.parse::<u64>().ok().into()
            }
            "tidings-modified" => about["modified"] = value.into(),
            "tidings-meta-title" => about["title"] = value.into(),
            "tidings-meta-tags" => about["tags"] = value.split(',').map(str::trim).collect(),
            name => {
                let key = name.strip_prefix(META_PREFIX);
                metadata.extend(key.map(|key| (key.to_owned(), value.into())));
            }
        }
    }
    about["metadata"] = metadata.into();
    about
}

fn section(body: &str, name: &str) -> Result<Range<usize>> {
    let outline = Outline::parse(body);
    outline.section(name).ok_or_else(|| {
        let detail = format!("`section` must be one of `headings`, or be omitted; got {name:?}");
        let headings = outline.headings().take(HEADINGS_LISTED_MAX).map(shortened);
        Fault::detailed(Code::BadParameter, detail).member("headings", Vec::from_iter(headings))
    })
}

fn outline(body: &str, within: &Range<usize>) -> Value {
    let outline = Outline::parse(body);
    let sections = outline
        .sections()
        .filter(|(.., range)| within.contains(&range.start));
    let entries = sections.map(|(level, heading, range)| {
        let heading = shortened(heading);
        json!({ "level": level, "heading": heading, "offset": range.start, "bytes": range.len() })
    });
    entries.collect()
}

fn shortened(heading: &str) -> &str {
    &heading[..heading.floor_char_boundary(HEADING_BYTES_MAX)]
}

/// Returns up to `bytes_max` bytes, but at least one character. A part ends with a line, or else a
/// word, if that leaves it half full.
fn first_part(text: &str, bytes_max: usize) -> &str {
    if text.len() <= bytes_max {
        return text;
    }
    let end = text
        .floor_char_boundary(bytes_max)
        .max(text.ceil_char_boundary(1));
    let after = |separator: char| {
        text[..end]
            .rfind(separator)
            .filter(|index| *index >= end / 2)
    };
    &text[..after('\n')
        .or_else(|| after(' '))
        .map_or(end, |index| index + 1)]
}
