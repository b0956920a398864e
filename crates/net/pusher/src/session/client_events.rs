//! Events that a client publishes to the other subscribers of a channel.

use std::time::Instant;

use gate::{Bucket, Rate};

use super::Session;
use crate::app::AppConfig;
use crate::frames::client::{ClientEvent, text_of};
use crate::frames::server::EventFrame;
use crate::names::{ChannelKind, check_event_name};
use crate::rejection::{Cause, Rejection, quoted};
use crate::topics;
use crate::trigger::check_data_size;
use crate::webhook::WebhookEvent;

impl Session {
    pub(super) fn publish(
        &mut self,
        event: &ClientEvent<'_>,
        now: Instant,
    ) -> Result<(), Rejection> {
        let config = &self.app.config;
        if !config.client_events {
            let message = format!(
                "client events are off (`pusher.{}.client_events`)",
                config.name
            );
            return Err(Cause::Permission.because(message));
        }
        let mut subscriptions = self.subscriptions.iter();
        let subscription = subscriptions.find(|own| own.channel.as_str() == event.channel);
        let Some(subscription) = subscription else {
            return Err(Cause::Permission.because(format!(
                "the socket is not subscribed to {}, so it cannot send a client event there",
                quoted(&event.channel)
            )));
        };
        if !allows_events(subscription.channel.kind()) {
            return Err(Cause::Permission.because(format!(
                "client events need a private or presence channel without encryption, unlike {}",
                quoted(&event.channel)
            )));
        }
        check_event_name(&event.name)?;
        check_data_size(event.data, config.data_bytes)?;
        let frame = EventFrame {
            event: &event.name,
            channel: &event.channel,
            data: event.data,
            user_id: subscription.user_id.as_deref(),
        };
        let payload = frame.to_payload();
        check_rate(&mut self.event_budget, config, now)?;

        let hub = self.pusher.hub();
        let topic = topics::channel_topic(hub, &config.id, &subscription.channel);
        let events = vec![
            self.pusher
                .event(topic, payload, Some(self.socket_id.clone())),
        ];
        self.unconfirmed.0.push(hub.publish_all(events, None));
        self.app.metrics.client_events.inc();
        self.pusher
            .notify_webhook(&self.app, || WebhookEvent::ClientEvent {
                channel: event.channel.to_string(),
                event: event.name.to_string(),
                data: text_of(event.data).into_owned(),
                socket_id: self.socket_id.clone(),
                user_id: subscription.user_id.clone(),
            });
        Ok(())
    }
}

/// Takes one event from a connection's `budget`, which starts full.
fn check_rate(
    budget: &mut Option<Box<Bucket>>,
    config: &AppConfig,
    now: Instant,
) -> Result<(), Rejection> {
    let per_second = config.client_events_per_second;
    let rate = Rate {
        per_second,
        burst: per_second,
    };
    let budget = budget.get_or_insert_with(|| Box::new(Bucket::new(rate, now)));
    if budget.take(rate, now) {
        return Ok(());
    }
    Err(Cause::Rate.because(format!(
        "at most {per_second} client events per second (`pusher.{}.client_events_per_second`)",
        config.name
    )))
}

/// Anyone can subscribe to a public channel, and clients cannot encrypt.
const fn allows_events(kind: ChannelKind) -> bool {
    match kind {
        ChannelKind::Private | ChannelKind::Presence => true,
        ChannelKind::Public | ChannelKind::Encrypted | ChannelKind::User => false,
    }
}
