//! The opened sources of a running server.

use std::sync::Arc;
use std::time::Duration;

use auth::Authority;
use documents::{FileStore, Store};
use gate::Certificate;
use quota::Memory;
use storage::Lock;
use tokio::task::JoinSet;

use crate::disks::Disks;

/// What the listeners serve, and the metrics read at each scrape.
#[derive(Debug)]
pub(crate) struct Sources {
    pub(crate) authority: Authority,
    pub(crate) bus: Option<bus::Bus>,
    pub(crate) certificate: Certificate,
    pub(crate) channels: channels::Hub,
    /// Absent if nothing uses a database.
    pub(crate) database: Option<web::DatabaseSources>,
    pub(crate) disks: Disks,
    pub(crate) documents: Documents,
    /// Absent if HTTP is off.
    pub(crate) events: Option<events::EventLog>,
    pub(crate) holds: holds::Hub,
    pub(crate) memory: Memory,
    /// How long the store took to open.
    pub(crate) opening: Duration,
    /// Absent if the server started without a `[pusher.NAME]`.
    pub(crate) pusher: Option<pusher::Pusher>,
}

impl Sources {
    pub(crate) fn rows(&self) -> Option<rows::Rows> {
        Some(self.database.as_ref()?.rows.clone())
    }
}

/// The server's document store.
#[derive(Debug)]
pub(crate) struct Documents {
    pub(crate) store: Arc<dyn Store>,
    /// The same store, if it is in local files, which have metrics of their own.
    pub(crate) files: Option<FileStore>,
    /// The same store, if it is a relay.
    pub(crate) relay: Option<relay::Relay>,
    /// The lock of the data directory, unless the file store holds it.
    pub(crate) _lock: Option<Box<dyn Lock>>,
    /// Tasks that run for as long as the store is served.
    pub(crate) _tasks: JoinSet<()>,
}
