//! The page that shows the caller's queries as live tables.
//!
//! It is static and public. Its script uses the same API and policies as any other client.

use tidings_http::route::{Content, Reply};

use crate::app::Route;
use crate::navigation;

const PAGE: &str = include_str!("page.html");

pub(crate) const ROUTES: &[Route] = &[Route {
    template: "/queries",
    id: "queriesPage",
    summary: "View queries as live tables",
    answers: &[Reply {
        status: 200,
        about: "An HTML page.",
        content: &[Content::text("text/html")],
        headers: &[],
    }],
    handler: |call| Box::pin(async move { Ok(navigation::page(&call, "/queries", PAGE)) }),
    ..Route::BLANK
}];
