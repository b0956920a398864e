//! How items, heartbeats and gaps are encoded on each transport.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use source::{Batch, Code, Fault, Kind, Scopes, Snapshot, Sources, Start};
use sync::frames::{self, encode, millis};
use wire::deflate::Compressor;
use wire::{Cursor, GapReason, NoticeRecord, sse, websocket, with_scope};

use crate::lifetime::Disconnect;

/// An encoding of a watch. Methods append to `out`.
///
/// A cohort uses the format of its first member, so any setting besides the name and compression
/// must be part of the subscription's share key.
pub trait Format: Debug + Send + Sync {
    /// The transport's label in metrics.
    fn name(&self) -> &'static str;

    /// True if it compresses large frames.
    fn is_compressed(&self) -> bool {
        false
    }

    /// Encodes a batch that leads to the position `after`.
    fn batch(&self, scopes: &Scopes, batch: &Batch, after: &Cursor, out: &mut Vec<u8>);

    /// Encodes a heartbeat, if the format has one.
    fn beat(&self, scopes: &Scopes, cursor: &Cursor, out: &mut Vec<u8>);

    /// Encodes a gap. If the format cannot express one, it appends nothing and the stream ends.
    fn gap(&self, scopes: &Scopes, gap: &Gap<'_>, out: &mut Vec<u8>);

    /// True if the connection closes after a gap, because the client cannot recover from one.
    fn closes_after_gap(&self) -> bool {
        false
    }

    /// Encodes the first bytes of a stream, which precede an initial gap or snapshot.
    fn opening(&self, _scopes: &Scopes, _opening: &Opening<'_>, _out: &mut Vec<u8>) {}

    /// Encodes the initial state of a scope.
    fn snapshot(&self, _scope: &str, _snapshot: &Snapshot, _out: &mut Vec<u8>) {}

    /// Encodes why a scope has ended, before the stream closes.
    fn ended(&self, _scope: &str, _code: Code, _out: &mut Vec<u8>) {}

    /// Encodes that the application has a new build.
    fn update_available(&self, _build: &str, _out: &mut Vec<u8>) {}

    /// Encodes the last bytes of a stream.
    fn closing(&self, _cursor: &Cursor, _disconnect: Disconnect, _out: &mut Vec<u8>) {}

    /// The heartbeat interval, if it differs from the server's.
    fn heartbeat(&self) -> Option<Duration> {
        None
    }
}

/// How a stream begins.
#[derive(Clone, Copy, Debug)]
pub struct Opening<'a> {
    /// Its position, and whether a gap follows.
    pub start: &'a Start,
    /// How long the client should wait before it reconnects.
    pub retry: Duration,
    /// The catch-up URL of each scope.
    pub catch_up: &'a [Option<String>],
}

/// A gap to report.
#[derive(Clone, Copy, Debug)]
pub struct Gap<'a> {
    /// Why items were lost.
    pub reason: GapReason,
    /// Delivery continues after this cursor.
    pub cursor: &'a Cursor,
    /// How long the client should wait before it fetches the current state.
    pub delay_ms: Option<u64>,
    /// Where it can fetch that, for each scope.
    pub catch_up: &'a [Option<String>],
    /// The `Last-Event-ID` that could not be resumed from.
    pub last_event_id: Option<&'a str>,
}

impl<'a> Gap<'a> {
    pub(crate) fn new(reason: GapReason, cursor: &'a Cursor, delay: Duration) -> Self {
        Self {
            reason,
            cursor,
            delay_ms: Some(millis(delay)).filter(|ms| *ms > 0),
            catch_up: &[],
            last_event_id: None,
        }
    }

    /// The catch-up URL, if the subscription has one scope.
    fn sole_catch_up(&self) -> Option<&'a str> {
        match self.catch_up {
            [url] => url.as_deref(),
            _ => None,
        }
    }
}

/// The formats of `/v1/watch`: one JSON record per item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Records {
    /// Newline-delimited JSON.
    Ndjson,
    /// Server-sent events.
    Sse,
}

impl Records {
    fn record(self, name: &'static str, id: Option<&Cursor>, json: &[u8], out: &mut Vec<u8>) {
        match self {
            Self::Ndjson => {
                out.extend_from_slice(json);
                out.push(b'\n');
            }
            Self::Sse => sse::event(name, id, str::from_utf8(json).expect("JSON is UTF-8"), out),
        }
    }

    fn notice(self, name: &'static str, id: &Cursor, notice: &NoticeRecord<'_>, out: &mut Vec<u8>) {
        let json = encode(|json| notice.encode_into(json));
        self.record(name, Some(id), &json, out);
    }
}

impl Format for Records {
    fn name(&self) -> &'static str {
        match self {
            Self::Ndjson => "ndjson",
            Self::Sse => "sse",
        }
    }

    fn batch(&self, scopes: &Scopes, batch: &Batch, _: &Cursor, out: &mut Vec<u8>) {
        let mut json = Vec::new();
        for item in batch.iter() {
            json.clear();
            with_scope(&item.data, &scopes[item.scope], &mut json);
            let name = match item.kind {
                Kind::Change(name) | Kind::Frame(name) => name,
                Kind::Event => "event",
            };
            self.record(name, Some(&item.cursor), &json, out);
        }
    }

    fn beat(&self, _: &Scopes, cursor: &Cursor, out: &mut Vec<u8>) {
        self.notice("beat", cursor, &NoticeRecord::Beat { cursor }, out);
    }

    fn gap(&self, scopes: &Scopes, gap: &Gap<'_>, out: &mut Vec<u8>) {
        let notice = NoticeRecord::Gap {
            cursor: Some(gap.cursor),
            reason: Some(gap.reason),
            delay_ms: gap.delay_ms,
            catch_up: gap.sole_catch_up(),
            // A gap without a scope applies to all of them.
            scope: (scopes.len() == 1).then_some(&*scopes[0]),
        };
        let urls = urls_by_scope(scopes, gap.catch_up);
        let mut json = encode(|json| notice.encode_into(json));
        // One record for all scopes: a stream that is cut between two would resume after both.
        if scopes.len() > 1 && !urls.is_empty() {
            add_member(&mut json, "catch_ups", &json!(urls));
        }
        self.record("gap", Some(gap.cursor), &json, out);
    }

    fn ended(&self, scope: &str, code: Code, out: &mut Vec<u8>) {
        let (message, fix) = (code.message(), code.fix());
        let json = json!({
            "op": "ended", "scope": scope, "code": code.as_str(), "message": message, "fix": fix,
        });
        self.record("ended", None, json.to_string().as_bytes(), out);
    }

    fn update_available(&self, build: &str, out: &mut Vec<u8>) {
        let json = json!({ "op": "update-available", "t": "update-available", "build": build });
        self.record("update-available", None, json.to_string().as_bytes(), out);
    }

    fn opening(&self, scopes: &Scopes, opening: &Opening<'_>, out: &mut Vec<u8>) {
        if *self == Self::Sse {
            sse::retry(opening.retry, out);
            sse::comment("", out);
        }
        let start = opening.start;
        let has_patch = *self == Self::Sse && start.snapshots.iter().any(is_epoch_change);
        if start.gap.is_some() || has_patch {
            return;
        }
        let cursor = &start.cursor;
        let mut json = encode(|json| NoticeRecord::Beat { cursor }.encode_into(json));
        if scopes.iter().any(|scope| Sources::kind(scope) == "channel") {
            let (name, value) = match opening.catch_up {
                [url] => ("catch_up", json!(url)),
                urls => ("catch_ups", json!(urls_by_scope(scopes, urls))),
            };
            add_member(&mut json, name, &value);
        }
        self.record("beat", Some(cursor), &json, out);
    }

    fn snapshot(&self, scope: &str, snapshot: &Snapshot, out: &mut Vec<u8>) {
        if *self == Self::Ndjson && is_epoch_change(snapshot) {
            return;
        }
        let json = encode(|json| with_scope(&snapshot.data, scope, json));
        self.record(snapshot.kind, None, &json, out);
    }

    fn closing(&self, cursor: &Cursor, disconnect: Disconnect, out: &mut Vec<u8>) {
        if let (Self::Sse, Some(retry)) = (self, disconnect.retry_after) {
            sse::retry(retry, out);
        }
        let notice = NoticeRecord::Closing {
            cursor,
            reason: disconnect.reason,
            retry_after_ms: disconnect.retry_after.map(millis),
        };
        let mut json = encode(|json| notice.encode_into(json));
        if let Some(code) = disconnect.error {
            let error = &Fault::new(code).body()["error"];
            // Clients take a record with a member `error` for a refusal.
            add_member(&mut json, "cause", error);
        }
        self.record("closing", Some(cursor), &json, out);
    }
}

/// True for the empty patch that moves a resumed query to this server's epoch. A stream begins with
/// it or with a heartbeat, whichever the clients of its format follow there without a gap.
fn is_epoch_change(snapshot: &Snapshot) -> bool {
    snapshot.kind == "patch"
}

/// Omits the scopes that have no URL.
fn urls_by_scope<'a>(scopes: &'a Scopes, urls: &'a [Option<String>]) -> BTreeMap<&'a str, &'a str> {
    let pairs = scopes.iter().zip(urls);
    pairs
        .filter_map(|(scope, url)| Some((&**scope, url.as_deref()?)))
        .collect()
}

/// Adds a member to an encoded JSON object that already has one.
fn add_member(object: &mut Vec<u8>, name: &str, value: &Value) {
    object.pop();
    object.extend_from_slice(format!(r#","{name}":{value}}}"#).as_bytes());
}

/// Sync frames in WebSocket text messages. The session opens and closes the connection.
#[derive(Clone, Debug)]
pub(crate) struct SyncFrames {
    /// The label in metrics.
    pub(crate) transport: &'static str,
    /// Set if the client accepts compressed messages.
    pub(crate) compressor: Option<Arc<Compressor>>,
}

impl SyncFrames {
    fn message(&self, json: &[u8], out: &mut Vec<u8>) {
        match &self.compressor {
            Some(compressor) => websocket::compressed_text(json, compressor, out),
            None => websocket::text(json, out),
        }
    }
}

impl Format for SyncFrames {
    fn name(&self) -> &'static str {
        self.transport
    }

    fn is_compressed(&self) -> bool {
        self.compressor.is_some()
    }

    fn batch(&self, scopes: &Scopes, batch: &Batch, after: &Cursor, out: &mut Vec<u8>) {
        frames::batch(&scopes[0], batch, after, |json| self.message(json, out));
    }

    fn beat(&self, scopes: &Scopes, cursor: &Cursor, out: &mut Vec<u8>) {
        let json = encode(|json| wire::sync::beat([(&*scopes[0], cursor)], json));
        websocket::text(&json, out);
    }

    fn gap(&self, scopes: &Scopes, gap: &Gap<'_>, out: &mut Vec<u8>) {
        let frame = wire::sync::Gap {
            scope: &scopes[0],
            reason: gap.reason,
            cursor: Some(gap.cursor),
            delay_ms: gap.delay_ms,
            catch_up: gap.sole_catch_up(),
        };
        websocket::text(&encode(|json| frame.encode_into(json)), out);
    }

    fn snapshot(&self, scope: &str, snapshot: &Snapshot, out: &mut Vec<u8>) {
        let json = encode(|json| frames::typed(snapshot.kind, scope, &snapshot.data, json));
        self.message(&json, out);
    }
}

#[cfg(test)]
mod tests {
    use source::Item;

    use super::*;

    const CHANGES: [Kind; 2] = [Kind::Change("publish"), Kind::Change("append")];

    const SYNC: SyncFrames = SyncFrames {
        transport: "websocket",
        compressor: None,
    };

    fn encoded(format: &dyn Format, kinds: &[Kind]) -> String {
        let mut batch = Batch::default();
        for (seq, &kind) in (1..).zip(kinds) {
            batch.push(Item {
                kind,
                cursor: format!("e:{seq}").parse().unwrap(),
                data: format!("{{\"n\":{seq}}}").into(),
                scope: 0,
            });
        }
        let after = "e:9".parse().unwrap();
        let bytes = encode(|out| format.batch(&["doc:/".into()], &batch, &after, out));
        String::from_utf8_lossy(&bytes).into_owned()
    }

    #[test]
    fn streams_have_one_record_per_change() {
        assert_eq!(
            encoded(&Records::Sse, &CHANGES),
            "event: publish\nid: e-1\ndata: {\"n\":1,\"scope\":\"doc:/\"}\n\n\
             event: append\nid: e-2\ndata: {\"n\":2,\"scope\":\"doc:/\"}\n\n"
        );
        assert_eq!(
            encoded(&Records::Ndjson, &CHANGES),
            "{\"n\":1,\"scope\":\"doc:/\"}\n{\"n\":2,\"scope\":\"doc:/\"}\n"
        );
    }

    #[test]
    fn websockets_have_one_frame_per_run_of_one_kind() {
        assert_eq!(
            encoded(&SYNC, &CHANGES).trim_start_matches(|c| c != '{'),
            r#"{"t":"changes","scope":"doc:/","cursor":"e:9","changes":[{"n":1},{"n":2}]}"#
        );
        let (event, presence) = (Kind::Event, Kind::Frame("presence"));
        let frames = encoded(&SYNC, &[event, presence, event, event]);
        let expected = [
            r#"{"t":"events","scope":"doc:/","cursor":"e:1","events":[{"n":1}]}"#,
            r#"{"t":"presence","n":2,"scope":"doc:/"}"#,
            r#"{"t":"events","scope":"doc:/","cursor":"e:9","events":[{"n":3},{"n":4}]}"#,
        ];
        assert!(expected.map(|it| frames.find(it).expect(it)).is_sorted());
    }
}
