//! How a back end is told what happened on a socket.

use std::time::Duration;

use bytes::Bytes;
use http::header::SEC_WEBSOCKET_EXTENSIONS;
use http::header::{ACCEPT, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};

use super::event::Event;
use super::{Question, Trouble};
use crate::channel::Channel;
use crate::limits::META_BYTES_MAX;

/// The kind of the bodies of WebSocket-over-HTTP.
pub(super) const EVENTS: HeaderValue = HeaderValue::from_static("application/websocket-events");

/// What is offered: the back end may say things about the socket, and how it tells them from
/// messages.
const GRIP: HeaderValue = HeaderValue::from_static("grip; message-prefix=\"\"");

/// How messages begin that are for the client, if the back end doesn't say.
const MESSAGE_PREFIX: &str = "m:";

/// A back end that wants to be asked in a silence waits for at least this long.
const INTERVAL_MIN: Duration = Duration::from_secs(20);

/// How a back end is told what happened on a socket.
#[derive(Debug)]
pub(super) enum Speech {
    /// Events, any number at once; it answers in events.
    Grip(Box<Grip>),
    /// A message at a time.
    M0(M0),
}

#[derive(Debug)]
pub(super) struct Grip {
    id: HeaderValue,
    /// What the back end has us remember.
    meta: HeaderMap,
    /// How its messages for the client begin; None if it says nothing about the socket.
    pub(super) prefix: Option<Box<str>>,
    /// It wants to be asked after a silence of this.
    interval: Option<Duration>,
    /// When it was asked last.
    asked: Duration,
}

#[derive(Debug)]
pub(super) struct M0 {
    channels: Vec<HeaderValue>,
    slot: HeaderValue,
}

impl M0 {
    pub(super) fn new(channels: &[Channel], slot: HeaderValue) -> Self {
        let value = |channel: &Channel| HeaderValue::try_from(channel.as_str());
        Self {
            channels: channels.iter().map(value).filter_map(Result::ok).collect(),
            slot,
        }
    }

    pub(super) fn question(&self, event: &Event) -> Question {
        let (opcode, kind, body) = match event {
            Event::Text(text) => ("1", "text/plain; charset=utf-8", text.clone()),
            Event::Binary(bytes) => ("2", "application/octet-stream", bytes.clone()),
            _ => ("1", "text/plain; charset=utf-8", Bytes::new()),
        };
        let mut headers = HeaderMap::new();
        for channel in &self.channels {
            headers.append("m0-channel", channel.clone());
        }
        headers.insert("m0-slot", self.slot.clone());
        headers.insert("m0-opcode", HeaderValue::from_static(opcode));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
        Question { headers, body }
    }
}

impl Grip {
    pub(super) fn new(id: HeaderValue) -> Self {
        Self {
            id,
            meta: HeaderMap::new(),
            prefix: None,
            interval: None,
            asked: Duration::ZERO,
        }
    }

    pub(super) fn question<'a>(
        &mut self,
        events: impl Iterator<Item = &'a Event>,
        now: Duration,
    ) -> Question {
        self.asked = now;
        let mut body = Vec::new();
        for event in events {
            event.write(&mut body);
        }
        let mut headers = self.meta.clone();
        headers.insert("connection-id", self.id.clone());
        headers.insert(ACCEPT, EVENTS);
        headers.insert(CONTENT_TYPE, EVENTS);
        headers.insert(SEC_WEBSOCKET_EXTENSIONS, GRIP);
        let body = body.into();
        Question { headers, body }
    }

    /// When the back end wants to be asked though nothing happened.
    pub(super) fn asks_at(&self) -> Option<Duration> {
        self.interval.map(|interval| self.asked + interval)
    }

    /// Takes note of what the head of an answer says about the socket.
    pub(super) fn heed(&mut self, headers: &HeaderMap) -> Result<(), Trouble> {
        const SET_META: &str = "set-meta-";
        for (name, value) in headers {
            let Some(name) = name.as_str().strip_prefix(SET_META) else {
                continue;
            };
            let name = HeaderName::try_from(format!("meta-{name}"));
            let name = name.map_err(|_| Trouble::Meta)?;
            if value.is_empty() {
                self.meta.remove(name);
            } else {
                self.meta.insert(name, value.clone());
            }
        }
        let bytes = self.meta.iter();
        let bytes = bytes.map(|(name, value)| name.as_str().len() + value.len());
        if bytes.sum::<usize>() > META_BYTES_MAX {
            return Err(Trouble::Meta);
        }
        let interval = headers
            .get("keep-alive-interval")
            .and_then(|it| it.to_str().ok());
        if let Some(seconds) = interval.and_then(|text| text.trim().parse::<u32>().ok()) {
            let interval = Duration::from_secs(seconds.into()).max(INTERVAL_MIN);
            self.interval = (seconds > 0).then_some(interval);
        }
        Ok(())
    }

    /// Takes note of what the first answer agrees to.
    pub(super) fn agree(&mut self, headers: &HeaderMap) {
        let fields = headers.get_all(SEC_WEBSOCKET_EXTENSIONS).iter();
        let texts = fields.filter_map(|field| field.to_str().ok());
        let mut extensions = texts.flat_map(|text| text.split(','));
        let parameters = extensions.find_map(|extension| {
            let (name, parameters) = extension.split_once(';').unwrap_or((extension, ""));
            (name.trim() == "grip").then_some(parameters)
        });
        self.prefix = parameters.map(|parameters| {
            let prefix = parameters.split(';').find_map(|parameter| {
                let (name, value) = parameter.split_once('=')?;
                (name.trim() == "message-prefix").then(|| value.trim().trim_matches('"'))
            });
            prefix.unwrap_or(MESSAGE_PREFIX).into()
        });
    }
}
