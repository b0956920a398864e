//! What a request asks of a finite stream: where to start, and whether to receive IDs.
//!
//! An `EventSource` needs IDs, because it reconnects by itself. Other clients get the producer's
//! bytes, since some fail on an `id` or a comment, and some repeat their POST once they have an ID.

use holds::finite::{Framing, Key, Reconnect, Start};
use holds::{Dialect, Meta};
use hyper::header::{HOST, HeaderMap};
use source::Since;
use tidings_http::router::wants_sse;
use wire::{Cursor, Epoch};

use crate::stream::{LAST_EVENT_ID, presented};
use crate::upstream::Asked;

pub(super) struct Resume<'a> {
    /// The last ID, if it is one of ours.
    pub(super) cursor: Option<Cursor>,
    backend_id: Option<&'a str>,
    pub(super) framing: Framing,
}

impl<'a> Resume<'a> {
    /// A cursor in `channels_epoch` was the position of a name that was not a finite stream yet.
    pub(super) fn of(request: &'a Asked, channels_epoch: &Epoch) -> Self {
        // As with GRIP, the backend may have IDs of its own.
        let cursor = match presented(request, Dialect::Grip) {
            Since::After(cursor) => Some(cursor),
            _ => None,
        };
        let header = request.headers.get(LAST_EVENT_ID);
        let header = header.and_then(|id| str::from_utf8(id.as_bytes()).ok());
        let wants_ids =
            cursor.is_some() || header == Some("") || wants_sse(&request.method, &request.headers);
        Self {
            backend_id: header.filter(|id| !id.is_empty() && cursor.is_none()),
            cursor: cursor.filter(|cursor| cursor.epoch != *channels_epoch),
            framing: match wants_ids {
                true => Framing::WithIds,
                false => Framing::Unchanged,
            },
        }
    }

    /// `None` unless the request has an ID.
    pub(super) fn start(&self) -> Option<Start<'_>> {
        let ours = self.cursor.as_ref().map(Start::After);
        ours.or_else(|| self.backend_id.map(Start::AfterBackendId))
    }
}

/// The request's `Last-Event-ID`, if it has the form that only a first reader receives.
pub(super) fn secret_id(request: &Asked) -> Option<Cursor> {
    request.headers.get(LAST_EVENT_ID)?;
    let since = presented(request, Dialect::Grip);
    let cursor = since.cursor()?;
    cursor.epoch.as_str().contains('.').then(|| cursor.clone())
}

/// Equal for a request and its repetition.
pub(super) fn request_key(request: &Asked) -> Key {
    let host = request
        .headers
        .get(HOST)
        .and_then(|host| host.to_str().ok());
    let authority = request.uri.authority().map(|authority| authority.as_str());
    let target = request.uri.path_and_query().map(|target| target.as_str());
    let parts = [Some(request.method.as_str()), authority.or(host), target];
    Key::of(parts.map(Option::unwrap_or_default).join(" "))
}

/// What the repetition of `request` needs of its first `response`. Cookies are not stored.
pub(super) fn reconnect(request: &Asked, response: &HeaderMap, labels: &Meta) -> Reconnect {
    let headers = response.iter().filter_map(|(name, value)| {
        let is_cors = name.as_str().starts_with("access-control-");
        let value = value.to_str().ok().filter(|_| is_cors)?;
        Some((name.to_string(), value.to_owned()))
    });
    Reconnect {
        request: Some(request_key(request)),
        headers: headers.collect(),
        labels: labels.clone(),
    }
}
