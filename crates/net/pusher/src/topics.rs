//! Maps the channels and users of all applications to the topics of one hub.
//!
//! A topic's one param starts with the application's ID, which keeps applications apart:
//!
//! ```text
//! private-orders of application 1      channel:plain?id=1.private-orders
//! presence-room                        channel:presence?id=1.presence-room
//! the last event of cache-prices       channel:cache?id=1.cache-prices
//! the sockets of the user 7            channel:signin?id=1.7
//! the events for its webhook           channel:webhook?id=1.
//! ```
//!
//! The data of an event on a channel's topic is the whole frame that its subscribers receive.

use std::time::Duration;

use channels::limits::HISTORY_MAX;
use channels::{Builder, Declaration, Declarations, Hub, Topic};
use wire::ChannelScope;

use crate::limits::{CACHE_AGE, WEBHOOK_EVENT_AGE};
use crate::names::{ChannelKind, ChannelName};

/// The name of every event in the hub.
pub(crate) const EVENT: &str = "event";

const PARAM: &str = "id";

/// A declared channel of the hub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Public, private and encrypted channels.
    Plain,
    Presence,
    /// The channels for single users, which no list and no webhook includes.
    User,
    /// A copy of the last triggered event. Nobody subscribes to it.
    Cache,
    /// It has no events. A socket that has signed in subscribes, so that it can be disconnected.
    SignIn,
    Webhook,
}

impl Class {
    /// Those that clients subscribe to.
    pub(crate) const CHANNELS: [Self; 3] = [Self::Plain, Self::Presence, Self::User];

    pub(crate) fn of(channel: &ChannelName) -> Self {
        match channel.kind() {
            ChannelKind::Public | ChannelKind::Private | ChannelKind::Encrypted => Self::Plain,
            ChannelKind::Presence => Self::Presence,
            ChannelKind::User => Self::User,
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Presence => "presence",
            Self::User => "user",
            Self::Cache => "cache",
            Self::SignIn => "signin",
            Self::Webhook => "webhook",
        }
    }

    /// `name` must be that of a valid channel or user, or empty.
    pub(crate) fn topic(self, hub: &Hub, app_id: &str, name: &str) -> Topic {
        let value = qualified(app_id, name);
        let scope = ChannelScope::new(self.name(), [(PARAM, &*value)]).ok();
        let topic = scope.and_then(|scope| hub.topic(&scope).ok());
        topic.expect("valid names fit a param, and every class is declared")
    }

    fn declare(self) -> Builder {
        // Only sessions can subscribe to this hub, and they check the signatures.
        let declaration = Declaration::named(self.name()).policy("true");
        declaration.param(PARAM, "string").events([EVENT])
    }
}

/// The channels that the hub of [`Pusher`](crate::Pusher) must have.
pub fn declarations() -> Declarations {
    let retaining = |class: Class, count: usize, age: Duration| {
        let declaration = class.declare().history(count as i64);
        declaration.history_age_ms(age.as_millis() as i64)
    };
    let presence = Class::Presence.declare().incremental_presence();
    let builders = [
        Class::Plain.declare().track_occupancy(),
        presence.track_occupancy().disconnect_socket(),
        Class::User.declare(),
        retaining(Class::Cache, 1, CACHE_AGE),
        Class::SignIn.declare().disconnect_socket(),
        retaining(Class::Webhook, HISTORY_MAX, WEBHOOK_EVENT_AGE),
    ];
    let declared = builders.map(|builder| builder.build().expect("the declaration is valid"));
    Declarations::new(declared).expect("the names differ")
}

/// A name that is unique among all applications.
pub(crate) fn qualified(app_id: &str, name: &str) -> String {
    format!("{app_id}.{name}")
}

/// The topic that the subscribers of `channel` follow.
pub(crate) fn channel_topic(hub: &Hub, app_id: &str, channel: &ChannelName) -> Topic {
    Class::of(channel).topic(hub, app_id, channel.as_str())
}

/// The application's ID, and the name that `topic` was made from.
pub(crate) fn split(topic: &Topic) -> (&str, &str) {
    let value = topic.params().get(PARAM).and_then(|value| value.as_str());
    value
        .unwrap_or_default()
        .split_once('.')
        .unwrap_or_default()
}

/// The topics of an application's listed channels that may be occupied.
pub(crate) fn listed_topics(hub: &Hub, app_id: &str) -> Vec<Topic> {
    let prefix = |class: Class| class.topic(hub, app_id, "").to_string();
    hub.topics_with_prefix(&[Class::Plain, Class::Presence].map(prefix))
}
