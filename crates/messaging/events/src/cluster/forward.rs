//! Sends a batch of commands to a shard's writer over core NATS, which may lose it.
//!
//! The response is a stream sequence, at or before which the accepted commands are stored. A writer
//! that cannot give one does not respond, or sends an empty message if it cannot write.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::Duration;

use bus::async_nats::{Message, Request, Subject, Subscriber};
use futures_util::StreamExt;
use mutex::lock;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::commands::{pack_batch, unpack_batch};
use super::format::{Claim, pack, unpack};
use super::replica::{Batch, Replica, WRITE_TIMEOUT};
use crate::model::as_bytes;

/// The part of NATS's `max_payload` that is left for the other fields of a [`Part`].
const HEADER_BYTES: usize = 64;

/// One message of a batch. The last has a reply subject.
#[derive(Serialize, Deserialize)]
struct Part<'a> {
    node: u64,
    /// Distinguishes the batches of one node.
    round: u64,
    term: u64,
    /// Where `bytes` begins in the encoded batch.
    start: usize,
    #[serde(serialize_with = "as_bytes")]
    bytes: &'a [u8],
}

/// A batch from another node.
pub(super) struct Forwarded {
    pub(super) term: u64,
    pub(super) batch: Batch,
    pub(super) reply: Subject,
}

/// The batches that wait for the proposer, by sender. A sender has one in flight.
pub(super) type Inbox = Mutex<HashMap<u64, Forwarded>>;

/// A batch of which more parts are expected.
struct Partial {
    round: u64,
    bytes: Vec<u8>,
    began: Instant,
}

/// The subject on which `node` receives batches. Each shard has its own node id.
pub(super) fn subject(replica: &Replica, node: u64) -> String {
    replica.bus.subject(&["events", &format!("{node:016x}")])
}

/// Returns the writer's response, or `None` if there is none within `timeout`.
pub(super) async fn send(
    replica: &Replica,
    writer: Claim,
    round: u64,
    batch: &Batch,
    timeout: Duration,
) -> Option<u64> {
    let (client, subject) = (replica.bus.client(), subject(replica, writer.node));
    let size = client.max_payload().saturating_sub(HEADER_BYTES).max(1);
    let encoded = pack_batch(batch);
    for (index, bytes) in encoded.chunks(size).enumerate() {
        let (subject, start) = (subject.clone(), index * size);
        let part = pack(&Part {
            node: replica.node,
            round,
            term: writer.term,
            start,
            bytes,
        });
        if start + size >= encoded.len() {
            let request = Request::new().payload(part.into()).timeout(Some(timeout));
            return unpack(&client.send_request(subject, request).await.ok()?.payload);
        }
        client.publish(subject, part.into()).await.ok()?;
    }
    None
}

/// Moves complete batches to `inbox`. Drops whatever it cannot read.
pub(super) async fn receive(replica: &Replica, mut messages: Subscriber, inbox: &Inbox) {
    let mut partials = HashMap::new();
    while let Some(message) = messages.next().await {
        if let Some((node, forwarded)) = assemble(&mut partials, message) {
            lock(inbox).insert(node, forwarded);
            replica.has_work.notify_one();
        }
    }
}

fn assemble(partials: &mut HashMap<u64, Partial>, message: Message) -> Option<(u64, Forwarded)> {
    let part: Part<'_> = unpack(&message.payload)?;
    let mut partial = match partials.remove(&part.node) {
        _ if part.start == 0 => Partial {
            round: part.round,
            bytes: Vec::new(),
            began: Instant::now(),
        },
        partial => partial.filter(|it| it.round == part.round && it.bytes.len() == part.start)?,
    };
    partial.bytes.extend_from_slice(part.bytes);
    partials.retain(|_, it| it.began.elapsed() < WRITE_TIMEOUT);
    let Some(reply) = message.reply else {
        partials.insert(part.node, partial);
        return None;
    };
    let forwarded = Forwarded {
        term: part.term,
        batch: unpack_batch(&partial.bytes)?,
        reply,
    };
    Some((part.node, forwarded))
}
