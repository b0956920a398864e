//! Parses server-sent events that arrive in arbitrary pieces.
//!
//! It keeps `event` and `data`, and drops comments, `id` and `retry`. Lines are decoded only when
//! they are complete, so a piece may end inside a character or between CR and LF.

use std::io::{self, Write};

use crate::item::Event;

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Collects the events of the bytes that are written to it.
#[derive(Debug)]
pub struct EventParser {
    line: Vec<u8>,
    is_first_line: bool,
    /// True after a CR, to which the next LF belongs.
    skips_line_feed: bool,
    name: Option<Box<str>>,
    /// The data lines of the current event, each followed by LF.
    data: String,
    events: Vec<Event>,
    events_bytes: usize,
    has_end_marker: bool,
    bytes_max: usize,
}

/// What follows the last complete event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remainder {
    /// Nothing that a client would receive.
    Nothing,
    /// An event that lacks only its blank line.
    Event(Event),
    /// Part of a line.
    PartialLine,
}

impl EventParser {
    /// A write fails if more than `bytes_max` would wait to be taken.
    pub const fn new(bytes_max: usize) -> Self {
        Self {
            line: Vec::new(),
            is_first_line: true,
            skips_line_feed: false,
            name: None,
            data: String::new(),
            events: Vec::new(),
            events_bytes: 0,
            has_end_marker: false,
            bytes_max,
        }
    }

    /// About the size of the events that [`take`](Self::take) would return.
    pub const fn ready_bytes(&self) -> usize {
        self.events_bytes
    }

    /// The events that were completed since the last call.
    pub fn take(&mut self) -> Vec<Event> {
        self.events_bytes = 0;
        std::mem::take(&mut self.events)
    }

    /// True if the last complete line that is not blank declares the end: the comment `: end`, or
    /// `data: [DONE]`, with which OpenAI's protocol and the AI SDK's end.
    pub const fn has_end_marker(&self) -> bool {
        self.has_end_marker
    }

    /// Call it at the end of the input.
    pub fn finish(&mut self) -> Remainder {
        let line = self
            .line
            .strip_prefix(BYTE_ORDER_MARK)
            .unwrap_or(&self.line);
        if line.first().is_some_and(|first| *first != b':') {
            return Remainder::PartialLine;
        }
        self.end_event()
            .map_or(Remainder::Nothing, Remainder::Event)
    }

    fn end_line(&mut self) {
        let mut line = std::mem::take(&mut self.line);
        if std::mem::take(&mut self.is_first_line) && line.starts_with(BYTE_ORDER_MARK) {
            line.drain(..BYTE_ORDER_MARK.len());
        }
        let text = String::from_utf8_lossy(&line);
        let (field, value) = text.split_once(':').unwrap_or((&text, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        if !text.is_empty() {
            self.has_end_marker = matches!((field, value), ("", "end") | ("data", "[DONE]"));
        }
        match field {
            "data" => self.data.extend([value, "\n"]),
            "event" => self.name = Some(value.replace('\0', "\u{FFFD}").into()),
            _ if text.is_empty() => {
                if let Some(event) = self.end_event() {
                    let name_len = event.name.as_deref().map_or(0, str::len);
                    self.events_bytes += size_of::<Event>() + name_len + event.data.len();
                    self.events.push(event);
                }
            }
            _ => {}
        }
        line.clear();
        self.line = line;
    }

    /// A block without data is no event.
    fn end_event(&mut self) -> Option<Event> {
        let name = self.name.take().filter(|name| !name.is_empty());
        let data = self.data.strip_suffix('\n')?.into();
        self.data.clear();
        Some(Event { name, data })
    }
}

impl Write for EventParser {
    /// Consumes at most one line.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.is_empty() {
            return Ok(0);
        }
        if std::mem::take(&mut self.skips_line_feed) && bytes[0] == b'\n' {
            return Ok(1);
        }
        let line_end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
        let text = &bytes[..line_end.unwrap_or(bytes.len())];
        if self.events_bytes + self.data.len() + self.line.len() + text.len() > self.bytes_max {
            let limit = self.bytes_max;
            let cause = format!("its events exceed {limit} bytes (`holds.finite_stream_bytes`)");
            return Err(io::Error::other(cause));
        }
        self.line.extend_from_slice(text);
        let Some(line_end) = line_end else {
            return Ok(bytes.len());
        };
        self.skips_line_feed = bytes[line_end] == b'\r';
        self.end_line();
        Ok(line_end + 1)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
