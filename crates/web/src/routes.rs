//! The one table of routes.

use crate::app::Route;
use crate::{
    channel, console, demo, documents, events, health, holds, library, live, mcp, mutations,
    openapi, page_script, pusher, queries, recordings, shape, socket, status, watch, whoami,
};

/// The rows by the noun they are about.
const TABLES: &[&[Route]] = &[
    channel::publish::ROUTES,
    channel::read::ROUTES,
    channel::manage::ROUTES,
    console::PAGES,
    documents::ROUTES,
    documents::links::ROUTES,
    documents::moving::ROUTES,
    documents::search::ROUTES,
    events::ROUTES,
    health::ROUTES,
    holds::ROUTES,
    library::ROUTES,
    live::ROUTES,
    mutations::ROUTES,
    openapi::ROUTES,
    pusher::ROUTES,
    queries::ROUTES,
    recordings::ROUTES,
    shape::ROUTES,
    socket::ROUTES,
    status::ROUTES,
    watch::ROUTES,
    whoami::ROUTES,
];

/// The routes of the API reference.
pub(crate) fn all() -> Vec<&'static Route> {
    TABLES.iter().copied().flatten().collect()
}

/// Those, the routes that another specification describes, and those of our own scripts.
pub(crate) fn served(has_demo: bool) -> Vec<&'static Route> {
    let undocumented = [
        mcp::ROUTES,
        pusher::PROTOCOL_ROUTES,
        console::ASSETS,
        console::api::ROUTES,
        page_script::ROUTES,
        if has_demo { demo::ROUTES } else { &[] },
    ];
    let undocumented = undocumented.into_iter().flatten();
    all().into_iter().chain(undocumented).collect()
}
