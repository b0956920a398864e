//! WebSockets in front of a back end that only answers requests.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::back_end::{Request, Site, answer};
use crate::world::within;

const TEXT: u8 = 1;
const BINARY: u8 = 2;
const CLOSE: u8 = 8;

const HANDSHAKE: [(&str, &str); 4] = [
    ("Connection", "Upgrade"),
    ("Upgrade", "websocket"),
    ("Sec-WebSocket-Version", "13"),
    ("Sec-WebSocket-Key", "dGhlIHNhbXBsZSBub25jZQ=="),
];

/// A client of a socket, which takes nothing for granted.
struct Socket {
    io: TcpStream,
    head: String,
}

impl Socket {
    async fn open(site: &Site, target: &str) -> Self {
        let mut io = within(TcpStream::connect(site.front())).await.unwrap();
        let mut ask = format!("GET {target} HTTP/1.1\r\nHost: site.example\r\nCookie: own=1\r\n");
        for (name, value) in HANDSHAKE {
            ask.push_str(&format!("{name}: {value}\r\n"));
        }
        ask.push_str("M0-Slot: 1\r\nMeta-User: 1\r\n\r\n");
        io.write_all(ask.as_bytes()).await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(within(io.read_u8()).await.unwrap());
        }
        let head = String::from_utf8(head).unwrap();
        assert!(
            head.starts_with("HTTP/1.1 101 Switching Protocols\r\n"),
            "{head}"
        );
        Self { io, head }
    }

    /// Sends a frame whose first byte is `first`.
    async fn send(&mut self, first: u8, payload: &[u8]) {
        self.io.write_all(&masked(first, payload)).await.unwrap();
    }

    async fn say(&mut self, text: &str) {
        self.send(0x80 | TEXT, text.as_bytes()).await;
    }

    /// The next frame: its opcode and its payload.
    async fn next(&mut self) -> (u8, Vec<u8>) {
        let (first, second) = (self.byte().await, self.byte().await);
        assert_eq!(
            (first & 0xf0, second & 0x80),
            (0x80, 0),
            "whole and unmasked"
        );
        let len = match second {
            126 => within(self.io.read_u16()).await.unwrap().into(),
            127 => within(self.io.read_u64()).await.unwrap(),
            len => len.into(),
        };
        let mut payload = vec![0; len.try_into().unwrap()];
        within(self.io.read_exact(&mut payload)).await.unwrap();
        (first & 0x0f, payload)
    }

    async fn text(&mut self) -> String {
        let (opcode, payload) = self.next().await;
        assert_eq!(opcode, TEXT, "{payload:?}");
        String::from_utf8(payload).unwrap()
    }

    /// The code that it is closed with.
    async fn closed(&mut self) -> u16 {
        let (opcode, payload) = self.next().await;
        assert_eq!(opcode, CLOSE, "{payload:?}");
        u16::from_be_bytes([payload[0], payload[1]])
    }

    async fn byte(&mut self) -> u8 {
        within(self.io.read_u8()).await.unwrap()
    }
}

fn masked(first: u8, payload: &[u8]) -> Vec<u8> {
    let mut frame = vec![first];
    match u16::try_from(payload.len()) {
        Ok(len @ 0..=125) => frame.push(0x80 | len as u8),
        Ok(len) => {
            frame.push(0x80 | 126);
            frame.extend_from_slice(&len.to_be_bytes());
        }
        Err(_) => {
            frame.push(0x80 | 127);
            frame.extend_from_slice(&(payload.len() as u64).to_be_bytes());
        }
    }
    let mask = [0xa1, 0x1f, 0x20, 0x33];
    frame.extend_from_slice(&mask);
    let masked = payload.iter().zip(mask.iter().cycle());
    frame.extend(masked.map(|(byte, mask)| byte ^ mask));
    frame
}

/// A chat whose view holds the socket, and one that lets nobody in.
fn chat(request: &Request) -> String {
    let hold = [
        ("M0-Hold", "websocket"),
        ("M0-Channel", "room"),
        ("Set-Cookie", "seen=1"),
    ];
    match &*request.line {
        line if line.starts_with("GET /chat") => answer("200 OK", &hold, "for nobody"),
        "GET /closed HTTP/1.1" => answer("403 Forbidden", &hold, "not you"),
        "GET /plain HTTP/1.1" => answer("200 OK", &[], "a page"),
        // It breaks off.
        _ if request.body == b"die" => String::new(),
        _ => answer("200 OK", &[], "thanks"),
    }
}

fn is_message(request: &Request) -> bool {
    request.line == "POST /ws/message HTTP/1.1"
}

#[tokio::test]
async fn a_socket_is_held_and_each_message_is_a_request_to_its_back_end() {
    let site = Site::open(chat).await;
    let mut socket = Socket::open(&site, "/chat").await;
    let head = socket.head.to_ascii_lowercase();
    assert!(head.contains("sec-websocket-accept: s3pplmbitxaq9kygzzhzrbk+xoo=\r\n"));
    assert!(
        head.contains("set-cookie: seen=1\r\n") && !head.contains("m0-"),
        "{head}"
    );
    site.held("room", 1).await;
    site.publish(r#"{"channel":"room","event":{"name":"tick","data":"one"}}"#)
        .await;
    site.publish(r#"{"channel":"room","ws-message":{"content-bin":"/w=="}}"#)
        .await;
    assert_eq!(socket.text().await, "one");
    assert_eq!(socket.next().await, (BINARY, vec![0xff]));
    let told = "tidings_stream_frames_total{face=\"hold\",kind=\"changes\"} 2\n";
    assert!(site.world.metrics().contains(told));
    socket.say("hello").await;
    socket.send(0x80 | BINARY, &[0xff]).await;
    let hello = site
        .asked_for(|it| is_message(it) && it.body == b"hello")
        .await;
    for (name, value) in [
        ("m0-channel", "room"),
        ("m0-opcode", "1"),
        ("content-type", "text/plain; charset=utf-8"),
        ("host", "site.example"),
        ("cookie", "own=1"),
        ("x-forwarded-for", "127.0.0.1"),
    ] {
        assert_eq!(hello.field(name), Some(value), "{name}");
    }
    assert!(hello.field("grip-sig").is_some() && hello.field("meta-user").is_none());
    let binary = site
        .asked_for(|it| is_message(it) && it.body == [0xff])
        .await;
    assert_eq!(binary.field("m0-opcode"), Some("2"));
    assert_eq!(
        binary.field("content-type"),
        Some("application/octet-stream")
    );
    socket.send(0x80 | CLOSE, &1000_u16.to_be_bytes()).await;
    assert_eq!(socket.closed().await, 1000);
    site.held("room", 0).await;
}

#[tokio::test]
async fn more_messages_than_a_window_all_arrive_in_order_though_the_client_left() {
    let site = Site::open(chat).await;
    let mut socket = Socket::open(&site, "/chat").await;
    let mut frames = Vec::new();
    for number in 0..1_000 {
        frames.extend(masked(0x80 | TEXT, format!("{number:0100}").as_bytes()));
    }
    frames.extend(masked(0x80 | CLOSE, &[]));
    within(socket.io.write_all(&frames)).await.unwrap();
    assert_eq!(socket.closed().await, 1000);
    let last = format!("{:0100}", 999).into_bytes();
    site.asked_for(|it| it.body == last).await;
    let messages = site.requests().into_iter().filter(is_message);
    let numbers = messages.map(|it| String::from_utf8(it.body).unwrap().parse::<u32>().unwrap());
    assert!(numbers.eq(0..1_000));
}

#[tokio::test]
async fn an_answer_that_holds_nothing_goes_to_the_client() {
    let site = Site::open(chat).await;
    let refused = site.ask("GET", "/closed", &HANDSHAKE).await;
    assert_eq!((refused.status, refused.text()), (403, "not you"));
    let page = site.ask("GET", "/plain", &HANDSHAKE).await;
    assert_eq!((page.status, page.text()), (200, "a page"));
    let plain = site.ask("GET", "/chat", &[]).await;
    assert_eq!((plain.status, &*plain.code()), (426, "upgrade-required"));
    assert_eq!(plain.field("upgrade"), Some("websocket"));
    site.held("room", 0).await;
}

#[tokio::test]
async fn a_socket_that_comes_back_with_a_position_is_told_what_it_missed_or_that_it_did() {
    let site = Site::open(chat).await;
    let event = |data: u32| format!(r#"{{"channel":"room","event":{{"data":"{data}"}}}}"#);
    site.publish(&event(1)).await;
    let position = site.hub.head().event_id();
    site.publish(&event(2)).await;
    let mut socket = Socket::open(&site, &format!("/chat?last_event_id={position}")).await;
    site.publish(&event(3)).await;
    assert_eq!(
        (socket.text().await, socket.text().await),
        ("2".into(), "3".into())
    );
    let mut socket = Socket::open(&site, "/chat?since=0123-7").await;
    site.publish(&event(4)).await;
    let gap: serde_json::Value = serde_json::from_str(&socket.text().await).unwrap();
    assert_eq!(
        (&gap["type"], &gap["last_event_id"]),
        (&"m0-gap".into(), &"0123-7".into())
    );
    assert_eq!(socket.text().await, "4");
}

#[tokio::test]
async fn a_client_that_reads_late_finds_no_quiet_hole() {
    const LAST: u32 = 1_500;
    let site = Site::open(chat).await;
    let mut socket = Socket::open(&site, "/chat").await;
    let filling = "x".repeat(32 << 10);
    for number in 1..=LAST {
        let room = holds::Channel::new("room").unwrap();
        let item = holds::Item::event(room, None, &format!("{number} {filling}"));
        site.hub
            .publish(vec![item], std::time::Duration::ZERO)
            .unwrap();
    }
    let mut before = 0;
    while before < LAST {
        let text = socket.text().await;
        let number = text.split(' ').next().unwrap();
        match number.parse::<u32>() {
            Ok(number) => {
                assert_eq!(number, before + 1);
                before = number;
            }
            Err(_) => {
                assert!(text.contains("m0-gap"), "{text}");
                // The gap is told at the head.
                break;
            }
        }
    }
}

#[tokio::test]
async fn a_back_end_speaks_websocket_over_http_where_it_is_configured() {
    fn view(request: &Request) -> String {
        let body = String::from_utf8_lossy(&request.body);
        let control = r#"c:{"type": "subscribe", "channel": "room"}"#;
        let said = match body.lines().next() {
            Some("OPEN") => format!("OPEN\r\nTEXT {:x}\r\n{control}\r\n", control.len()),
            Some("TEXT 5") => "TEXT 4\r\nm:hi\r\n".to_owned(),
            _ => String::new(),
        };
        let kind = ("Content-Type", "application/websocket-events");
        let fields = [
            kind,
            ("Sec-WebSocket-Extensions", "grip"),
            ("Set-Meta-User", "7"),
        ];
        answer("200 OK", &fields, &said)
    }
    let site = Site::open(view).await;
    let mut socket = Socket::open(&site, "/over/chat?a=1").await;
    let open = site.asked_for(|it| it.body == b"OPEN\r\n").await;
    assert_eq!(open.line, "POST /over/chat?a=1 HTTP/1.1");
    assert_eq!(
        open.field("content-type"),
        Some("application/websocket-events")
    );
    assert_eq!(
        open.field("sec-websocket-extensions"),
        Some("grip; message-prefix=\"\"")
    );
    assert_eq!(
        (open.field("cookie"), open.field("meta-user")),
        (Some("own=1"), None)
    );
    site.publish(r#"{"channel":"room","ws-message":{"content":"news"}}"#)
        .await;
    assert_eq!(socket.text().await, "news");
    socket.say("hello").await;
    assert_eq!(socket.text().await, "hi");
    let hello = site.asked_for(|it| it.body == b"TEXT 5\r\nhello\r\n").await;
    assert_eq!(hello.field("connection-id"), open.field("connection-id"));
    assert_eq!(hello.field("meta-user"), Some("7"));
    drop(socket);
    site.asked_for(|it| it.body == b"DISCONNECT\r\n").await;
    site.held("room", 0).await;
}

#[tokio::test]
async fn a_back_end_that_breaks_off_or_talks_nonsense_ends_the_socket() {
    fn view(request: &Request) -> String {
        let kind = ("Content-Type", "application/websocket-events");
        match (&*request.body, &*request.line) {
            (b"OPEN\r\n", "POST /over/bad HTTP/1.1") => answer("200 OK", &[kind], "TEXT zz\r\n"),
            (b"OPEN\r\n", _) => answer("200 OK", &[kind], "OPEN\r\n"),
            _ if request.line.contains("/over/") => answer("200 OK", &[kind], "TEXT zz\r\n"),
            _ => chat(request),
        }
    }
    let site = Site::open(view).await;
    let mut socket = Socket::open(&site, "/over/chat").await;
    socket.say("hello").await;
    assert_eq!(socket.closed().await, 1011);
    let refused = site.ask("GET", "/over/bad", &HANDSHAKE).await;
    assert_eq!((refused.status, &*refused.code()), (502, "bad-instruction"));
    let mut socket = Socket::open(&site, "/chat").await;
    socket.say("die").await;
    assert_eq!(socket.closed().await, 1011);
}

#[tokio::test]
async fn what_breaks_the_protocol_is_closed_with_its_code() {
    let site = Site::open(chat).await;
    let mut endless = masked(0x80 | TEXT, &[]);
    endless[1] = 0x80 | 127;
    endless.splice(2..2, (1_u64 << 40).to_be_bytes());
    for (frame, code) in [
        (endless, 1009),
        (masked(0x80 | TEXT, &[0xff]), 1007),
        (masked(0xc0 | TEXT, b"x"), 1002),
        (vec![0x80 | TEXT, 1, b'x'], 1002),
    ] {
        let mut socket = Socket::open(&site, "/chat").await;
        socket.io.write_all(&frame).await.unwrap();
        assert_eq!(socket.closed().await, code, "{frame:?}");
    }
    assert!(!site.requests().iter().any(is_message));
}

#[tokio::test]
async fn sockets_are_told_of_a_drain() {
    let site = Site::open(chat).await;
    let mut socket = Socket::open(&site, "/chat").await;
    site.world.leave();
    assert_eq!(socket.closed().await, 1001);
    drop(socket);
    site.world.stop().await;
}
