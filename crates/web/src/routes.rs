//! The one table of routes.

use crate::app::Route;
use crate::{channel, documents, holds, openapi, socket, status, watch, whoami};

/// The rows by the noun they are about.
const TABLES: &[&[Route]] = &[
    channel::ROUTES,
    documents::ROUTES,
    holds::ROUTES,
    openapi::ROUTES,
    socket::ROUTES,
    status::ROUTES,
    watch::ROUTES,
    whoami::ROUTES,
];

/// Every row.
pub(crate) fn all() -> Vec<&'static Route> {
    TABLES.iter().copied().flatten().collect()
}
