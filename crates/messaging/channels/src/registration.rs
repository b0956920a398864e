//! One subscription's entry in the hub's [`Users`](crate::users::Users).

use std::sync::{Arc, Mutex, PoisonError};

use source::{Access, Code, Fault};

use crate::connection::Connection;
use crate::grant::Grant;
use crate::topic::Topic;
use crate::users::Owner;

/// Counts a topic against its subscriber until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    connection: Arc<Connection>,
    topic: Topic,
    client: Option<Arc<str>>,
    /// Takes the place of the principal's.
    tenant: Option<Arc<str>>,
    owner: Mutex<Option<Owner>>,
}

impl Registration {
    /// It counts against nobody until it is [updated](Self::update).
    pub(crate) fn unowned(connection: &Arc<Connection>, topic: &Topic) -> Self {
        Self {
            connection: connection.clone(),
            topic: topic.clone(),
            client: None,
            tenant: None,
            owner: Mutex::new(None),
        }
    }

    pub(crate) fn in_tenant(mut self, tenant: Option<Arc<str>>) -> Self {
        self.tenant = tenant;
        self
    }

    pub(crate) fn new(
        connection: &Arc<Connection>,
        topic: &Topic,
        access: &Access,
    ) -> Result<Self, Fault> {
        let registration = Self::unowned(connection, topic);
        // An endpoint may name the user, who must not be refused for what their address has used.
        let channel = topic.declaration();
        let is_named_later = channel.forwards_credentials()
            && channel.join_policy().is_asked()
            && connection
                .source
                .hub
                .user(&connection.socket.claims())
                .is_none();
        if !is_named_later {
            registration.update(None, access)?;
        }
        Ok(registration)
    }

    /// Lets a publisher with the client id `id` find this subscription.
    pub(crate) fn set_client(&mut self, id: &Arc<str>) {
        let users = self.connection.source.hub.users();
        users.add_client(&self.topic, id, &self.connection);
        self.client = Some(id.clone());
    }

    /// Moves the entry to the current principal, or to the user that an endpoint has `named`.
    pub(crate) fn update(&self, named: Option<Arc<str>>, access: &Access) -> Result<(), Fault> {
        let (hub, principal) = (&self.connection.source.hub, self.connection.principal());
        let grant = Grant::of_token(&principal, self.topic.declaration().name(), access);
        let own_tenant = || principal.claims.identity().tenant.map(Arc::from);
        let owner = match hub.user(&principal.claims).or(named) {
            _ if grant > Grant::None => Owner::Backend,
            Some(user) => Owner::User(user, self.tenant.clone().or_else(own_tenant)),
            None => Owner::address(principal.address),
        };
        let mut current = self.owner.lock().unwrap_or_else(PoisonError::into_inner);
        if current.as_ref() == Some(&owner) {
            return Ok(());
        }
        hub.users()
            .add(&owner, &self.topic, &self.connection)
            .map_err(|max| {
                hub.counters().refused_user_topics.add(1);
                let unit = if matches!(owner, Owner::User(..)) {
                    "user"
                } else {
                    "anonymous address"
                };
                let detail =
                    format!("at most {max} topics per {unit} (`limits.channels.topics_per_user`)");
                Fault::detailed(Code::SubscriptionLimit, detail)
            })?;
        if let Some(previous) = current.replace(owner) {
            hub.users().remove(&previous, &self.topic, &self.connection);
        }
        Ok(())
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let users = self.connection.source.hub.users();
        if let Some(owner) = self.owner.get_mut().unwrap_or_else(PoisonError::into_inner) {
            users.remove(owner, &self.topic, &self.connection);
        }
        if let Some(id) = &self.client {
            users.remove_client(&self.topic, id, &self.connection);
        }
    }
}
