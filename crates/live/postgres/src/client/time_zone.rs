//! The time zone in which SQL is evaluated.

use std::sync::{Arc, Mutex};

use mutex::lock;

/// The configured zone, or else the one that a new session has, as in `psql`. Clones share it, so
/// that the stream and every read print a value alike.
#[derive(Clone, Default)]
pub(crate) struct TimeZone {
    configured: Option<String>,
    adopted: Arc<Mutex<Option<String>>>,
}

impl TimeZone {
    pub(crate) fn new(configured: Option<&str>) -> Self {
        Self {
            configured: configured.map(str::to_owned),
            adopted: Arc::default(),
        }
    }

    pub(crate) const fn is_configured(&self) -> bool {
        self.configured.is_some()
    }

    /// `None` until a zone is adopted.
    pub(crate) fn name(&self) -> Option<String> {
        let adopted = || lock(&self.adopted).clone();
        self.configured.clone().or_else(adopted)
    }

    /// Takes the zone that the server has reported for a new session.
    pub(crate) fn adopt(&self, reported: Option<&str>) {
        if let Some(reported) = reported {
            *lock(&self.adopted) = Some(reported.to_owned());
        }
    }
}
