//! Reports who subscribes to an application's channels, on all nodes.

use channels::Occupancy;
use serde_json::{Map, Value, json};
use source::Fault;

use super::Backend;
use crate::limits::CACHE_AGE;
use crate::names::{ChannelKind, ChannelName};
use crate::rejection::Cause;
use crate::topics;
use crate::trigger::Trigger;

/// The parameter `info`: the requested attributes, separated by commas.
#[derive(Clone, Copy)]
struct Info<'a>(Option<&'a str>);

impl Info<'_> {
    fn has(self, attribute: &str) -> bool {
        let mut requested = self.0.unwrap_or_default().split(',');
        requested.any(|name| name.trim() == attribute)
    }

    /// The requested counts that apply to `channel`.
    fn counts(self, channel: &ChannelName, occupancy: &Occupancy) -> Value {
        let mut counts = json!({});
        if self.has("user_count") && channel.kind() == ChannelKind::Presence {
            counts["user_count"] = occupancy.users.len().into();
        }
        if self.has("subscription_count") {
            counts["subscription_count"] = occupancy.subscriptions.into();
        }
        counts
    }
}

impl Backend {
    /// The response to `GET /channels`. Cancel-safe.
    pub async fn list_channels(&self, prefix: &str, info: Option<&str>) -> Result<Value, Fault> {
        let info = Info(info);
        if info.has("user_count") {
            self.require_presence(prefix.starts_with("presence-"), "`user_count`")?;
        }
        let hub = self.pusher.hub();
        hub.refresh_occupancy().await?;
        let mut channels = Map::new();
        for topic in topics::listed_topics(hub, self.app_id()) {
            let (_, name) = topics::split(&topic);
            if name.starts_with(prefix)
                && let Ok(channel) = ChannelName::parse(name)
                && let occupancy = hub.occupancy(&topic)
                && occupancy.subscriptions > 0
            {
                channels.insert(name.to_owned(), info.counts(&channel, &occupancy));
            }
        }
        Ok(json!({ "channels": channels }))
    }

    /// The response to `GET /channels/NAME`. Cancel-safe.
    pub async fn read_channel(&self, name: &str, info: Option<&str>) -> Result<Value, Fault> {
        let info = Info(info);
        let channel = self.checked(ChannelName::parse(name))?;
        if info.has("user_count") {
            self.require_presence(channel.kind() == ChannelKind::Presence, "`user_count`")?;
        }
        self.pusher.hub().refresh_occupancy().await?;
        let occupancy = self.occupancy(&channel);
        let mut response = info.counts(&channel, &occupancy);
        response["occupied"] = (occupancy.subscriptions > 0).into();
        if info.has("cache") {
            self.pusher.hub().catch_up().await?;
            response["cache"] = self.describe_cache(&channel).into();
        }
        Ok(response)
    }

    /// The response to `GET /channels/NAME/users`. Cancel-safe.
    pub async fn list_users(&self, name: &str) -> Result<Value, Fault> {
        let channel = self.checked(ChannelName::parse(name))?;
        self.require_presence(channel.kind() == ChannelKind::Presence, "a list of users")?;
        self.pusher.hub().refresh_occupancy().await?;
        let users = self.occupancy(&channel).users.into_iter();
        Ok(json!({ "users": Vec::from_iter(users.map(|id| json!({ "id": id }))) }))
    }

    /// The response to `POST /events`. Cancel-safe.
    pub async fn trigger_response(&self, trigger: &Trigger) -> Value {
        if !self.refresh_for(std::slice::from_ref(trigger)).await {
            return json!({});
        }
        json!({ "channels": Map::from_iter(self.counts_of(trigger)) })
    }

    /// The response to `POST /batch_events`. Cancel-safe.
    pub async fn batch_response(&self, triggers: &[Trigger]) -> Value {
        if !self.refresh_for(triggers).await {
            return json!({});
        }
        let counts = triggers.iter().flat_map(|trigger| self.counts_of(trigger));
        json!({ "batch": Vec::from_iter(counts.map(|(_, counts)| counts)) })
    }

    /// Returns false if none of `triggers` asks for counts.
    async fn refresh_for(&self, triggers: &[Trigger]) -> bool {
        let has_info = triggers.iter().any(|trigger| trigger.info.is_some());
        if has_info {
            // The events are published, so an error would cause a duplicate. Old counts are better.
            let _ = self.pusher.hub().refresh_occupancy().await;
        }
        has_info
    }

    fn counts_of(&self, trigger: &Trigger) -> impl Iterator<Item = (String, Value)> {
        let info = Info(trigger.info.as_deref());
        trigger.frames.iter().map(move |(channel, _)| {
            let counts = info.counts(channel, &self.occupancy(channel));
            (channel.to_string(), counts)
        })
    }

    fn occupancy(&self, channel: &ChannelName) -> Occupancy {
        let hub = self.pusher.hub();
        hub.occupancy(&topics::channel_topic(hub, self.app_id(), channel))
    }

    /// The cached event's data, and the seconds until it expires.
    fn describe_cache(&self, channel: &ChannelName) -> Option<Value> {
        let event = self.pusher.cached_event(self.app_id(), channel)?;
        let message = event.message()?;
        let frame: Value = serde_json::from_str(message.data.as_str()).ok()?;
        let age_ms = self.pusher.now().unix_ms.saturating_sub(message.at_ms);
        let ttl = CACHE_AGE.as_secs().saturating_sub(age_ms / 1000);
        Some(json!({ "data": frame["data"], "ttl": ttl }))
    }

    fn require_presence(&self, is_presence: bool, what: &str) -> Result<(), Fault> {
        if is_presence {
            return Ok(());
        }
        let message = format!("only channels that start with `presence-` have {what}");
        self.checked(Err(Cause::Name.because(message)))
    }
}
