//! How a server is spoken to: what a follower says first, and how an event is published.

use clap::ValueEnum;

use crate::pusher::protocol::{self as pusher, Trigger};

/// What stands before the time of sending in every event, twenty digits of nanoseconds. It passes
/// through JSON and text as it is.
pub(crate) const MARKER: &[u8] = b"sent-at-";

/// The digits behind [`MARKER`].
pub(crate) const DIGITS: usize = 20;

/// What an event carries beside the time: a short message of an application.
const FILLING: &str = "a word or two that somebody wrote in a room that others look at just now";

/// What a client of NATS says first; it may say it again.
const NATS_HELLO: &str = "CONNECT {\"verbose\":false}\r\n";

/// The protocol and the place in which a server is asked for events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tongue {
    /// A topic of `bun.mjs` over WebSocket.
    Bun,
    /// Centrifugo's protocol over WebSocket.
    CentrifugoSocket,
    /// Centrifugo's one-way server-sent events.
    CentrifugoSse,
    /// A stream of Durable Streams as server-sent events.
    Durable,
    /// A subject of NATS over TCP.
    Nats,
    /// A public channel of Pusher's protocol.
    Pusher,
    /// A stream that is held for an origin, as Pushpin and we do it.
    Held,
    /// A channel of ours as server-sent events.
    Sse,
    /// The same on HTTP/2.
    SseHttp2,
    /// A channel of ours over the sync protocol.
    Socket,
}

/// A part of a greeting.
#[derive(Debug)]
pub(crate) struct Step {
    /// What is sent.
    pub(crate) say: Vec<u8>,
    /// What must have come before anything else is done.
    pub(crate) until: &'static str,
}

/// How an event is published.
#[derive(Debug)]
pub(crate) struct Publishing {
    pub(crate) request: Vec<u8>,
    /// An HTTP answer comes.
    pub(crate) is_answered: bool,
}

impl Tongue {
    /// What begins a connection that follows the events.
    pub(crate) fn greeting(self) -> Vec<Step> {
        match self {
            Self::Bun => vec![upgrade("/")],
            Self::CentrifugoSocket => vec![
                upgrade("/connection/websocket"),
                frame(r#"{"id":1,"connect":{}}"#, r#""id":1"#),
                frame(r#"{"id":2,"subscribe":{"channel":"bench"}}"#, r#""id":2"#),
            ],
            Self::CentrifugoSse => vec![get(
                "/connection/uni_sse?cf_connect=%7B%22subs%22%3A%7B%22bench%22%3A%7B%7D%7D%7D",
                r#""client""#,
            )],
            Self::Durable => vec![get(
                "/v1/stream/bench?offset=now&live=sse",
                "event: control",
            )],
            Self::Nats => vec![Step {
                say: format!("{NATS_HELLO}SUB bench 1\r\nPING\r\n").into(),
                until: "PONG",
            }],
            Self::Pusher => vec![
                Step {
                    until: pusher::ESTABLISHED,
                    ..upgrade(&pusher::socket_path())
                },
                frame(&pusher::subscribe("bench").to_string(), pusher::SUBSCRIBED),
            ],
            Self::Held => vec![get("/bench", "event: beat")],
            Self::Sse => vec![get("/v1/watch?scope=channel:bench", "event: beat")],
            Self::SseHttp2 => vec![get_http2("/v1/watch?scope=channel:bench", "event: beat")],
            Self::Socket => vec![
                upgrade("/v1/socket"),
                frame(r#"{"t":"hello","v":1}"#, r#""t":"hello""#),
                frame(
                    r#"{"t":"subscribe","id":"1","scope":"channel:bench"}"#,
                    r#""t":"ack""#,
                ),
            ],
        }
    }

    /// Publishes an event that was sent at `nanos`.
    pub(crate) fn publishing(self, nanos: u64) -> Publishing {
        let marker = str::from_utf8(MARKER).expect("the marker is a text");
        let text = format!("{marker}{nanos:0DIGITS$} {FILLING}");
        match self {
            Self::Bun => post("/", "", &format!(r#"{{"event":"word","data":"{text}"}}"#)),
            Self::CentrifugoSocket | Self::CentrifugoSse => post(
                "/api/publish",
                "X-API-Key: bench\r\n",
                &format!(r#"{{"channel":"bench","data":{{"text":"{text}"}}}}"#),
            ),
            Self::Durable => post("/v1/stream/bench", "", &format!(r#"{{"text":"{text}"}}"#)),
            Self::Nats => Publishing {
                request: format!("{NATS_HELLO}PUB bench {}\r\n{text}\r\n", text.len()).into(),
                is_answered: false,
            },
            Self::Pusher => trigger("bench", "", nanos),
            Self::Held => {
                let formats = format!(r#"{{"http-stream":{{"content":"data: {text}\n\n"}}}}"#);
                let item = format!(r#"{{"channel":"bench","formats":{formats}}}"#);
                post("/publish/", "", &format!(r#"{{"items":[{item}]}}"#))
            }
            Self::Sse | Self::SseHttp2 | Self::Socket => post(
                "/v1/channels/bench",
                "",
                &format!(r#"{{"event":"word","data":"{text}"}}"#),
            ),
        }
    }
}

/// Publishes an event that was sent at `nanos` to a channel of Pusher's protocol.
pub(crate) fn trigger(channel: &str, headers: &str, nanos: u64) -> Publishing {
    let trigger = Trigger::new(channel, nanos);
    post(&trigger.target, headers, &trigger.body)
}

/// A request for a stream.
fn get(path: &str, until: &'static str) -> Step {
    let say =
        format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n");
    Step {
        say: say.into(),
        until,
    }
}

/// The beginning of an HTTP/2 connection with a request for a stream: windows that a run doesn't
/// fill, and fields that are written out.
fn get_http2(path: &str, until: &'static str) -> Step {
    /// The largest window there is, as a setting (4) and as what is added to the first one.
    const WINDOW: [u8; 4] = [0x7f, 0xff, 0xff, 0xff];
    const WINDOW_MORE: [u8; 4] = [0x7f, 0xff, 0x00, 0x00];
    let mut fields = vec![0x82, 0x87];
    for (name, value) in [(4, path), (1, "localhost")] {
        let len = u8::try_from(value.len()).expect("the value is short");
        fields.extend([name, len]);
        fields.extend_from_slice(value.as_bytes());
    }
    let mut say = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    let mut frame = |kind, flags, stream, body: &[u8]| {
        let len = u8::try_from(body.len()).expect("the frame is short");
        say.extend([0, 0, len, kind, flags, 0, 0, 0, stream]);
        say.extend_from_slice(body);
    };
    frame(4, 0, 0, &[&[0, 4], &WINDOW[..]].concat());
    frame(8, 0, 0, &WINDOW_MORE);
    frame(1, 0b101, 1, &fields);
    Step { say, until }
}

pub(crate) fn upgrade(path: &str) -> Step {
    let say = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    Step {
        say: say.into(),
        until: "\r\n\r\n",
    }
}

/// A short text in a WebSocket frame of a client, masked with zeros.
fn frame(text: &str, until: &'static str) -> Step {
    let len = u8::try_from(text.len()).expect("the text is short");
    assert!(len < 126, "a longer text needs a longer head");
    let mut say = vec![0x81, 0x80 | len, 0, 0, 0, 0];
    say.extend_from_slice(text.as_bytes());
    Step { say, until }
}

fn post(path: &str, fields: &str, body: &str) -> Publishing {
    let len = body.len();
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n{fields}\
         Content-Length: {len}\r\n\r\n{body}"
    );
    Publishing {
        request: request.into(),
        is_answered: true,
    }
}
