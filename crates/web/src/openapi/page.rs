//! The description as a page to read, with a list of contents and samples.

use std::fmt::Write;

use serde_json::Value;
use source::Code;
use tidings_http::route::{Parameter, Shape};

use super::outline::outline;
use super::{described_path, document, errors, samples};
use crate::app::Route;

/// The title of each chapter, and how its routes' paths start. The first match counts.
const CHAPTERS: [(&str, &[&str]); 9] = [
    (
        "Queries and mutations",
        &["/v1/queries", "/v1/mutations", "/v1/cursor", "/v1/shape"],
    ),
    (
        "Subscribing",
        &["/v1/live", "/v1/watch", "/v1/socket", "/v1/webtransport"],
    ),
    ("Recordings", &["/v1/recordings"]),
    ("Channels", &["/v1/channels", "/v1/disconnect"]),
    ("Event log", &["/v1/event"]),
    ("Documents", &["/v1/documents", "/v1/lookup", "/v1/search"]),
    ("Held streams", &["/v1/holds"]),
    ("Server", &["/v1/", "/livez", "/readyz"]),
    ("Pages", &["/"]),
];

const INTRODUCTION: &str = r##"<main class="reference">
<h1>HTTP API</h1>
<p>Requests and responses are JSON unless noted. In the samples, <code>$URL</code> is this server's
address and <code>$TOKEN</code> is a token, which development mode does not need. A field marked
<code>?</code> is optional. Every <a href="#errors">error response</a> has a stable code, a message
and a suggested fix. This reference is also available as
<a href="./v1/openapi.json">openapi.json</a>.</p>
"##;

/// The body of the page.
pub(super) fn render(routes: &[&Route]) -> String {
    let document = document(routes);
    let mut contents = String::new();
    let mut sections = String::new();
    for (index, (title, _)) in CHAPTERS.into_iter().enumerate() {
        push(&mut contents, format_args!("<b>{title}</b>\n"));
        push(&mut sections, format_args!("<h2>{title}</h2>\n"));
        for route in routes.iter().filter(|route| chapter(route) == Some(index)) {
            let summary = escape(route.summary);
            push(
                &mut contents,
                format_args!("<a href=\"#{}\">{summary}</a>\n", route.id),
            );
            push_route(&mut sections, route, &document);
        }
    }
    push_errors(&mut sections);
    format!(
        "<div class=\"layout\">\n<nav class=\"contents\" aria-label=\"Contents\">\n{contents}\
         <b>Errors</b><a href=\"#errors\">All error codes</a></nav>\n\
         {INTRODUCTION}{sections}</main>\n</div>\n"
    )
}

fn chapter(route: &Route) -> Option<usize> {
    let matches = |prefix: &&str| route.template.starts_with(prefix);
    let mut chapters = CHAPTERS.iter();
    chapters.position(|(_, prefixes)| prefixes.iter().any(matches))
}

fn push_errors(page: &mut String) {
    page.push_str("<h2 id=\"errors\">Errors</h2>\n<dl class=\"errors\">\n");
    for code in Code::ALL {
        let (name, status) = (code.as_str(), code.status().as_u16());
        push(page, format_args!("<dt><code>{name}</code> {status}</dt>"));
        let (message, fix) = (prose(code.message()), prose(code.fix()));
        push(
            page,
            format_args!("<dd id=\"error-{name}\">{message}<br><em>Fix: {fix}</em></dd>\n"),
        );
    }
    page.push_str("</dl>\n");
}

fn push_route(page: &mut String, route: &Route, document: &Value) {
    let (id, method) = (route.id, route.method.as_str());
    let path = escape(&described_path(route.template));
    let summary = escape(route.summary);
    push(
        page,
        format_args!(
            "<section id=\"{id}\">\n<div>\n<h3>{summary}</h3>\n\
             <p class=\"call\"><b>{method}</b> <code>{path}</code></p>\n"
        ),
    );
    if !route.about.is_empty() {
        push(page, format_args!("<p>{}</p>\n", prose(route.about)));
    }
    if !route.parameters.is_empty() {
        page.push_str("<dl>\n");
        for parameter in route.parameters {
            push_parameter(page, parameter);
        }
        page.push_str("</dl>\n");
    }
    for reply in route.answers {
        push(
            page,
            format_args!("<p><b>{}</b> {}</p>\n", reply.status, prose(reply.about)),
        );
    }
    page.push_str("<p class=\"refusals\">");
    for code in errors(route).into_values().flatten() {
        if route.errors.contains(&code) {
            let name = code.as_str();
            push(
                page,
                format_args!("<a href=\"#error-{name}\"><code>{name}</code></a> "),
            );
        }
    }
    page.push_str("</p>\n</div>\n<div>\n");
    push_samples(page, route, document);
    page.push_str("</div>\n</section>\n");
}

fn push_samples(page: &mut String, route: &Route, document: &Value) {
    let method = route.method.as_str().to_ascii_lowercase();
    let operation = &document["paths"][described_path(route.template)][method];
    let outline_of = |message: &Value| {
        let schema = message["content"]["application/json"].get("schema")?;
        Some(outline(schema, document))
    };
    let status = route.answers.first().map_or(0, |reply| reply.status);
    for (caption, text) in [
        ("Sample", samples::curl(route)),
        ("Request body", outline_of(&operation["requestBody"])),
        (
            "Response",
            outline_of(&operation["responses"][status.to_string()]),
        ),
    ] {
        if let Some(text) = text.as_deref().map(escape) {
            push(
                page,
                format_args!(
                    "<figure><figcaption>{caption}</figcaption><pre>{text}</pre></figure>"
                ),
            );
        }
    }
}

fn push_parameter(page: &mut String, parameter: &Parameter) {
    let kind = match parameter.shape {
        Shape::Flag => "boolean",
        Shape::Integer(..) => "integer",
        Shape::List => "string, repeatable",
        Shape::Matching(_) | Shape::Text => "string",
    };
    let (name, place) = (escape(parameter.name), parameter.place.as_str());
    let about = prose(parameter.about);
    push(
        page,
        format_args!("<dt><code>{name}</code> <i>{place}, {kind}</i></dt><dd>{about}</dd>\n"),
    );
}

/// Prose in which backticks mark code.
fn prose(text: &str) -> String {
    let mut html = String::new();
    for (number, part) in text.split('`').enumerate() {
        let part = escape(part);
        match number % 2 {
            0 => html.push_str(&part),
            _ => push(&mut html, format_args!("<code>{part}</code>")),
        }
    }
    html
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}

fn push(page: &mut String, text: std::fmt::Arguments<'_>) {
    // Writing to a string can't fail.
    let _ = page.write_fmt(text);
}
