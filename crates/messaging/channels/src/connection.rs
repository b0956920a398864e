//! What the subscriptions of one client share: limits, cached denials and the presence lease.

use std::sync::{Arc, Mutex, PoisonError};

use source::{Client, Principal};

use crate::moment::Now;
use crate::socket::Socket;
use crate::subscribe::ChannelSource;

#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) source: ChannelSource,
    pub(crate) socket: Socket,
    principal: Mutex<Arc<Principal>>,
}

impl Connection {
    /// The state of `client`, under its current principal.
    pub(crate) fn of(source: &ChannelSource, client: &mut Client) -> Arc<Self> {
        let connection = client.state(|client| Self {
            source: source.clone(),
            socket: source.hub.open(&client.id, client.principal.claims.clone()),
            principal: Mutex::new(client.principal.clone()),
        });
        connection.identify(&client.principal);
        connection
    }

    /// Switches to `principal`, unless that has happened. Memberships see the result in their
    /// state.
    pub(crate) fn identify(&self, principal: &Principal) {
        let mut own = self
            .principal
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if !Arc::ptr_eq(&own.claims, &principal.claims) || own.token != principal.token {
            *own = Arc::new(principal.clone());
            drop(own);
            self.socket.identify(principal.claims.clone(), self.now());
        }
    }

    pub(crate) fn principal(&self) -> Arc<Principal> {
        self.principal
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    pub(crate) fn now(&self) -> Now {
        self.source.environment.now()
    }
}
