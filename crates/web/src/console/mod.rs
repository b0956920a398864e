//! The console: pages on which an operator sees what the server does, and why a query is slow.
//!
//! The pages and their scripts are static and public. The scripts, in `assets/console`, read
//! [`api`] with the operator's token, and use the public API like any other client to run queries
//! and mutations.

pub(crate) mod api;
mod holds;
mod topics;

use source::{Code, Fault};
use tidings_http::answer::Answer;
use tidings_http::route::{Content, Parameter, Reply};

use crate::app::{Call, Route};
use crate::{library, navigation};

/// The rows of a table of topics, hold channels or streams.
const ROWS_MAX: usize = 50;

/// The path and title of each view, in the order of the sidebar, and the script that renders it.
const VIEWS: [(&str, &str, &str); 8] = [
    ("/console", "Overview", "overview.js"),
    ("/console/pages", "Live pages", "pages.js"),
    ("/console/queries", "Queries", "queries.js"),
    ("/queries", "Live results", "results.js"),
    ("/console/mutations", "Mutations", "mutations.js"),
    ("/console/channels", "Channels", "channels.js"),
    ("/console/holds", "Held streams", "holds.js"),
    ("/console/events", "Event log", "events.js"),
];

/// Pairs each name with the content of that file in a directory, relative to the calling file.
macro_rules! embed {
    ($directory:literal: $($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!($directory, $name)))),*]
    };
}
pub(crate) use embed;

const FILES: &[(&str, &str)] = embed!["../../assets/console/":
    "api.js",
    "channels.js",
    "chart.js",
    "console.css",
    "dom.js",
    "events.js",
    "findings.js",
    "format.js",
    "holds.js",
    "inputs.js",
    "mutations.js",
    "overview.js",
    "pages.js",
    "queries.js",
    "query.js",
    "query-table.js",
    "recent-events.js",
    "results.js",
    "route-table.js",
    "shell.js",
    "sql.js",
    "webhooks.js",
];

const PAGE: Route = Route {
    answers: &[Reply {
        status: 200,
        about: "An HTML page.",
        content: &[Content::text("text/html")],
        headers: &[],
    }],
    handler: |call| Box::pin(async move { page(&call, "/console") }),
    ..Route::BLANK
};

pub(crate) const PAGES: &[Route] = &[
    Route {
        template: "/console",
        id: "consolePage",
        summary: "View the console",
        about: "Outside development mode, it asks for a token from `tidings token add --console`.",
        ..PAGE
    },
    Route {
        template: "/console/{view}",
        id: "consoleView",
        summary: "View a part of the console",
        parameters: &[Parameter::path(
            "view",
            "`pages`, `queries`, `mutations`, `channels`, `holds` or `events`.",
        )],
        open_query: true,
        errors: &[Code::NotFound],
        handler: |call| {
            Box::pin(async move { page(&call, &format!("/console/{}", call.param("view"))) })
        },
        ..PAGE
    },
    Route {
        template: "/status",
        id: "statusPage",
        summary: "View the status page",
        about: "The console's overview. Its counters need no console token.",
        ..PAGE
    },
    Route {
        template: "/queries",
        id: "queriesPage",
        summary: "View queries as live tables",
        about: "Shows the caller's own queries, and needs no console token.",
        handler: |call| Box::pin(async move { page(&call, "/queries") }),
        ..PAGE
    },
];

pub(crate) const ASSETS: &[Route] = &[Route {
    template: "/assets/console/{file}",
    id: "consoleAsset",
    handler: |call| Box::pin(async move { embedded_file(&call, FILES) }),
    ..Route::BLANK
}];

fn page(call: &Call, own_path: &str) -> Result<Answer, Fault> {
    let view = VIEWS.into_iter().find(|(path, ..)| *path == own_path);
    let (_, title, script) = view.ok_or(Code::NotFound)?;
    let links = VIEWS.map(|(path, title, _)| {
        let mark = if path == own_path {
            " aria-current=\"page\""
        } else {
            ""
        };
        format!("<a href=\".{path}\"{mark}>{title}</a>")
    });
    let links = links.concat();
    let body = format!(
        r#"<div class="layout">
<nav class="sidebar" aria-label="Console">{links}</nav>
<main><noscript>The console needs JavaScript.</noscript></main>
</div>
<script type="module" src="./assets/console/{script}"></script>
"#
    );
    Ok(navigation::page(call, "/console", title, &body))
}

/// Responds with the script or style sheet in `files` that the parameter `file` names.
pub(crate) fn embedded_file(call: &Call, files: &[(&str, &'static str)]) -> Result<Answer, Fault> {
    let file = files.iter().find(|(name, _)| *name == call.param("file"));
    let (name, text) = file.ok_or(Code::NotFound)?;
    let kind = match name.rsplit_once('.') {
        Some((_, "css")) => "text/css; charset=utf-8",
        _ => "text/javascript; charset=utf-8",
    };
    Ok(library::asset(call, kind, text))
}
