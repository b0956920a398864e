//! Sleeping until a message may have changed, in a client or inside the server.

use wire::{DocumentScope, Op};

use crate::http::documents::DocumentApi;
use crate::http::embedded;
use crate::{Client, Notice, Watch, WatchError};

/// Reports every change after it was opened, so callers open it first and read second.
pub(super) enum Changes {
    Embedded(Box<dyn embedded::Watch>),
    Remote(Watch),
}

impl Changes {
    pub(super) async fn open(client: &Client, scope: DocumentScope) -> Result<Self, WatchError> {
        Ok(match client.http() {
            Some(DocumentApi::Embedded(server)) => {
                Self::Embedded(server.watch(scope).await.map_err(WatchError::Refused)?)
            }
            Some(DocumentApi::Remote(_)) | None => Self::Remote(client.watch(&scope, None).await?),
        })
    }

    /// Returns true after a gap or a change, and false if the caller must stop waiting. A change
    /// of the kind `ignored` need not end the wait. Cancel-safe.
    pub(super) async fn next(&mut self, ignored: Option<Op>) -> Result<bool, WatchError> {
        let watch = match self {
            Self::Embedded(watch) => return watch.changed().await.map_err(WatchError::Refused),
            Self::Remote(watch) => watch,
        };
        loop {
            match watch.next().await? {
                Notice::Change(change) if Some(change.op) == ignored => {}
                Notice::Position(_) => {}
                Notice::Change(_) | Notice::Gap(_) => break,
            }
        }
        // The caller's next read covers these too.
        for _ in 0..watch.queued() {
            watch.next().await?;
        }
        Ok(true)
    }
}
