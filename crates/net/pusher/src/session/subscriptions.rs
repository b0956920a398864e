//! Subscribing and signing in, which the application authorises with a signature.

use std::sync::Arc;

use channels::{Authorized, Topic};
use gate::Key;
use source::{Since, Snapshot, Start};
use sync::Transport;
use wire::Cursor;

use super::{Error, Session};
use crate::frames::client::{Member, SignIn, Subscribe};
use crate::frames::delivery::{CODEC, snapshot};
use crate::frames::server;
use crate::limits::PRESENCE_USERS_MAX;
use crate::names::{ChannelKind, ChannelName};
use crate::rejection::{Cause, Rejection};
use crate::signature::Secret;
use crate::topics::{self, Class};
use crate::webhook::WebhookEvent;

#[derive(Debug)]
pub(super) struct Subscription {
    pub(super) channel: ChannelName,
    watch: Key,
    /// On a presence channel.
    pub(super) user_id: Option<Arc<str>>,
    /// The secret that has authorised it, if it needs one.
    pub(super) secret: Option<Secret>,
}

#[derive(Debug)]
pub(super) struct SignedIn {
    member: Member,
    pub(super) secret: Secret,
}

/// What a valid request to subscribe has proved.
#[derive(Default)]
struct Permission {
    member: Option<Member>,
    secret: Option<Secret>,
}

impl Session {
    pub(super) fn subscribe(
        &mut self,
        request: &Subscribe,
        io: &mut dyn Transport,
    ) -> Result<(), Error> {
        let channel = ChannelName::parse(&request.channel)?;
        let Permission { member, secret } = self.authorize(&channel, request)?;
        let user_id = member.as_ref().map(|member| member.user_id.clone());
        let topic = topics::channel_topic(self.pusher.hub(), &self.app.config.id, &channel);
        let is_same = |own: &&mut Subscription| own.channel == channel && own.user_id == user_id;
        if let Some(existing) = self.subscriptions.iter_mut().find(is_same) {
            // Subscribing anew would skip the events that it has not received yet.
            existing.secret = secret;
            let roster = self.pusher.hub().roster(&topic);
            io.send(&server::subscription_succeeded(
                &request.channel,
                roster.as_deref(),
            ));
            return Ok(());
        }
        if let Some(user_id) = &user_id {
            self.check_room_for(user_id, &topic)?;
            // The socket may have been present as another user.
            self.unsubscribe(&request.channel, io);
        }
        io.admit_subscription()?;
        let authorized = Authorized {
            topic,
            client_id: self.socket_id.clone(),
            user: user_id.clone(),
            meta: member.and_then(|member| member.user_info),
            tenant: Some(self.app.config.id.as_str().into()),
            // Anyone can make up names of public channels, so those count against the address.
            is_registered: channel.kind() == ChannelKind::Public || user_id.is_some(),
        };
        let (watch, mut start) = self.open(authorized, io)?;
        // On a presence channel, the hub has added this frame with the roster.
        if user_id.is_none() {
            let succeeded = server::subscription_succeeded(&request.channel, None);
            start.snapshots.push(snapshot(&succeeded));
        }
        if channel.is_cached() {
            start
                .snapshots
                .extend(self.cached_event(&channel, &start.cursor));
        }
        io.start(watch, start);
        self.subscriptions.reserve_exact(1);
        self.subscriptions.push(Subscription {
            channel,
            watch,
            user_id,
            secret,
        });
        Ok(())
    }

    pub(super) fn unsubscribe(&mut self, channel: &str, io: &mut dyn Transport) {
        let is_named = |own: &mut Subscription| own.channel.as_str() == channel;
        for subscription in self.subscriptions.extract_if(.., is_named) {
            io.cancel(subscription.watch);
        }
    }

    pub(super) fn sign_in(
        &mut self,
        request: &SignIn,
        io: &mut dyn Transport,
    ) -> Result<(), Error> {
        let signed = format!("{}::user::{}", self.socket_id, request.user_data);
        let form = "SOCKET_ID::user::USER_DATA";
        let secret = self
            .app
            .verify_auth(request.auth.as_deref(), &signed, form)?;
        let member = Member::parse_user_data(&request.user_data)?;
        match &self.user {
            Some(user) if user.member.user_id == member.user_id => {}
            // It would go on receiving the first user's events.
            Some(_) => {
                let message = "the socket has signed in as another user; connect again";
                return Err(Cause::Permission.because(message).into());
            }
            None => {
                let app_id = &self.app.config.id;
                let authorized = Authorized {
                    topic: Class::SignIn.topic(self.pusher.hub(), app_id, &member.user_id),
                    client_id: self.socket_id.clone(),
                    user: Some(topics::qualified(app_id, &member.user_id).into()),
                    tenant: None,
                    meta: None,
                    is_registered: true,
                };
                let (watch, start) = self.open(authorized, io)?;
                io.start(watch, start);
            }
        }
        self.user = Some(Box::new(SignedIn { member, secret }));
        io.send(&server::signin_success(&request.user_data));
        Ok(())
    }

    fn authorize(
        &self,
        channel: &ChannelName,
        request: &Subscribe,
    ) -> Result<Permission, Rejection> {
        let signed_in = self.user.as_ref().map(|user| &user.member);
        let verify = |data: Option<&str>| {
            let mut signed = format!("{}:{channel}", self.socket_id);
            let mut form = "SOCKET_ID:CHANNEL";
            if let Some(data) = data {
                signed.extend([":", data]);
                form = "SOCKET_ID:CHANNEL:CHANNEL_DATA";
            }
            self.app.verify_auth(request.auth.as_deref(), &signed, form)
        };
        let channel_data = request.channel_data.as_deref();
        let channel_data = channel_data.filter(|data| !data.is_empty());
        let mut permission = Permission::default();
        match channel.kind() {
            ChannelKind::Public => {}
            ChannelKind::User if channel.user_id() == signed_in.map(|user| &*user.user_id) => {}
            ChannelKind::User => {
                let message = "only a socket that has signed in as this user can subscribe";
                return Err(Cause::Permission.because(message));
            }
            // Libraries sign and send `channel_data` on any channel, if the application passes it.
            ChannelKind::Private | ChannelKind::Encrypted => {
                permission.secret = Some(verify(channel_data)?);
            }
            ChannelKind::Presence => {
                permission.secret = Some(verify(channel_data)?);
                let member = channel_data.map(Member::parse).transpose()?;
                let message = "a presence channel needs `channel_data`, or a sign-in";
                let member = member.or_else(|| signed_in.cloned());
                permission.member = Some(member.ok_or_else(|| Cause::Frame.because(message))?);
            }
        }
        Ok(permission)
    }

    /// Nodes and workers check this independently, so they can admit a few more together.
    fn check_room_for(&self, user_id: &Arc<str>, topic: &Topic) -> Result<(), Rejection> {
        let users = self.pusher.hub().occupancy(topic).users;
        if users.len() < PRESENCE_USERS_MAX || users.contains(user_id) {
            return Ok(());
        }
        let message = format!("a presence channel has at most {PRESENCE_USERS_MAX} users");
        Err(Cause::Limit.because(message))
    }

    fn open(&mut self, request: Authorized, io: &mut dyn Transport) -> Result<(Key, Start), Error> {
        let channels = self.pusher.channels();
        let subscription =
            channels.subscribe_authorized(request, &CODEC, &mut self.client, &io.access())?;
        Ok(io.open(subscription, &Since::Head))
    }

    /// The frame that follows the success of a subscription that starts after `start`.
    fn cached_event(&self, channel: &ChannelName, start: &Cursor) -> Option<Snapshot> {
        let Some(event) = self.pusher.cached_event(&self.app.config.id, channel) else {
            let name = channel.to_string();
            let miss = || WebhookEvent::CacheMiss { channel: name };
            self.pusher.notify_webhook(&self.app, miss);
            return Some(snapshot(&server::cache_miss(channel.as_str())));
        };
        // The subscription itself delivers a later one.
        let message = event
            .message()
            .filter(|_| event.cursor().seq <= start.seq)?;
        Some(snapshot(message.data.as_str().as_bytes()))
    }
}
