//! What a watch receives: its permission and its delivery options.

use std::borrow::Cow;

use auth::WatchRight;
use bytes::Bytes;
use documents::{Change, Store};
use feed::{Encoding, Slot};
use wire::Metadata;

use super::block;

/// Watches with equal specifications receive the same blocks.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Spec {
    pub(super) permission: WatchRight,
    /// Skip a change if its document already has a newer version.
    coalesce: bool,
    /// Include small bodies, if the store has them in memory.
    inline: bool,
}

impl Spec {
    /// Reads the options of a request, and prepares `store` for them.
    pub(super) fn new(permission: WatchRight, options: &Metadata, store: &dyn Store) -> Self {
        let inline = options.get("inline") == Some("true");
        if let Some(relay) = store.as_relay().filter(|_| inline) {
            relay.enable_inline();
        }
        Self {
            permission,
            coalesce: options.get("coalesce") == Some("path"),
            inline,
        }
    }

    /// Returns true if the watch skips `change` because it belongs to a document with another
    /// Unicode spelling, or a later one replaces it.
    pub(super) fn skips(&self, change: &Change, store: &dyn Store) -> bool {
        change.seen_in(self.permission.scope(), store).is_none()
            || self.coalesce && store.current_number(&change.path) > Some(change.version)
    }

    /// Returns the block for a change, which is empty if the change does not fit.
    pub(super) fn encode(&self, slot: &Slot<Change>, store: &dyn Store) -> Bytes {
        if let Some(Cow::Owned(respelled)) = slot.change().seen_in(self.permission.scope(), store) {
            return block::event(&slot.cursor(), &respelled, None);
        }
        let relay = store.as_relay().filter(|_| self.inline);
        match relay.and_then(|it| it.inline_body(&slot.change().hash)) {
            Some(body) => block::event(&slot.cursor(), slot.change(), Some(&body)),
            None => slot.encoded(Encoding::Block, |cursor, change| {
                block::event(cursor, change, None)
            }),
        }
    }
}
