//! Sockets against a fake clock: what each side is told, and when.

use super::*;
use crate::hub::Outcome;
use crate::item::{Item, parse_items};
use crate::limits::{EVENT_TRIES_MAX, Limits, SOCKET_WINDOW_BYTES};

const SECOND: Duration = Duration::from_secs(1);

const TIMES: Times = Times {
    heartbeat: Duration::from_secs(15),
    idle: Duration::from_secs(120),
};

struct World {
    hub: Hub,
    outlet: Arc<Outlet>,
    now: Duration,
}

impl World {
    fn new() -> Self {
        Self {
            hub: Hub::new(wire::Epoch::from_random([1; 6]), Limits::default()),
            outlet: Outlet::new(),
            now: Duration::ZERO,
        }
    }

    fn beginning(&self) -> Beginning<'_> {
        Beginning {
            hub: &self.hub,
            outlet: &self.outlet,
            times: TIMES,
            now: self.now,
        }
    }

    fn m0(&self, since: Since<'_>, presented: Option<&str>) -> Socket {
        let channels = vec![Channel::new("room").unwrap()];
        let slot = HeaderValue::from_static("7");
        let visit = Visit {
            since,
            presented,
            wants_positions: presented == Some("position"),
        };
        Socket::m0(self.beginning(), channels, Meta::new(), visit, slot)
    }

    /// A socket that its back end opened with `answer`.
    fn grip(&self, answer: &str) -> Socket {
        let mut socket = Socket::over_http(self.beginning(), HeaderValue::from_static("c-1"));
        assert_eq!(self.asked(&mut socket), "OPEN\r\n");
        let mut headers = HeaderMap::new();
        headers.insert("sec-websocket-extensions", HeaderValue::from_static("grip"));
        headers.insert("set-meta-user", HeaderValue::from_static("42"));
        let body = format!("OPEN\r\n{answer}");
        socket.opened(&headers, &body.into(), self.now).unwrap();
        socket
    }

    fn publish(&self, items: &str) -> Cursor {
        let items = parse_items(format!(r#"{{"items":[{items}]}}"#).as_bytes()).unwrap();
        let outcomes = self.hub.publish(items, self.now).unwrap();
        match outcomes.last() {
            Some(Outcome::Published { cursor, .. }) => cursor.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn event(&self, data: &str) -> Cursor {
        let item = Item::event(Channel::new("room").unwrap(), Some("tick"), data);
        let outcomes = self.hub.publish(vec![item], self.now).unwrap();
        match &outcomes[..] {
            [Outcome::Published { cursor, .. }] => cursor.clone(),
            other => panic!("{other:?}"),
        }
    }

    fn asked(&self, socket: &mut Socket) -> String {
        match socket.step(self.now) {
            Step::Ask(question) => String::from_utf8(question.body.to_vec()).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// What the client is told, without the heads of its frames, which are short.
    fn said(&self, socket: &mut Socket) -> String {
        match socket.step(self.now) {
            Step::Say(words) => String::from_utf8_lossy(&words).into_owned(),
            other => panic!("{other:?}"),
        }
    }

    fn waits(&self, socket: &mut Socket) -> Duration {
        match socket.step(self.now) {
            Step::Wait { until } => until.unwrap(),
            other => panic!("{other:?}"),
        }
    }

    fn answer(&self, socket: &mut Socket, status: u16, body: &str) -> Result<(), Trouble> {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, speech::EVENTS);
        let (status, body) = (StatusCode::from_u16(status).unwrap(), body.to_owned());
        socket.answered(status, &headers, &body.into(), Duration::ZERO, self.now)
    }
}

fn text(text: &str) -> Message {
    Message::Text(text.to_owned())
}

/// A control message in an event.
fn control(json: &str) -> String {
    format!("TEXT {:x}\r\nc:{json}\r\n", json.len() + 2)
}

#[test]
fn messages_go_one_at_a_time_and_the_client_is_not_read_beyond_its_window() {
    let world = World::new();
    let mut socket = world.m0(Since::Head, None);
    let mut taken = 0;
    while !socket.is_full() {
        socket.take(text(&format!("{taken:0100}")), world.now);
        taken += 1;
    }
    assert!(taken * 100 <= SOCKET_WINDOW_BYTES);
    socket.take(Message::Binary(vec![b'x']), world.now);
    for number in 0..taken {
        assert_eq!(world.asked(&mut socket), format!("{number:0100}"));
        world.waits(&mut socket);
        world.answer(&mut socket, 200, "<html>").unwrap();
    }
    let Step::Ask(question) = socket.step(world.now) else {
        panic!("a question");
    };
    let field = |name: &str| question.headers[name].to_str().unwrap().to_owned();
    assert_eq!(
        (field("m0-channel"), field("m0-slot")),
        ("room".into(), "7".into())
    );
    assert_eq!(field("m0-opcode"), "2");
    assert_eq!(field("content-type"), "application/octet-stream");
}

#[test]
fn a_message_that_the_backend_does_not_accept_closes_the_socket() {
    for (status, code) in [
        (302, CloseCode::POLICY),
        (403, CloseCode::POLICY),
        (500, CloseCode::FAILED),
    ] {
        let world = World::new();
        let mut socket = world.m0(Since::Head, None);
        socket.take(text("rejected"), world.now);
        socket.take(text("later"), world.now);
        assert_eq!(world.asked(&mut socket), "rejected");
        let logged = world.answer(&mut socket, status, "<html>").unwrap_err();
        assert!(logged.to_string().contains(&format!("status {status}")));
        let mut close = Vec::new();
        let reason = format!("backend responded with {status}");
        websocket::close(code, &reason, &mut close);
        assert!(matches!(socket.step(world.now), Step::Say(frame) if frame == close));
        assert!(matches!(socket.step(world.now), Step::End));
    }
}

#[test]
fn the_messages_of_a_client_that_has_left_are_forwarded_after_a_rejected_one() {
    let world = World::new();
    let mut socket = world.m0(Since::Head, None);
    socket.take(text("rejected"), world.now);
    socket.take(text("later"), world.now);
    socket.lost();
    assert_eq!(world.asked(&mut socket), "rejected");
    world.answer(&mut socket, 403, "").unwrap_err();
    assert_eq!(world.asked(&mut socket), "later");
}

#[test]
fn a_position_gives_what_came_after_it_or_a_gap_before_anything_live() {
    let world = World::new();
    let first = world.event("1");
    world.event("2");
    let mut socket = world.m0(Since::After(&first), Some("x"));
    world.event("3");
    assert_eq!(world.said(&mut socket), "\u{fffd}\u{1}2\u{fffd}\u{1}3");
    let mut socket = world.m0(Since::Malformed, Some("x"));
    let head = world.hub.head().event_id();
    world.event("4");
    let said = world.said(&mut socket);
    let gap =
        format!(r#"{{"type":"m0-gap","last_event_id":"x","head":"{head}","reason":"malformed"}}"#);
    assert!(said.contains(&gap), "{said}");
    assert!(said.ends_with("\u{1}4"), "{said}");
}

#[test]
fn a_client_that_wants_positions_has_one_to_come_back_with_however_quiet_its_channel_is() {
    let mut world = World::new();
    let mut socket = world.m0(Since::Head, Some("position"));
    let told = |said: String| {
        let (_, position) = said.rsplit_once(r#""head":""#).unwrap();
        Cursor::from_event_id(position.trim_end_matches("\"}")).unwrap()
    };
    assert_eq!(told(world.said(&mut socket)), world.hub.head());
    let cursor = world.event("1");
    assert_eq!(told(world.said(&mut socket)), cursor);
    world.publish(r#"{"channel":"other","event":{"data":"2"}}"#);
    world.now = world.waits(&mut socket);
    assert_eq!(told(world.said(&mut socket)), world.hub.head());
}

#[test]
fn a_message_that_may_have_been_taken_is_not_sent_again() {
    let mut world = World::new();
    let mut socket = world.m0(Since::Head, None);
    socket.take(text("a"), world.now);
    assert_eq!(world.asked(&mut socket), "a");
    socket.failed(false, Duration::ZERO, world.now);
    world.now = world.waits(&mut socket);
    assert_eq!(world.asked(&mut socket), "a", "it never left");
    socket.failed(true, Duration::ZERO, world.now);
    assert!(world.said(&mut socket).contains("backend request failed"));
    assert!(matches!(socket.step(world.now), Step::End));
}

#[test]
fn a_grip_request_without_a_response_is_repeated_only_if_it_has_no_message() {
    let mut world = World::new();
    let mut socket = world.grip("");
    socket.take(Message::Pong(b"p".to_vec()), world.now);
    let pong = world.asked(&mut socket);
    socket.failed(true, Duration::ZERO, world.now);
    world.now = world.waits(&mut socket);
    socket.take(text("a"), world.now);
    assert_eq!(world.asked(&mut socket), format!("{pong}TEXT 1\r\na\r\n"));
    socket.failed(true, Duration::ZERO, world.now);
    assert!(world.said(&mut socket).contains("backend request failed"));
}

#[test]
fn a_back_end_speaks_through_events_and_about_the_socket_in_control_messages() {
    let world = World::new();
    let subscribe = control(r#"{"type":"subscribe","channel":"room","filters":["skip-self"]}"#);
    let meta = control(r#"{"type":"set-meta","name":"user","value":"42"}"#);
    let mut socket = world.grip(&format!(
        "{subscribe}{meta}TEXT 4\r\nm:hi\r\nTEXT 2\r\nno\r\n"
    ));
    assert_eq!(world.said(&mut socket), "\u{fffd}\u{2}hi");
    world.publish(
        r#"{"channel":"room","meta":{"sender":"42"},"ws-message":{"content":"own"}},
           {"channel":"room","meta":{"sender":"4"},"ws-message":{"content":"other"}}"#,
    );
    assert_eq!(world.said(&mut socket), "\u{fffd}\u{5}other");
    socket.take(text("c:{}"), world.now);
    socket.take(Message::Ping(b"p".to_vec()), world.now);
    let Step::Ask(question) = socket.step(world.now) else {
        panic!("a question");
    };
    assert_eq!(question.body, "TEXT 4\r\nc:{}\r\nPING 1\r\np\r\n");
    assert_eq!(question.headers["connection-id"], "c-1");
    assert_eq!(question.headers["meta-user"], "42");
    socket.take(text("later"), world.now);
    world.waits(&mut socket);
    world.answer(&mut socket, 200, "PONG 1\r\np\r\n").unwrap();
    assert_eq!(world.said(&mut socket), "\u{fffd}\u{1}p");
    assert_eq!(world.asked(&mut socket), "TEXT 5\r\nlater\r\n");
    let detach = control(r#"{"type":"detach"}"#);
    world.answer(&mut socket, 200, &detach).unwrap();
    socket.take(text("unheard"), world.now);
    world.waits(&mut socket);
    world.publish(r#"{"channel":"room","ws-message":{"action":"close","code":4000}}"#);
    assert_eq!(world.said(&mut socket), "\u{fffd}\u{2}\u{f}\u{fffd}");
    assert!(matches!(socket.step(world.now), Step::End));
}

#[test]
fn a_back_end_that_fails_is_given_its_events_again_and_in_the_end_the_client_is_told() {
    let mut world = World::new();
    let mut socket = world.grip("");
    socket.take(text("a"), world.now);
    for tries in 1..=EVENT_TRIES_MAX {
        assert_eq!(world.asked(&mut socket), "TEXT 1\r\na\r\n");
        world.answer(&mut socket, 500, "").unwrap_err();
        if tries < EVENT_TRIES_MAX {
            let until = world.waits(&mut socket);
            assert_eq!(until, world.now + SECOND * 2_u32.pow(tries - 1));
            world.now = until;
            socket.take(Message::Pong(PROBE.to_vec()), until);
        }
    }
    assert!(
        world
            .said(&mut socket)
            .starts_with("\u{fffd}\u{18}\u{3}\u{fffd}backend request failed")
    );
    assert!(matches!(socket.step(world.now), Step::End));

    let mut socket = world.grip("");
    socket.take(text("a"), world.now);
    world.asked(&mut socket);
    let nonsense = world.answer(&mut socket, 200, "TEXT zz\r\n").unwrap_err();
    assert!(matches!(nonsense, Trouble::Malformed(_)));
    assert!(world.said(&mut socket).contains("backend request failed"));
    assert!(matches!(socket.step(world.now), Step::End), "given twice");
}

#[test]
fn a_back_end_hears_how_its_client_left_and_everything_before() {
    let world = World::new();
    let mut socket = world.grip("");
    socket.take(text("a"), world.now);
    socket.take(Message::Close(Some(CloseCode::LEAVING)), world.now);
    assert_eq!(world.said(&mut socket), "\u{fffd}\u{2}\u{3}\u{fffd}");
    let asked = match socket.step(world.now) {
        Step::Ask(question) => question.body,
        other => panic!("{other:?}"),
    };
    assert_eq!(asked, &b"TEXT 1\r\na\r\nCLOSE 2\r\n\x03\xe9\r\n"[..]);
    world.answer(&mut socket, 200, "").unwrap();
    assert!(matches!(socket.step(world.now), Step::End));
    let mut socket = world.grip("");
    socket.lost();
    assert_eq!(world.asked(&mut socket), "DISCONNECT\r\n");
}

#[test]
fn a_library_that_raises_when_the_client_is_gone_gets_no_message_again() {
    let world = World::new();
    let mut socket = world.grip("");
    socket.take(text("buy"), world.now);
    socket.lost();
    assert_eq!(world.asked(&mut socket), "TEXT 3\r\nbuy\r\n");
    world.answer(&mut socket, 200, "").unwrap();
    assert_eq!(world.asked(&mut socket), "DISCONNECT\r\n");
    world.answer(&mut socket, 500, "").unwrap();
    assert!(matches!(socket.step(world.now), Step::End));
}

#[test]
fn a_silent_client_is_asked_whether_it_lives_and_at_last_let_go() {
    let mut world = World::new();
    let mut socket = world.m0(Since::Head, None);
    world.now = world.waits(&mut socket);
    assert_eq!(world.now, TIMES.heartbeat);
    assert!(world.said(&mut socket).ends_with("tidings"));
    socket.take(Message::Pong(PROBE.to_vec()), world.now);
    let heard = world.now;
    loop {
        world.now = world.waits(&mut socket);
        if !world.said(&mut socket).ends_with("tidings") {
            break;
        }
    }
    assert_eq!(world.now, heard + TIMES.idle);
    assert!(socket.is_over());
}

#[test]
fn a_back_end_has_words_said_in_a_silence_or_later() {
    let mut world = World::new();
    let keep_alive = control(r#"{"type":"keep-alive","content":"{}","timeout":5}"#);
    let delayed = control(r#"{"type":"send-delayed","content":"late","timeout":2}"#);
    let mut socket = world.grip(&(keep_alive + &delayed));
    world.now = world.waits(&mut socket);
    assert_eq!(
        (world.now, world.said(&mut socket)),
        (SECOND * 2, "\u{fffd}\u{4}late".into())
    );
    world.now = world.waits(&mut socket);
    assert_eq!(
        (world.now, world.said(&mut socket)),
        (SECOND * 7, "\u{fffd}\u{2}{}".into())
    );
    let unknown = control(r#"{"type":"subscribe","channel":"a","filters":["mine"]}"#);
    socket.take(text("a"), world.now);
    world.asked(&mut socket);
    let refused = world.answer(&mut socket, 200, &unknown).unwrap_err();
    assert!(matches!(refused, Trouble::Control(_)), "{refused}");
}

#[test]
fn subscriptions_are_limited_by_channels_per_hold() {
    let world = World::new();
    world.hub.set_channels_per_hold(30);
    let subscribe = |n| control(&format!(r#"{{"type":"subscribe","channel":"c{n}"}}"#));
    let mut socket = world.grip(&(0..30).map(subscribe).collect::<String>());
    socket.take(text("a"), world.now);
    world.asked(&mut socket);
    let refused = world.answer(&mut socket, 200, &subscribe(30)).unwrap_err();
    assert!(refused.to_string().contains("holds.channels_per_hold"));
}
