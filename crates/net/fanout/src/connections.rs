//! A worker's connections and their timers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use gate::{Alarm, Key, Schedule, Slab, Wakes};
use source::{BoxFuture, Credential, ForwardedCookies, Login};
use thin_vec::ThinVec;

use crate::arrival::{Permits, WebSocket};
use crate::connection::Connection;
use crate::format::Format;
use crate::lifetime::Lifetime;

/// What a worker knows about the client on a connection. Its lists are thin, so that an idle
/// connection fits a smaller size class of the allocator.
pub(crate) struct Peer {
    /// The encoding of its subscriptions.
    pub(crate) format: Arc<dyn Format>,
    pub(crate) watches: ThinVec<Key>,
    /// The position that it waits for, after a [grouped](source::Batch::is_grouped) batch.
    pub(crate) grouped_seq: wire::Seq,
    /// Taken out while the session runs.
    pub(crate) websocket: Option<Box<WebSocket>>,
    pub(crate) credential: Option<Box<Credential>>,
    pub(crate) cookies: Option<Arc<ForwardedCookies>>,
    /// The builds that a stream's client runs and was last notified of.
    pub(crate) builds: Option<Box<[Arc<str>; 2]>>,
    /// Permission checks in progress, by watch.
    pub(crate) revalidations: ThinVec<(Key, BoxFuture<()>)>,
    pub(crate) lifetime: Lifetime,
    pub(crate) next_check: Instant,
    /// The time from the last revalidation to `next_check`.
    pub(crate) unvalidated_ms: u64,
    pub(crate) is_deferred: bool,
    pub(crate) alarm: Alarm,
    pub(crate) permits: Permits,
}

impl Peer {
    pub(crate) fn login(&self) -> Option<&Login> {
        self.credential.as_ref()?.login()
    }
}

#[derive(Default)]
pub(crate) struct Connections {
    pub(crate) slab: Slab<Connection<Peer>>,
    pub(crate) timers: Schedule<Key>,
    pub(crate) wakes: Arc<Wakes>,
    /// Connections with more work, to be polled after the others.
    pub(crate) deferred: Vec<Key>,
}

impl Connections {
    pub(crate) fn defer(&mut self, key: Key) {
        if !std::mem::replace(&mut self.slab[key].state_mut().is_deferred, true) {
            self.deferred.push(key);
        }
    }

    /// Sets a connection's timer to its earliest deadline.
    pub(crate) fn set_timer(&mut self, key: Key, stall: Duration) {
        let connection = &mut self.slab[key];
        let (timeout, is_closing) = (connection.timeout(stall), connection.is_closing());
        let peer = connection.state_mut();
        let mut at = peer.next_check.min(peer.lifetime.deadline());
        if let Some(websocket) = &peer.websocket {
            at = at.min(websocket.session.deadline());
        }
        if let Some(login) = peer.login() {
            at = at.min(login.next_check());
        }
        if let Some((timeout, _)) = timeout {
            at = if is_closing { timeout } else { at.min(timeout) };
        }
        self.timers.set(key, &mut peer.alarm, at);
    }
}
