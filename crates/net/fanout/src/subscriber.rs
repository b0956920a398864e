//! Opening, reauthorising and reporting gaps for the watches of one connection, on any transport.
//!
//! A gap is queued as soon as it is known, even on a blocked socket. A watch's position therefore
//! never passes a gap that the client will not receive first.

use std::sync::Arc;
use std::time::Duration;

use gate::Key;
use source::{Access, Code, Principal, Recheck, Since, Start, Subscription};
use sync::frames::encode;
use wire::Cursor;

use crate::connection::Connection;
use crate::connections::{Connections, Peer};
use crate::format::{Format, Gap};
use crate::shared::Shared;
use crate::watches::{State, Watches};

/// Everything that one worker owns.
pub(crate) struct Tables {
    pub(crate) shared: Arc<Shared>,
    pub(crate) connections: Connections,
    pub(crate) watches: Watches,
}

impl Tables {
    /// The connection `key`, unless it has ended.
    pub(crate) fn subscriber(&mut self, key: Key) -> Option<Subscriber<'_>> {
        Some(Subscriber {
            key,
            connection: self.connections.slab.get_mut(key)?,
            watches: &mut self.watches,
            shared: &self.shared,
        })
    }
}

/// One connection together with its watches.
pub(crate) struct Subscriber<'a> {
    key: Key,
    pub(crate) connection: &'a mut Connection<Peer>,
    pub(crate) watches: &'a mut Watches,
    pub(crate) shared: &'a Shared,
}

impl Subscriber<'_> {
    /// Adds a watch. Its start must be passed to [`Self::send_start`].
    pub(crate) fn add(
        &mut self,
        subscription: Arc<dyn Subscription>,
        format: Arc<dyn Format>,
        since: &Since,
    ) -> (Key, Start) {
        let (reader, start) = subscription.open(since, &self.watches.outlet);
        let watch = self
            .watches
            .create(self.key, subscription, reader, format, self.shared);
        let key = self.watches.slab.insert_with(|_| watch);
        let peer = self.connection.state_mut();
        peer.watches.reserve_exact(1);
        peer.watches.push(key);
        peer.permits.stream.set_subscriptions(peer.watches.len());
        self.shared.metrics.watches.inc();
        (key, start)
    }

    pub(crate) fn remove(&mut self, key: Key) {
        if let Some(watch) = self.watches.slab.remove(key) {
            self.watches.release(&watch);
            self.shared.metrics.watches.dec();
            let peer = self.connection.state_mut();
            peer.watches.retain(|own| *own != key);
            peer.permits.stream.set_subscriptions(peer.watches.len());
            peer.revalidations.retain(|(own, _)| *own != key);
        }
    }

    /// Removes a watch that lost its permission.
    pub(crate) fn revoke(&mut self, key: Key) {
        self.shared.metrics.revoked.inc();
        self.remove(key);
    }

    /// Queues the gap and the snapshot with which a reader starts, if any.
    pub(crate) fn send_start(&mut self, key: Key, start: &Start, last_event_id: Option<&str>) {
        if let Some(reason) = start.gap {
            let mut gap = Gap::new(reason, &start.cursor, Duration::ZERO);
            gap.last_event_id = last_event_id;
            self.send_gap(key, gap);
        }
        for snapshot in &start.snapshots {
            let encoder = self.watches.encoder(key);
            self.connection.queue(|out| {
                encoder
                    .format
                    .snapshot(&encoder.key.scopes[snapshot.scope], snapshot, out)
            });
        }
    }

    /// Queues a gap, or closes a stream that cannot express one.
    pub(crate) fn send_gap(&mut self, key: Key, gap: Gap<'_>) {
        if self.connection.is_closing() {
            return;
        }
        let encoder = self.watches.encoder(key);
        let catch_up = &self.catch_up_urls(key);
        let gap = Gap { catch_up, ..gap };
        let bytes = encode(|out| encoder.format.gap(&encoder.key.scopes, &gap, out));
        if bytes.is_empty() {
            self.connection.close();
        }
        self.connection.queue(|out| {
            out.extend_from_slice(&bytes);
            self.shared.metrics.gap(gap.reason);
        });
        if encoder.format.closes_after_gap() {
            self.connection.close();
        }
    }

    /// The catch-up URL of each scope of a watch.
    pub(crate) fn catch_up_urls(&self, key: Key) -> Vec<Option<String>> {
        let subscription = &self.watches.slab[key].subscription;
        let scopes = 0..self.watches.encoder(key).key.scopes.len();
        scopes
            .map(|scope| subscription.catch_up_url(scope))
            .collect()
    }

    /// Continues a live watch on its own reader, after `after`.
    pub(crate) fn detach(&mut self, key: Key, after: &Cursor) {
        let watch = &self.watches.slab[key];
        if matches!(watch.state, State::Live(_)) && !self.connection.is_closing() {
            let (reader, start) = self.watches.resume(key, &*watch.subscription, after);
            self.watches.detach(key, reader);
            self.shared.metrics.departed.inc();
            self.send_start(key, &start, None);
        }
    }

    /// Checks a watch's permission, and suspends or resumes it. An error means that it must end.
    pub(crate) fn reauthorize(&mut self, key: Key, access: &Access) -> Result<(), Code> {
        let watch = &mut self.watches.slab[key];
        let recheck = watch.subscription.reauthorize(access);
        watch.is_suspended = recheck == Recheck::Suspend;
        match recheck {
            Recheck::Keep => {}
            Recheck::Suspend => self.detach(key, &self.watches.position(key)),
            Recheck::End(code) => return Err(code),
        }
        Ok(())
    }

    /// Starts a watch's asynchronous permission check, in place of an earlier one.
    pub(crate) fn revalidate(&mut self, key: Key) {
        if let Some(check) = self.watches.slab[key].subscription.revalidate() {
            let checks = &mut self.connection.state_mut().revalidations;
            checks.retain(|(own, _)| *own != key);
            checks.push((key, check));
        }
    }

    /// Continues a watch at its position under a new principal. An error means that it must end.
    pub(crate) fn transfer(&mut self, key: Key, principal: &Principal) -> Result<(), Code> {
        let (access, watches) = (self.shared.context.access(), &mut *self.watches);
        let changed = watches.slab[key]
            .subscription
            .change_principal(principal, &access);
        if let Some(subscription) = changed.map_err(|fault| fault.code)? {
            if let Recheck::End(code) = subscription.reauthorize(&access) {
                return Err(code);
            }
            let (reader, start) = watches.resume(key, &*subscription, &watches.position(key));
            let format = watches.encoder(key).format.clone();
            let watch = watches.create(self.key, subscription, reader, format, self.shared);
            let previous = std::mem::replace(&mut watches.slab[key], watch);
            watches.release(&previous);
            self.send_start(key, &start, None);
        }
        self.revalidate(key);
        self.reauthorize(key, &access)
    }

    /// The subscriptions that need proof that the client is connected.
    pub(crate) fn leases(&self) -> impl Iterator<Item = &dyn Subscription> {
        let keys = self.connection.state().watches.iter();
        keys.map(|key| &*self.watches.slab[*key].subscription)
            .filter(|it| it.has_lease())
    }

    pub(crate) fn watch_keys(&self) -> Vec<Key> {
        self.connection.state().watches.to_vec()
    }
}
