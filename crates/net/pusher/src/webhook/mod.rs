//! Reports to an application's backend, with our webhook sender.
//!
//! Each event is first published to the application's `webhook` topic, whose history is durable and
//! the same on all nodes. The sender reads it from its stored cursor, and `request` signs it.
//!
//! A session publishes its own events. Those about occupancy come from `reporter`, on the one node
//! that sends the webhook. A crash, which `run_marker` or another node detects, causes a gap.

mod reported;
mod reporter;
mod request;
pub(crate) mod run_marker;

use std::sync::Arc;

use channels::{NewEvent, Payload, Topic};
use serde::{Deserialize, Serialize};
use tracing::warn;

pub(crate) use self::reporter::Reporter;
pub(crate) use self::request::PusherRequests;
use crate::app::App;
use crate::frames::server::encode;
use crate::pusher::Pusher;
use crate::topics::Class;

/// An element of a request's `events`. It is stored in this form too (`docs/formats.md`).
#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(tag = "name", rename_all = "snake_case")]
pub(crate) enum WebhookEvent {
    ChannelOccupied {
        channel: String,
    },
    ChannelVacated {
        channel: String,
    },
    MemberAdded {
        channel: String,
        user_id: Arc<str>,
    },
    MemberRemoved {
        channel: String,
        user_id: Arc<str>,
    },
    CacheMiss {
        channel: String,
    },
    ClientEvent {
        channel: String,
        event: String,
        data: String,
        socket_id: Arc<str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        user_id: Option<Arc<str>>,
    },
}

impl Pusher {
    /// Publishes `event()` in the background, if `app` has a webhook. A failure becomes a gap.
    pub(crate) fn notify_webhook(&self, app: &App, event: impl FnOnce() -> WebhookEvent) {
        if app.config.webhook.is_none() {
            return;
        }
        let topic = self.webhook_topic(&app.config.id);
        let Some(event) = self.webhook_event(topic.clone(), &event()) else {
            let webhook = app.webhook_name();
            warn!(webhook, "a client event is too large for a webhook");
            return self.hub().log_gap(&topic);
        };
        let hub = self.hub().clone();
        let stored = hub.publish_all(vec![event.clone()], None);
        tokio::spawn(async move {
            if stored.await.is_err() {
                hub.report_lost(&[event]);
            }
        });
    }

    /// Gives a gap to the webhook of every application.
    pub(crate) fn report_crash(&self) {
        let apps = self.apps().clone();
        for app in apps.values().filter(|app| app.config.webhook.is_some()) {
            self.hub().log_gap(&self.webhook_topic(&app.config.id));
        }
    }

    pub(crate) fn webhook_topic(&self, app_id: &str) -> Topic {
        Class::Webhook.topic(self.hub(), app_id, "")
    }

    /// Returns `None` for a client event that its escapes make too large.
    fn webhook_event(&self, topic: Topic, event: &WebhookEvent) -> Option<NewEvent> {
        let data = Payload::parse(&encode(event)).ok()?;
        Some(self.event(topic, data, None))
    }
}
