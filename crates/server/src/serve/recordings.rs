//! Shares recordings and the refetch budget among the nodes of a cluster, over core NATS.
//!
//! ```text
//! node B has the PUT, and node C the subscription
//! C ── find ID ───────────────▶ all nodes     repeated until C has the statements, or gives up
//! C ◀── piece, piece ────────── B             as many as `max_payload` requires
//! C ── refetches 120 ms ──────▶ all nodes     each charges its own budget
//! C ── notice ────────────────▶ all nodes     a PUT came; a refetch is due, runs, or has written
//! ```
//!
//! Nothing is stored or acknowledged. A recording that is not found is `expired`, and its page
//! makes another. `docs/formats.md` describes the messages.

use std::collections::VecDeque;
use std::time::Duration;

use bus::Bus;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use recordings::{Notice, Peers, RECORDING_BYTES_MAX, Recordings};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

const SUBJECT: &str = "recordings";
const VERSION: u8 = 1;

/// Messages that wait for NATS. Further ones are dropped, as if they were lost on the way.
const QUEUE_LEN_MAX: usize = 16_384;

/// The part of `max_payload` that is left for a piece's first line.
const HEADER_BYTES: usize = 512;

/// A node sends one body at a time, so this bounds the nodes that can send large ones at once.
const INCOMPLETE_MAX: usize = 16;

/// The first line of a message.
#[derive(Serialize, Deserialize)]
struct Header {
    v: u8,
    node: String,
    body: Message,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Message {
    Find {
        id: String,
    },
    /// The rest of the message starts at `offset` of a body of `len` bytes.
    Piece {
        id: String,
        offset: usize,
        len: usize,
    },
    Refetches {
        cost_us: u64,
    },
    Notice(Notice),
}

#[derive(Debug)]
struct Outbox(mpsc::Sender<Message>);

impl Peers for Outbox {
    fn request(&self, id: &str) {
        drop(self.0.try_send(Message::Find { id: id.to_owned() }));
    }

    fn report_refetches(&self, cost: Duration) {
        let cost_us = cost.as_micros().try_into().unwrap_or(u64::MAX);
        drop(self.0.try_send(Message::Refetches { cost_us }));
    }

    fn announce(&self, notice: Notice) {
        drop(self.0.try_send(Message::Notice(notice)));
    }
}

/// Shares `recordings` until the process ends, even if only a reload turns them on.
pub(super) async fn share(recordings: &Recordings, bus: &Bus) -> anyhow::Result<()> {
    let client = bus.client();
    let broadcasts = client.subscribe(bus.subject(&[SUBJECT])).await?;
    let replies = client.subscribe(bus.subject(&[SUBJECT, bus.node()]));
    let payloads = stream::select(broadcasts, replies.await?).map(|message| message.payload);
    let (outbox, messages) = mpsc::channel(QUEUE_LEN_MAX);
    recordings.share_recordings(Outbox(outbox));
    tokio::spawn(broadcast(bus.clone(), messages));
    tokio::spawn(receive(recordings.clone(), bus.clone(), payloads));
    Ok(())
}

async fn broadcast(bus: Bus, mut messages: mpsc::Receiver<Message>) {
    while let Some(message) = messages.recv().await {
        let payload = encode(bus.node(), message, &[]);
        drop(bus.client().publish(bus.subject(&[SUBJECT]), payload).await);
    }
}

async fn receive(
    recordings: Recordings,
    bus: Bus,
    mut payloads: impl stream::Stream<Item = Bytes> + Unpin,
) {
    let mut pieces = Pieces::default();
    while let Some(payload) = payloads.next().await {
        let decoded = decode(&payload).filter(|(header, _)| header.node != bus.node());
        let Some((header, data)) = decoded else {
            continue;
        };
        match header.body {
            Message::Find { id } => {
                if let Some(body) = recordings.recording_body(&id) {
                    send_body(&bus, &header.node, &id, &body).await;
                }
            }
            Message::Piece { id, offset, len } => {
                if let Some(body) = pieces.add([&header.node, &id], offset, len, data) {
                    recordings.adopt_recording(&id, body);
                }
            }
            Message::Refetches { cost_us } => {
                recordings.charge_refetches(Duration::from_micros(cost_us))
            }
            Message::Notice(notice) => recordings.apply_notice(notice),
        }
    }
}

async fn send_body(bus: &Bus, node: &str, id: &str, body: &[u8]) {
    let client = bus.client();
    let piece_len = client.max_payload().saturating_sub(HEADER_BYTES).max(1);
    for (index, data) in body.chunks(piece_len).enumerate() {
        let piece = Message::Piece {
            id: id.to_owned(),
            offset: index * piece_len,
            len: body.len(),
        };
        let payload = encode(bus.node(), piece, data);
        drop(client.publish(bus.subject(&[SUBJECT, node]), payload).await);
    }
}

fn encode(node: &str, body: Message, data: &[u8]) -> Bytes {
    let header = Header {
        v: VERSION,
        node: node.to_owned(),
        body,
    };
    let line = serde_json::to_vec(&header).expect("its keys are strings");
    [&line[..], b"\n", data].concat().into()
}

/// Returns `None` for an unknown version or kind.
fn decode(payload: &[u8]) -> Option<(Header, &[u8])> {
    let line_len = payload.iter().position(|byte| *byte == b'\n')?;
    let header: Header = serde_json::from_slice(&payload[..line_len]).ok()?;
    (header.v == VERSION).then(|| (header, &payload[line_len + 1..]))
}

/// The bodies of which only the start has arrived, by sender and ID, oldest first.
#[derive(Default)]
struct Pieces(VecDeque<([String; 2], Vec<u8>)>);

impl Pieces {
    /// Returns the body that `data` completes. After a lost piece, the others are ignored.
    fn add(&mut self, key: [&str; 2], offset: usize, len: usize, data: &[u8]) -> Option<Bytes> {
        let key = key.map(str::to_owned);
        let index = self.0.iter().position(|(known, _)| *known == key);
        let earlier = index.and_then(|index| self.0.remove(index));
        let mut body = match earlier {
            _ if len > RECORDING_BYTES_MAX => return None,
            _ if offset == 0 => Vec::with_capacity(len),
            Some((_, body)) if body.len() == offset => body,
            _ => return None,
        };
        body.extend_from_slice(data);
        if body.len() >= len {
            return (body.len() == len).then(|| body.into());
        }
        if self.0.len() == INCOMPLETE_MAX {
            self.0.pop_front();
        }
        self.0.push_back((key, body));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_messages_of_format_1_are_read_and_written() {
        let fixture = include_str!("../../testdata/recordings-format-1.jsonl");
        for line in fixture.lines() {
            let payload = format!("{line}\n{{\n}}");
            let (header, data) = decode(payload.as_bytes()).unwrap();
            assert_eq!(data, b"{\n}");
            assert_eq!(encode(&header.node, header.body, data), payload);
            assert!(decode(payload.replace(r#""v":1"#, r#""v":2"#).as_bytes()).is_none());
        }
    }

    #[test]
    fn a_body_is_complete_only_with_every_piece_from_one_node() {
        let mut pieces = Pieces::default();
        let mut add = |node, offset, data: &[u8]| pieces.add([node, "id"], offset, 6, data);
        assert_eq!(add("a", 0, b"ab"), None);
        assert_eq!(add("b", 0, b"AB"), None);
        assert_eq!(add("a", 2, b"cd"), None);
        assert_eq!(add("b", 4, b"EF"), None);
        assert_eq!(add("b", 2, b"CDEF"), None);
        assert_eq!(add("a", 4, b"ef").unwrap(), "abcdef");
    }
}
