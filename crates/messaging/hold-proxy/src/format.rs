//! The encoding of a held stream, whose bytes belong to the back end.

use std::sync::Arc;
use std::time::Duration;

use fanout::{Disconnect, Format, Gap, Opening};
use holds::{Dialect, Lost, Terms};
use source::{Batch, Scopes};
use wire::Cursor;

/// The label of holds in metrics.
pub(crate) const TRANSPORT: &str = "hold";

#[derive(Debug)]
pub(crate) struct HeldFormat(pub(crate) Arc<Terms>);

impl Format for HeldFormat {
    fn name(&self) -> &'static str {
        TRANSPORT
    }

    fn batch(&self, _: &Scopes, batch: &Batch, _: &Cursor, out: &mut Vec<u8>) {
        batch.iter().for_each(|it| out.extend_from_slice(&it.data));
    }

    fn beat(&self, _: &Scopes, cursor: &Cursor, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.beat(cursor).unwrap_or_default());
    }

    fn gap(&self, _: &Scopes, gap: &Gap<'_>, out: &mut Vec<u8>) {
        if let Lost::Said(event) = self.0.gap(gap.reason, gap.last_event_id, gap.cursor) {
            out.extend(event);
        }
    }

    fn opening(&self, _: &Scopes, opening: &Opening<'_>, out: &mut Vec<u8>) {
        let start = opening.start;
        if self.0.dialect == Dialect::Grip || start.gap.is_some() {
            return;
        }
        if start.is_resumed {
            return out.extend(self.0.position(&start.cursor).unwrap_or_default());
        }
        // A named event, because clients such as npm's `eventsource` ignore an id without data.
        let id = start.cursor.event_id();
        out.extend(format!(": \nevent: tidings-position\ndata:\nid: {id}\n\n").bytes());
    }

    fn closing(&self, _: &Cursor, disconnect: Disconnect, out: &mut Vec<u8>) {
        out.extend(self.0.farewell(disconnect.retry_after));
    }

    fn heartbeat(&self) -> Option<Duration> {
        self.0.heartbeat()
    }
}
