//! Renders the pages of the manual that the binary contains.

use askama::Template;
use comrak::nodes::NodeValue;
use comrak::{Arena, Options};
use source::{Code, Fault};
use tidings_http::answer::Answer;

use crate::app::{Call, Demo};
use crate::navigation;

#[derive(Template)]
#[template(path = "demo/guide.html")]
struct Guide<'a> {
    path: &'a str,
    html: String,
}

pub(super) fn page(call: &Call, demo: &Demo) -> Result<Answer, Fault> {
    let path = format!("docs{}", call.param("path"));
    let find = |path: &str| demo.manual.iter().find(|(own, _)| *own == path);
    let (_, markdown) = find(&path).ok_or(Code::NotFound)?;
    let title = markdown.lines().next().unwrap_or_default();
    let html = to_html(&path, markdown, |target| find(target).is_some());
    let body = super::render(&Guide { path: &path, html });
    let title = title.trim_start_matches("# ");
    Ok(navigation::page(call, "/demo", title, &body))
}

/// A link to a page that is not served becomes its text, followed by the page's path.
fn to_html(path: &str, markdown: &str, is_served: impl Fn(&str) -> bool) -> String {
    let mut options = Options::default();
    options.extension.table = true;
    options.extension.header_id_prefix = Some(String::new());
    let arena = Arena::new();
    let root = comrak::parse_document(&arena, markdown, &options);
    for node in Vec::from_iter(root.descendants()) {
        let target = match &node.data().value {
            NodeValue::Link(link) if !link.url.contains("://") => resolve(path, &link.url),
            _ => continue,
        };
        if !is_served(&target) {
            for child in Vec::from_iter(node.children()) {
                node.insert_before(child);
            }
            node.data_mut().value = NodeValue::Text(format!(" ({target})").into());
        }
    }
    let mut html = String::new();
    // Writing to a string cannot fail.
    let _ = comrak::format_html(root, &options, &mut html);
    html
}

/// The path of the file that a relative `url` in the page `path` refers to.
fn resolve(path: &str, url: &str) -> String {
    let (file, _fragment) = url.split_once('#').unwrap_or((url, ""));
    if file.is_empty() {
        return path.to_owned();
    }
    let mut segments = Vec::from_iter(path.split('/'));
    segments.pop();
    for segment in file.split('/') {
        match segment {
            ".." => drop(segments.pop()),
            _ => segments.push(segment),
        }
    }
    segments.join("/")
}
