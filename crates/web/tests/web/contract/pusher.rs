//! Pusher's protocol as a transport, and its form of the rules that others keep with cursors.
//!
//! Its one source is a channel of its own. Each event's name is its sequence number, from which the
//! client checks the order as it does with cursors.

use std::cell::Cell;

use auth::{Authority, Caller};
use prometheus_client::registry::Registry;
use pusher::{AppConfig, Pusher};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};
use source::{Access, Principal};
use wire::Epoch;

use super::client::Client;
use super::server::RETAINED;
use super::{Case, LAPPED, cases};

pub(super) const SCOPE: &str = "pusher:shop/room";
pub(super) const SOCKET_PATH: &str = "/app/key?protocol=7";

/// The application `shop`.
pub(super) struct App {
    pub(super) pusher: Pusher,
    published: Cell<u64>,
}

impl App {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let limits = channels::Limits {
            ring_len: RETAINED,
            overflow_bytes: 0,
            ..Default::default()
        };
        let hub = channels::Hub::new(pusher::declarations(), Epoch::from_random([2; 6]), limits);
        let config = AppConfig::new("shop", "1", "key", vec!["secret".into()]);
        Self {
            pusher: Pusher::new(hub, vec![config], registry),
            published: Cell::new(0),
        }
    }

    /// Publishes with the token `backend`.
    pub(super) fn publish(&self, text: &str, authority: &Authority) {
        let mut principal = Principal::anonymous();
        principal.caller = Caller::with_token("backend");
        let access = Access {
            grants: authority.current(),
            now: jiff::Timestamp::now(),
        };
        let backend = self.pusher.authorize_publisher("shop", &principal, &access);
        let backend = backend.unwrap();
        self.published.update(|count| count + 1);
        let name = self.published.get().to_string();
        let trigger = backend.json_trigger("room", &name, &to_raw_value(text).unwrap());
        let events = backend.events(&[trigger.unwrap()]);
        drop(self.pusher.hub().publish_all(events, None));
    }

    /// Subscribes a new socket, which must then receive exactly the later events. A refusal
    /// follows a successful handshake, and is returned as `close CODE`.
    pub(super) async fn subscribe(&self, client: &mut Client) -> Result<(), String> {
        let established = client.record().await.unwrap();
        if established["event"] == "pusher:error" {
            let close = client.next().await;
            assert_eq!(close, format!("close {}", established["data"]["code"]));
            return Err(close);
        }
        assert_eq!(established["event"], "pusher:connection_established");
        let subscribe = json!({"event": "pusher:subscribe", "data": {"channel": "room"}});
        client.send(subscribe).await;
        let succeeded = client.record().await.unwrap();
        assert_eq!(succeeded["event"], "pusher_internal:subscription_succeeded");
        client.position = format!("pusher:{}", self.published.get()).parse().unwrap();
        Ok(())
    }
}

/// Gives `frame` the cursor that its name stands for.
pub(super) fn with_cursor(mut frame: Value) -> Value {
    frame["cursor"] = format!("pusher:{}", frame["event"].as_str().unwrap()).into();
    frame
}

fn pusher_cases() -> impl Iterator<Item = Case> {
    cases(|_| {}).filter(|case| case.transport.is_pusher())
}

#[tokio::test]
async fn a_lost_event_closes_the_socket_and_a_new_one_starts_at_the_present() {
    for case in pusher_cases() {
        let mut live = case.subscribe("", None).await;
        case.server.publish(RETAINED);
        live.items(RETAINED).await;
        case.server.publish(2 * RETAINED);
        assert_eq!(live.next().await, "close 4100");
        assert_eq!(live.next().await, "end");
        assert_eq!(case.server.metric(LAPPED), 1);
        let mut again = case.subscribe("", None).await;
        case.server.publish(2);
        again.items(2).await;
    }
}

#[tokio::test]
async fn a_slow_reader_delays_nobody_and_is_closed_at_its_first_loss() {
    for case in pusher_cases() {
        let (mut slow, mut fast) = case.slow_and_fast().await;
        // The kernel may enlarge its buffers once more, so end with a burst that laps any reader.
        for _ in 0..RETAINED {
            case.server.publish(2);
            fast.items(2).await;
        }
        case.server.publish(2 * RETAINED);
        assert_eq!(slow.after_items().await, "close 4100");
        assert_eq!(slow.next().await, "end");
    }
}

#[tokio::test]
async fn a_drain_delivers_what_was_published_and_asks_for_a_reconnect() {
    for case in pusher_cases() {
        let (mut slow, mut fast) = case.slow_and_fast().await;
        case.server.publish(3);
        case.server.drain.cancel();
        fast.items(3).await;
        assert_eq!(fast.next().await, "close 4200");
        assert_eq!(slow.after_items().await, "close 4200");
        for client in [&mut fast, &mut slow] {
            assert_eq!(client.next().await, "end");
        }
    }
}
