//! How a held stream is spoken to.
//!
//! Streams on the same channels and terms are told the same, byte for byte. On an M0 hold every
//! frame carries an id of ours, and so does the sign of life, so that a client that is told nothing
//! moves on all the same. On a GRIP hold the published bytes are the back end's and stay as they
//! are; nothing of ours is mixed into a stream that is no `text/event-stream`: where something was
//! missed, such a stream ends.

use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use wire::{Cursor, GapReason, sse};

use crate::filter::{LastIds, render};
use crate::frame::Frame;
use crate::instruction::Dialect;
use crate::item::{Event, Meta, StreamAction, Variant, has_all};
use crate::keep_alive::KeepAlive;

/// What streams that are told the same have in common besides their channels.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Terms {
    /// Whose the ids are.
    pub dialect: Dialect,
    /// The stream is a `text/event-stream`.
    pub is_sse: bool,
    /// What its back end wants said in a silence.
    pub keep_alive: Option<KeepAlive>,
    /// What is known of the session.
    pub session: Meta,
}

/// What a publication is to a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Told {
    /// The stream ends.
    End,
    /// Nothing.
    Nothing,
    /// These bytes.
    Said(Bytes),
}

/// What a miss is to a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lost {
    /// The stream ends: there is no way to say it.
    End,
    /// These bytes.
    Said(Vec<u8>),
}

/// The data of a gap.
#[derive(Serialize)]
pub(crate) struct Gap<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_event_id: Option<&'a str>,
    pub(crate) head: &'a str,
    pub(crate) reason: &'static str,
}

impl Terms {
    /// What `frame` is to the stream.
    pub fn tell(&self, frame: &Frame) -> Told {
        let Some(item) = frame.item() else {
            return Told::Nothing;
        };
        let mut told = Told::Nothing;
        for variant in &item.variants {
            match variant {
                Variant::End(wanted) if has_all(&self.session, wanted) => return Told::End,
                Variant::Stream(StreamAction::Close) => return Told::End,
                Variant::Stream(StreamAction::Send { content, filters }) => {
                    let filters = filters.as_deref().unwrap_or_default();
                    return Told::Said(match self.dialect {
                        Dialect::Grip => {
                            render(content, filters, &self.session, frame.id(), &Alone(frame))
                        }
                        Dialect::M0 => frame.event(event).unwrap_or_default(),
                    });
                }
                Variant::Event(said) => {
                    told = self.event(frame, said).map_or(Told::Nothing, Told::Said);
                }
                _ => {}
            }
        }
        told
    }

    /// `frame` as an event, or a line with its data alone.
    pub(crate) fn event(&self, frame: &Frame, said: &Event) -> Option<Bytes> {
        if self.is_sse {
            return frame.event(event);
        }
        Some([said.data.as_bytes(), b"\n"].concat().into())
    }

    /// How long a stream is silent at most, if its back end decides it.
    pub fn heartbeat(&self) -> Option<Duration> {
        self.keep_alive.as_ref().map(|keep_alive| keep_alive.after)
    }

    /// The sign of life of a stream that is at `position`; nothing if it may have none.
    pub fn beat(&self, position: &Cursor) -> Option<Bytes> {
        match &self.keep_alive {
            Some(keep_alive) => Some(keep_alive.content.clone()),
            None => self.position(position).map(Into::into),
        }
    }

    /// A comment, with the position where the ids are ours: most readers keep it without an event.
    pub fn position(&self, position: &Cursor) -> Option<Vec<u8>> {
        if !self.is_sse {
            return None;
        }
        let mut out = Vec::new();
        sse::comment("", &mut out);
        if self.dialect == Dialect::M0 {
            sse::id(position, &mut out);
        }
        out.push(b'\n');
        Some(out)
    }

    /// Says that something was missed. `presented` is the id that the client came with.
    pub fn gap(&self, reason: GapReason, presented: Option<&str>, position: &Cursor) -> Lost {
        if !self.is_sse {
            return Lost::End;
        }
        let gap = Gap {
            last_event_id: presented,
            head: &position.event_id(),
            reason: reason.as_str(),
        };
        let json = serde_json::to_string(&gap).expect("its keys are texts");
        let mut out = Vec::new();
        match self.dialect {
            // Its ids are the back end's: one of ours would be sent to it.
            Dialect::Grip => sse::message(Some("gap"), None, &json, &mut out),
            Dialect::M0 => sse::message(Some("m0-gap"), Some(position), &json, &mut out),
        }
        Lost::Said(out)
    }

    /// The last words of a stream whose client should come back after `come_back`.
    pub fn farewell(&self, come_back: Option<Duration>) -> Vec<u8> {
        let mut out = Vec::new();
        if let (true, Some(come_back)) = (self.is_sse, come_back) {
            sse::retry(come_back, &mut out);
            out.push(b'\n');
        }
        out
    }
}

/// What a stream knows of ids that keeps none: that of the publication itself.
struct Alone<'a>(&'a Frame);

impl LastIds for Alone<'_> {
    fn last_id(&self, channel: &str) -> Option<&str> {
        self.0.id().filter(|_| self.follows(channel))
    }

    fn follows(&self, channel: &str) -> bool {
        self.0.channel().as_str() == channel
    }
}

/// A publication as a server-sent event with our id.
fn event(frame: &Frame) -> Option<Bytes> {
    let mut out = Vec::new();
    for variant in &frame.item()?.variants {
        match variant {
            Variant::Event(event) => {
                let name = event.name.as_deref();
                sse::message(name, Some(frame.cursor()), &event.data, &mut out);
            }
            Variant::Stream(StreamAction::Send { content, filters }) => {
                let (filters, nobody) = (filters.as_deref().unwrap_or_default(), Meta::new());
                let content = render(content, filters, &nobody, None, &Alone(frame));
                with_id(&content, frame.cursor(), &mut out);
            }
            _ => continue,
        }
        return Some(out.into());
    }
    None
}

/// Appends events that somebody wrote with `id` in place of theirs.
///
/// It stands in the last event: a client that was cut off before that one is told all of them
/// again. What is left open is ended, so that the next event begins anew.
fn with_id(content: &[u8], id: &Cursor, out: &mut Vec<u8>) {
    let text = String::from_utf8_lossy(content);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let is_id = |line: &&str| *line == "id" || line.starts_with("id:");
    let mut events = text
        .split("\n\n")
        .filter(|event| !event.trim_matches('\n').is_empty());
    let mut next = events.next();
    while let Some(event) = next {
        next = events.next();
        if next.is_none() {
            sse::id(id, out);
        }
        for line in event
            .split('\n')
            .filter(|line| !line.is_empty() && !is_id(line))
        {
            out.extend_from_slice(line.as_bytes());
            out.push(b'\n');
        }
        out.push(b'\n');
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::channel::Channel;
    use crate::frame::Content;
    use crate::item::parse_items;

    fn terms(dialect: Dialect, is_sse: bool) -> Terms {
        Terms {
            dialect,
            is_sse,
            keep_alive: None,
            session: Meta::from([("user".into(), "7".into())]),
        }
    }

    fn told(terms: &Terms, item: &str) -> Option<String> {
        let json = format!(r#"{{"items":[{{"channel":"a",{item}}}]}}"#);
        let item = parse_items(json.as_bytes()).unwrap().remove(0);
        let (cursor, channel) = ("e:7".parse().unwrap(), Channel::new("a").unwrap());
        let content = Content::Item(Box::new(item));
        let frame = Frame::new(cursor, Duration::ZERO, channel, content, Arc::from([]));
        match terms.tell(&frame) {
            Told::End => None,
            Told::Nothing => Some(String::new()),
            Told::Said(bytes) => Some(String::from_utf8(bytes.to_vec()).unwrap()),
        }
    }

    #[test]
    fn published_bytes_stay_as_they_are_on_a_grip_hold_and_carry_one_id_on_an_m0_hold() {
        let raw = r#""http-stream":{"content":"id: 1\r\ndata: x\r\n\r\nid: 2\ndata: y\n\n"}"#;
        let grip = told(&terms(Dialect::Grip, true), raw).unwrap();
        assert_eq!(grip, "id: 1\r\ndata: x\r\n\r\nid: 2\ndata: y\n\n");
        let m0 = told(&terms(Dialect::M0, true), raw).unwrap();
        assert_eq!(m0, "data: x\n\nid: e-7\ndata: y\n\n");
        let open = r#""http-stream":{"content":"data: x"}"#;
        let m0 = told(&terms(Dialect::M0, true), open).unwrap();
        assert_eq!(m0, "id: e-7\ndata: x\n\n");
    }

    #[test]
    fn a_stream_that_is_no_event_stream_has_the_data_alone_and_ends_where_something_is_missing() {
        let plain = terms(Dialect::Grip, false);
        let event = r#""event":{"name":"tick","data":"42"}"#;
        assert_eq!(told(&plain, event).unwrap(), "42\n");
        let position = "e:7".parse().unwrap();
        assert_eq!(plain.beat(&position), None);
        assert_eq!(plain.gap(GapReason::Lapped, None, &position), Lost::End);
        let sse = told(&terms(Dialect::Grip, true), event).unwrap();
        assert_eq!(sse, "event: tick\nid: e-7\ndata: 42\n\n");
    }

    #[test]
    fn an_end_for_a_session_ends_no_other() {
        let m0 = terms(Dialect::M0, true);
        assert_eq!(told(&m0, r#""formats":{"end":{"user":"7"}}"#), None);
        assert_eq!(told(&m0, r#""formats":{"end":{}}"#), None);
        assert_eq!(told(&m0, r#""formats":{"end":{"user":"8"}}"#).unwrap(), "");
        assert_eq!(told(&m0, r#""http-stream":{"action":"close"}"#), None);
        assert_eq!(told(&m0, r#""ws-message":{"content":"x"}"#).unwrap(), "");
    }

    #[test]
    fn a_gap_says_what_was_presented_why_it_is_void_and_where_to_go_on() {
        let position = "e:12".parse().unwrap();
        let gap = terms(Dialect::M0, true).gap(GapReason::TooOld, Some("e-4"), &position);
        let said = "event: m0-gap\nid: e-12\n\
                    data: {\"last_event_id\":\"e-4\",\"head\":\"e-12\",\"reason\":\"too-old\"}\n\n";
        assert_eq!(gap, Lost::Said(said.into()));
    }
}
