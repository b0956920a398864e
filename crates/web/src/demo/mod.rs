//! The pages of `tidings demo`. No other command serves them.
//!
//! `/demo` shows a small server-rendered application, `tasks`, in one frame for each user.
//! `recorder` makes it live, as a framework's middleware would. `/demo/queries` shows the same
//! data with `live()`. Two more tabs show a streamed answer (`answers`) and a `webhook`, and
//! `guides` renders the manual's pages that they link to.

mod answers;
mod api;
mod guides;
mod recorder;
mod tasks;
mod webhook;

use askama::Template;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue};
use hyper::{Method, StatusCode};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};

use crate::app::{Call, Demo, Route};
use crate::console::{embed, embedded_file};
use crate::navigation;

/// As for the console, but a page can have frames, and be in one.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'self'",
);

const FILES: &[(&str, &str)] = embed!["../../assets/demo/":
    "answer.js",
    "app.js",
    "code.js",
    "commands.js",
    "demo.css",
    "frame.js",
    "live.js",
    "pages.js",
    "pane.js",
    "queries.js",
    "reads.js",
    "refetches.js",
    "webhook.js",
];

/// The path and the title of each tab.
const TABS: [(&str, &str); 4] = [
    ("/demo", "Live pages"),
    ("/demo/queries", "Live queries"),
    ("/demo/answer", "Streamed answer"),
    ("/demo/webhook", "Webhook"),
];

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: "/demo",
        id: "demoPage",
        handler: |call| Box::pin(async move { Ok(page(&call, &PagesTab { tab: tab(&call)? })) }),
        ..Route::BLANK
    },
    Route {
        template: "/demo/queries",
        id: "demoQueries",
        handler: |call| Box::pin(async move { Ok(page(&call, &QueriesTab { tab: tab(&call)? })) }),
        ..Route::BLANK
    },
    Route {
        template: "/demo/answer",
        id: "demoAnswer",
        handler: |call| Box::pin(async move { Ok(page(&call, &AnswerTab { tab: tab(&call)? })) }),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/demo/answers/{number}",
        id: "demoAsk",
        handler: |call| Box::pin(async move { answers::ask(&call, demo(&call)?).await }),
        ..Route::BLANK
    },
    Route {
        template: "/demo/answers/{number}",
        id: "demoReadAnswer",
        handler: |call| Box::pin(async move { answers::read(&call) }),
        ..Route::BLANK
    },
    Route {
        template: "/demo/webhook",
        id: "demoWebhook",
        handler: |call| Box::pin(async move { Ok(page(&call, &WebhookTab { tab: tab(&call)? })) }),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/demo/webhook",
        id: "demoReceiveWebhook",
        handler: |call| Box::pin(webhook::receive(call)),
        ..Route::BLANK
    },
    Route {
        template: "/demo/tasks/{user}",
        id: "demoTasks",
        open_query: true,
        handler: |call| {
            Box::pin(async move { tasks::show(&call, demo(&call)?).await.map(allow_frames) })
        },
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/demo/tasks/{user}",
        id: "demoTaskForm",
        handler: |mut call| {
            Box::pin(async move {
                let database = demo(&call)?.database.clone();
                tasks::submit(&mut call, database).await
            })
        },
        ..Route::BLANK
    },
    Route {
        template: "/demo/docs/{path*}",
        id: "demoGuide",
        handler: |call| Box::pin(async move { guides::page(&call, demo(&call)?) }),
        ..Route::BLANK
    },
    Route {
        template: "/assets/demo/{file}",
        id: "demoAsset",
        handler: |call| Box::pin(async move { embedded_file(&call, FILES) }),
        ..Route::BLANK
    },
    Route {
        template: "/demo/commands",
        id: "demoCommands",
        handler: |call| {
            Box::pin(async move { Ok(answer::json(StatusCode::OK, &demo(&call)?.commands).into()) })
        },
        ..Route::BLANK
    },
];

/// What the layout of every tab needs.
struct Tab<'a> {
    path: &'a str,
    demo: &'a Demo,
}

impl Tab<'_> {
    fn is_at(&self, path: &str) -> bool {
        self.path == path
    }
}

#[derive(Template)]
#[template(path = "demo/pages.html")]
struct PagesTab<'a> {
    tab: Tab<'a>,
}

#[derive(Template)]
#[template(path = "demo/queries.html")]
struct QueriesTab<'a> {
    tab: Tab<'a>,
}

#[derive(Template)]
#[template(path = "demo/answer.html")]
struct AnswerTab<'a> {
    tab: Tab<'a>,
}

#[derive(Template)]
#[template(path = "demo/webhook.html")]
struct WebhookTab<'a> {
    tab: Tab<'a>,
}

fn tab(call: &Call) -> Result<Tab<'_>, Fault> {
    Ok(Tab {
        path: call.head.uri.path(),
        demo: demo(call)?,
    })
}

fn demo(call: &Call) -> Result<&Demo, Fault> {
    Ok(call.app.demo.as_ref().ok_or(Code::NotFound)?)
}

fn page(call: &Call, body: &impl Template) -> Answer {
    allow_frames(navigation::page(call, "/demo", "Demo", &render(body)))
}

fn render(template: &impl Template) -> String {
    let html = template.render();
    html.expect("templates format only strings and numbers")
}

fn allow_frames(mut answer: Answer) -> Answer {
    if let Answer::Reply(response) = &mut answer {
        let headers = response.headers_mut();
        headers.insert(CONTENT_SECURITY_POLICY, POLICY);
    }
    answer
}
