//! The one table of routes.

use crate::app::Route;
use crate::{
    channel, documents, events, explorer, health, holds, library, live, mcp, mutations, openapi,
    queries, shape, socket, status, watch, whoami,
};

/// The rows by the noun they are about.
const TABLES: &[&[Route]] = &[
    channel::publish::ROUTES,
    channel::read::ROUTES,
    channel::manage::ROUTES,
    documents::ROUTES,
    events::ROUTES,
    explorer::ROUTES,
    health::ROUTES,
    holds::ROUTES,
    library::ROUTES,
    live::ROUTES,
    mutations::ROUTES,
    openapi::ROUTES,
    queries::ROUTES,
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

/// Those, and the routes that another specification describes.
pub(crate) fn served() -> Vec<&'static Route> {
    all().into_iter().chain(mcp::ROUTES).collect()
}
