//! Encodes a subscription's items as frames.

use std::time::Duration;

use source::{Batch, Item, Kind};
use wire::{Cursor, sync, with_scope};

/// Room for the type, the keys and the cursor of a frame.
const ENVELOPE_LEN: usize = 96;

/// Calls `send` with one frame for each run of items of one kind. `after` is the position that the
/// batch leads to.
pub fn batch(scope: &str, batch: &Batch, after: &Cursor, mut send: impl FnMut(&[u8])) {
    let items: Vec<&Item> = batch.iter().collect();
    let share_frame = |a: &&Item, b: &&Item| {
        matches!(
            (a.kind, b.kind),
            (Kind::Change(_), Kind::Change(_)) | (Kind::Event, Kind::Event)
        )
    };
    let mut remaining = items.len();
    for run in items.chunk_by(share_frame) {
        remaining -= run.len();
        let last = run[run.len() - 1];
        let cursor = if remaining == 0 { after } else { &last.cursor };
        let objects = run.iter().map(|item| &item.data[..]);
        let len: usize = objects.clone().map(|it| it.len() + 1).sum();
        let mut frame = Vec::with_capacity(scope.len() + len + ENVELOPE_LEN);
        match last.kind {
            Kind::Change(_) => sync::changes(scope, cursor, objects, &mut frame),
            Kind::Event => sync::events(scope, Some(cursor), objects, &mut frame),
            Kind::Frame(kind) => typed(kind, scope, &last.data, &mut frame),
        }
        send(&frame);
    }
}

/// Appends the JSON `object` as a frame of type `kind`.
pub fn typed(kind: &'static str, scope: &str, object: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(format!(r#"{{"t":"{kind}","#).as_bytes());
    with_scope(object.get(1..).unwrap_or_default(), scope, out);
}

/// Returns the bytes that `write` appends.
pub fn encode(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out);
    out
}

/// A duration as frames carry it.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
