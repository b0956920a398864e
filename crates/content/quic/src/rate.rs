//! Counts each request against the rate limit of its sender.
//!
//! The token is part of the request, so a request is counted after it has been read. An upload is
//! too expensive to read for a client that is over its limit. It is counted as a client's in
//! advance, unless the connection's previous request came from a backend.

use std::sync::atomic::Ordering;

use gate::Sender;
use tokio::time::Instant;
use wire::Request;

use crate::connection::Client;
use crate::handler;

/// The rate accounting of one request.
pub(crate) struct Charge<'a> {
    client: &'a Client,
    /// The result of counting the request in advance.
    advance: Option<bool>,
}

impl<'a> Charge<'a> {
    pub(crate) const fn new(client: &'a Client) -> Self {
        Self {
            client,
            advance: None,
        }
    }

    /// True if the rest of a large request may be read.
    pub(crate) fn allows_upload(&mut self) -> bool {
        if !self.client.is_backend.load(Ordering::Relaxed) {
            self.advance = Some(self.take(Sender::Client));
        }
        self.advance != Some(false)
    }

    /// Fails with the sender whose limit is reached. `None` stands for an unreadable request.
    pub(crate) fn settle(self, request: Option<&Request>) -> Result<(), Sender> {
        let face = &self.client.face;
        let is_backend = request.is_some_and(|request| {
            let caller = handler::caller(&request.metadata);
            face.authority.current().knows(&caller, face.handler.now())
        });
        self.client.is_backend.store(is_backend, Ordering::Relaxed);
        let (sender, is_allowed) = if is_backend {
            if self.advance == Some(true) {
                face.rates.refund(Sender::Client, self.client.network);
            }
            (Sender::Backend, self.take(Sender::Backend))
        } else {
            let is_allowed = self.advance.unwrap_or_else(|| self.take(Sender::Client));
            (Sender::Client, is_allowed)
        };
        // A batch counts as one request per document.
        let len = request.and_then(wire::batch::declared_len).unwrap_or(1);
        let is_allowed = is_allowed && self.take_all(sender, len - 1);
        is_allowed.then_some(()).ok_or(sender)
    }

    /// Counts `count` requests, or none if they exceed the limit.
    fn take_all(&self, sender: Sender, count: usize) -> bool {
        let taken = (0..count).take_while(|_| self.take(sender)).count();
        if taken < count {
            (0..taken).for_each(|_| self.client.face.rates.refund(sender, self.client.network));
        }
        taken == count
    }

    fn take(&self, sender: Sender) -> bool {
        let Client { face, network, .. } = self.client;
        face.rates.take(sender, *network, Instant::now().into_std())
    }
}
