//! The contract between sources and transports. Each test runs every source on every transport.
//!
//! The client checks all cursors as it reads. The server shares the test's thread, so it runs only
//! while the test awaits. To add a source, extend `scopes` and `Server::publish`.
//!
//! Pusher's protocol has one source, and neither cursors nor tokens. A test that needs either says
//! so, and `pusher` has what replaces gaps there.

mod client;
mod pusher;
mod server;
mod ticker;
mod webtransport;

use std::time::Duration;

use serde_json::json;
use web::Limits;

use client::{Client, Transport};
use server::{PENDING, RETAINED, Server, scopes};

const LAPPED: &str = r#"gaps_total{reason="lapped"}"#;

struct Case {
    server: Server,
    transport: Transport,
}

impl Case {
    async fn subscribe(&self, token: &str, since: Option<&str>) -> Client {
        Client::subscribe(&self.server, self.transport, token, since)
            .await
            .unwrap()
    }

    /// False for Pusher's protocol, which can neither resume nor report a gap or a position.
    fn has_cursors(&self) -> bool {
        !self.transport.is_pusher()
    }

    /// False for Pusher's protocol, which ignores tokens. Its signatures are in `tests/contract`.
    fn has_tokens(&self) -> bool {
        !self.transport.is_pusher()
    }

    /// True if the source can replay every item, and so never loses one.
    const fn retains_all(&self) -> bool {
        self.server.events.is_some()
    }

    /// Publishes more than a ring holds. `live` receives a gap, or everything from disk.
    async fn burst(&self, live: &mut Client) {
        self.server.publish(2 * RETAINED);
        match self.retains_all() {
            true => live.items(2 * RETAINED).await,
            false => assert_eq!(live.next().await, "gap lapped"),
        }
    }

    /// A subscriber that has stopped reading and left its cohort, and one that kept up meanwhile.
    async fn slow_and_fast(&self) -> (Client, Client) {
        let slow = self.subscribe("first", None).await;
        let mut fast = self.subscribe("first", None).await;
        while self.server.metric("departed_total") == 0 {
            self.server.publish(4);
            fast.items(4).await;
        }
        (slow, fast)
    }
}

/// Every combination, without heartbeats or timeouts unless `configure` sets them.
fn cases(configure: fn(&mut Limits)) -> impl Iterator<Item = Case> {
    let mut limits = crate::world::limits();
    let hour = Duration::from_secs(3_600);
    (limits.write_stall, limits.streams.heartbeat) = (hour, hour);
    limits.streams.idle_timeout = 2 * hour;
    configure(&mut limits);
    let over = |alpn| ["sse", "ndjson", "websocket"].map(|name| Transport { name, alpn });
    [None, Some("http/1.1"), Some("h2")]
        .into_iter()
        .flat_map(over)
        .filter(|it| (it.name, it.alpn) != ("websocket", Some("h2")))
        .chain([Transport::WEBTRANSPORT])
        .flat_map(|transport| scopes().map(|scope| (scope, transport)))
        .chain(Transport::PUSHER.map(|transport| (pusher::SCOPE, transport)))
        .map(move |(scope, transport)| {
            println!("{scope} on {transport:?}");
            let udp = (transport == Transport::WEBTRANSPORT).then(webtransport::trusted);
            let server = Server::start(scope, transport.alpn.is_some(), udp, limits.clone());
            Case { server, transport }
        })
}

#[tokio::test]
async fn a_subscriber_resumes_after_its_cursor_and_goes_live() {
    for case in cases(|_| {}).filter(Case::has_cursors) {
        let mut live = case.subscribe("first", None).await;
        case.server.publish(RETAINED);
        live.items(3).await;
        let since = live.position.event_id();
        let mut resumed = case.subscribe("first", Some(&since)).await;
        assert_eq!(resumed.position, live.position);
        resumed.items(RETAINED - 3).await;
        case.server.publish(2);
        resumed.items(2).await;
        live.items(RETAINED - 1).await;
    }
}

#[tokio::test]
async fn whatever_cannot_be_delivered_is_a_gap_with_its_reason() {
    for case in cases(|_| {}).filter(Case::has_cursors) {
        let mut live = case.subscribe("first", None).await;
        case.burst(&mut live).await;
        assert_eq!(case.server.metric(LAPPED), u64::from(!case.retains_all()));
        let epoch = live.position.epoch.clone();
        for (since, reason) in [
            (format!("{epoch}:1"), "too-old"),
            (format!("{epoch}:9999"), "ahead"),
            ("other:1".into(), "epoch"),
            ("nonsense".into(), "malformed"),
        ] {
            let mut client = case.subscribe("first", Some(&since)).await;
            if reason == "too-old" && case.retains_all() {
                client.items(live.position.seq.get() as usize - 1).await;
                continue;
            }
            assert_eq!(client.next().await, format!("gap {reason}"));
            let series = format!("gaps_total{{reason={reason:?}}}");
            assert_eq!(case.server.metric(&series), 1);
            case.server.publish(1);
            client.items(1).await;
            live.items(1).await;
        }
    }
}

#[tokio::test]
async fn a_subscription_follows_the_current_token() {
    for case in cases(|_| {}).filter(|case| case.transport.is_sync()) {
        let mut client = case.subscribe("first", None).await;
        let subscribe = json!({"t": "subscribe", "id": "2", "scope": case.server.scope});
        client.send(json!({"t": "token", "token": "second"})).await;
        case.server.publish(3);
        client.items(3).await;
        client.send(subscribe.clone()).await;
        assert_eq!(client.next().await, "ack");
        case.server.revoke_first_token();
        case.server.publish(1);
        client.items(1).await;

        client.send(json!({"t": "token", "token": "weak"})).await;
        assert_eq!(client.next().await, "error not-permitted");
        assert_eq!(case.server.metric("watches"), 0);
        client.send(json!({"t": "token", "token": "second"})).await;
        client.send(subscribe).await;
        assert_eq!(client.next().await, "ack");
    }
}

#[tokio::test]
async fn nothing_is_delivered_without_permission() {
    for case in cases(|_| {}).filter(Case::has_tokens) {
        let denied = Client::subscribe(&case.server, case.transport, "weak", None).await;
        assert_eq!(denied.err().unwrap(), "not-permitted");
        let mut revoked = case.subscribe("first", None).await;
        let mut other = case.subscribe("second", None).await;
        case.server.revoke_first_token();
        case.server.publish(1);
        let expected = match case.transport.is_sync() {
            true => "error unauthorized",
            false => "closing revoked",
        };
        assert_eq!(revoked.next().await, expected);
        // A WebSocket may report the subscription and then the token.
        let next = revoked.next().await;
        assert!(next == "end" || next == expected && revoked.next().await == "end");
        other.items(1).await;
        assert_eq!(case.server.metric("revoked_total"), 1);
    }
}

#[tokio::test]
async fn a_slow_reader_delays_nobody_and_gets_a_gap() {
    for case in cases(|_| {}).filter(|case| case.has_cursors() && !case.retains_all()) {
        let (mut slow, mut fast) = case.slow_and_fast().await;
        // The kernel may enlarge its buffers once more, so end with a burst that laps any reader.
        for _ in 0..RETAINED {
            case.server.publish(2);
            fast.items(2).await;
        }
        case.server.publish(2 * RETAINED);
        assert_eq!(fast.next().await, "gap lapped");
        while slow.position != fast.position {
            assert_eq!(slow.after_items().await, "gap lapped");
        }
        case.server.publish(1);
        slow.items(1).await;
    }
}

#[tokio::test]
async fn a_slow_reader_of_a_durable_source_is_cut_off_and_resumes_without_loss() {
    for case in cases(|_| {}).filter(Case::retains_all) {
        let (mut slow, mut fast) = case.slow_and_fast().await;
        // The kernel may enlarge its buffers once more, so end with a burst above the limit.
        for count in [2; RETAINED].into_iter().chain([PENDING + 1]) {
            case.server.publish(count);
            fast.items(count).await;
        }
        let expected = match case.transport.is_sync() {
            true => "error too-slow",
            false => "closing too-slow",
        };
        assert_eq!(slow.after_items().await, expected);
        let missed = fast.position.seq.get() - slow.position.seq.get();
        let mut resumed = case
            .subscribe("first", Some(&slow.position.to_string()))
            .await;
        case.server.publish(1);
        resumed.items(missed as usize + 1).await;
    }
}

#[tokio::test]
async fn a_reader_that_has_stopped_is_disconnected() {
    for case in cases(|limits| limits.write_stall = Duration::from_millis(50)) {
        let _stopped = case.subscribe("first", None).await;
        while case.server.metric("watches") == 1 {
            case.server.publish(8);
            tokio::task::yield_now().await;
        }
        let open = format!("open{{face={:?}}}", case.transport.name);
        assert_eq!(case.server.metric(&open), 0);
    }
}

#[tokio::test]
async fn a_drain_ends_with_the_position_that_was_delivered() {
    for case in cases(|_| {}).filter(Case::has_cursors) {
        let (mut slow, mut fast) = case.slow_and_fast().await;
        case.burst(&mut fast).await;
        case.server.drain.cancel();
        for client in [&mut fast, &mut slow] {
            let mut message = client.after_items().await;
            if message == "gap lapped" {
                message = client.next().await;
            }
            assert_eq!(message, "closing draining");
            assert_eq!(client.next().await, "end");
        }
    }
}

#[tokio::test]
async fn a_source_that_closes_delivers_the_rest_first() {
    for case in cases(|_| {}) {
        let mut client = case.subscribe("first", None).await;
        case.server.publish(3);
        case.server.close_sources();
        client.items(3).await;
        let expected = match case.transport.is_pusher() {
            true => "close 4200",
            false => "closing draining",
        };
        assert_eq!(client.next().await, expected);
    }
}

#[tokio::test]
async fn a_websocket_above_the_limit_is_refused_until_another_leaves() {
    let cases = cases(|limits| limits.streams.streams = 1);
    for case in cases.filter(|case| matches!(case.transport.name, "websocket" | "pusher")) {
        let first = case.subscribe("first", None).await;
        let refused = Client::subscribe(&case.server, case.transport, "first", None).await;
        let expected = match case.transport.is_pusher() {
            true => "close 4100",
            false => "busy",
        };
        assert_eq!(refused.err().unwrap(), expected);
        drop(first);
        let open = format!("open{{face={:?}}}", case.transport.name);
        case.server.wait_for(&open, 0).await;
        let mut second = case.subscribe("first", None).await;
        case.server.publish(1);
        second.items(1).await;
    }
}

#[tokio::test]
async fn metrics_count_connections_watches_and_frames() {
    for case in cases(|_| {}) {
        let (server, label) = (&case.server, format!("face={:?}", case.transport.name));
        let open = format!("open{{{label}}}");
        let mut client = case.subscribe("first", None).await;
        assert_eq!((server.metric(&open), server.metric("watches")), (1, 1));
        server.publish(3);
        client.items(3).await;
        let frames = format!(r#"frames_total{{{label},kind="changes"}}"#);
        assert_eq!(server.metric(&frames), 1);
        drop(client);
        let ended = format!(r#"ended_total{{{label},cause="left"}}"#);
        server.wait_for(&ended, 1).await;
        assert_eq!((server.metric(&open), server.metric("watches")), (0, 0));
    }
}
