//! The one table of routes.

use crate::app::Route;
use crate::{
    channel, documents, events, explorer, health, holds, mutations, openapi, queries, shape,
    socket, status, watch, whoami,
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
    mutations::ROUTES,
    openapi::ROUTES,
    queries::ROUTES,
    shape::ROUTES,
    socket::ROUTES,
    status::ROUTES,
    watch::ROUTES,
    whoami::ROUTES,
];

/// Every row.
pub(crate) fn all() -> Vec<&'static Route> {
    TABLES.iter().copied().flatten().collect()
}
