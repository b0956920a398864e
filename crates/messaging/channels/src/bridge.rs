//! Subscriptions for another protocol, which authorises and encodes them by itself.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use feed::Encoding;
use source::{Access, Client, Fault, Subscription};

use crate::connection::Connection;
use crate::event::Event;
use crate::member::Roster;
use crate::membership::Membership;
use crate::payload::Payload;
use crate::policy::Verdict;
use crate::reader::Audience;
use crate::registration::Registration;
use crate::subscribe::ChannelSource;
use crate::topic::Topic;

/// The encoding of another protocol. A hub can have only one, since its events cache the result.
#[derive(Debug)]
pub struct Codec {
    /// Encodes an event or a presence change. An empty result delivers nothing.
    pub event: fn(&Event) -> Bytes,
    /// Encodes the roster with which a subscription starts.
    pub roster: fn(&Topic, &Roster) -> Bytes,
}

impl Codec {
    pub(crate) fn encode(&self, event: &Event) -> Bytes {
        event.encoded(Encoding::Block, self.event)
    }
}

/// A subscription that its protocol has authorised.
#[derive(Debug)]
pub struct Authorized {
    /// What it receives.
    pub topic: Topic,
    /// The ID by which a publisher excludes it.
    pub client_id: Arc<str>,
    /// Its user, if it has one.
    pub user: Option<Arc<str>>,
    /// The tenant in which a disconnect finds that user.
    pub tenant: Option<Arc<str>>,
    /// What the roster shows about it.
    pub meta: Option<Payload>,
    /// True to count it against the topic limit of its user, or else of its address. Only then does
    /// a disconnect of the user end it.
    pub is_registered: bool,
}

impl ChannelSource {
    /// Subscribes `client`, within the limits of the hub.
    pub fn subscribe_authorized(
        &self,
        request: Authorized,
        codec: &'static Codec,
        client: &mut Client,
        access: &Access,
    ) -> Result<Arc<dyn Subscription>, Fault> {
        self.hub.check_available()?;
        let connection = Connection::of(self, client);
        let reservation = self.reserve_topic(request.topic, &connection)?;
        let reservation = reservation.describe(request.meta);
        let topic = reservation.topic().clone();
        let registration = request
            .is_registered
            .then(|| Registration::unowned(&connection, &topic).in_tenant(request.tenant));
        if let Some(registration) = &registration {
            registration.update(request.user.clone(), access)?;
        }
        let state = reservation.confirm(Verdict::Allowed, false)?;
        state.set_user(request.user);
        Ok(Arc::new(Membership {
            connection,
            topics: vec![topic],
            states: vec![state],
            registrations: registration.map_or_else(Vec::new, |only| vec![only]),
            audience: Audience {
                client: Some(request.client_id),
                codec: Some(codec),
                ..Audience::default()
            },
            last: 0,
            min_gap: Duration::ZERO,
        }))
    }
}
