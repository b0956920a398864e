//! Encodes the `ack` and `error` frames that respond to a client's requests.

use gate::Key;
use source::{Fault, Sources};
use wire::Cursor;
use wire::sync::{Ack, ClientFrame, ErrorFrame};

use crate::frames::{encode, millis};
use crate::transport::Transport;

/// What an error frame refers to.
#[derive(Clone, Copy)]
pub(crate) enum Subject<'a> {
    Connection,
    Request(&'a str),
    Subscribe(&'a str, &'a str),
    Ended(&'a str),
}

impl<'a> Subject<'a> {
    pub(crate) fn of(frame: &'a ClientFrame<'_>) -> Self {
        match frame {
            ClientFrame::Subscribe { id, scope, .. } => Self::Subscribe(id, scope),
            ClientFrame::Publish { id, .. } | ClientFrame::Unsubscribe { id, .. } => {
                Self::Request(id)
            }
            _ => Self::Connection,
        }
    }
}

pub(crate) fn send_subscribed(
    id: &str,
    scope: &str,
    watch: Key,
    cursor: &Cursor,
    resumed: bool,
    io: &mut dyn Transport,
) {
    let url = io.catch_up_url(watch);
    let ack = Ack {
        id,
        scope: Some(scope),
        cursor: Some(cursor),
        resumed: Some(resumed),
        catch_up: (Sources::kind(scope) == "channel").then_some(url.as_deref()),
        ..Ack::default()
    };
    io.send(&encode(|out| ack.encode_into(out)));
}

pub(crate) fn send_error(fault: &Fault, subject: Subject<'_>, io: &mut dyn Transport) {
    let (id, scope, ended) = match subject {
        Subject::Connection => (None, None, None),
        Subject::Request(id) => (Some(id), None, None),
        Subject::Subscribe(id, scope) => (Some(id), Some(scope), None),
        Subject::Ended(scope) => (None, Some(scope), Some(true)),
    };
    let error = ErrorFrame {
        id,
        scope,
        code: fault.code.as_str(),
        message: fault.code.message(),
        fix: &fault.fix(),
        detail: fault.detail.as_deref(),
        retry: fault.is_temporary(),
        retry_after_ms: fault.retry_after.map(millis),
        ended,
    };
    io.count_error(fault.code);
    let mut frame = encode(|out| error.encode_into(out));
    for (name, value) in &fault.members {
        frame.pop();
        frame.extend_from_slice(format!(",\"{name}\":{value}}}").as_bytes());
    }
    io.send(&frame);
}
