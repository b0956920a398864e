//! Splits server-sent events that arrive in arbitrary pieces into blocks, and keeps their bytes.
//!
//! A block is one event with its blank line, or one comment or blank line between events. Only a
//! byte order mark is dropped, because a reader may receive something before it.

use std::io::{self, Write};

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Collects the blocks of the bytes that are written to it.
#[derive(Debug)]
pub struct EventParser {
    /// The complete lines of the current event.
    event: String,
    line: Vec<u8>,
    is_first_line: bool,
    /// True after a CR, to which the next LF belongs.
    follows_carriage_return: bool,
    blocks: Vec<String>,
    blocks_bytes: usize,
    final_event: Option<String>,
    has_end_marker: bool,
    bytes_max: usize,
}

/// What follows the last complete block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remainder {
    /// Nothing that a client would receive.
    Nothing,
    /// An event that lacked only its blank line, which was added.
    Event(String),
    /// Part of a line.
    PartialLine,
}

impl EventParser {
    /// A write fails if more than `bytes_max` would wait to be taken. `final_event` is the name or
    /// the data of the event that ends a complete stream.
    pub const fn new(bytes_max: usize, final_event: Option<String>) -> Self {
        Self {
            event: String::new(),
            line: Vec::new(),
            is_first_line: true,
            follows_carriage_return: false,
            blocks: Vec::new(),
            blocks_bytes: 0,
            final_event,
            has_end_marker: false,
            bytes_max,
        }
    }

    /// About the size of the blocks that [`take`](Self::take) would return.
    pub const fn ready_bytes(&self) -> usize {
        self.blocks_bytes
    }

    /// The blocks that were completed since the last call.
    pub fn take(&mut self) -> Vec<String> {
        self.blocks_bytes = 0;
        std::mem::take(&mut self.blocks)
    }

    /// The event that must end the stream.
    pub fn final_event(&self) -> Option<&str> {
        self.final_event.as_deref()
    }

    /// True if the last event is the final one. If none is named, the comment `: end` counts, and
    /// so does `data: [DONE]`, with which OpenAI's protocol and the AI SDK's end.
    pub const fn has_end_marker(&self) -> bool {
        self.has_end_marker
    }

    /// Call it at the end of the input.
    pub fn finish(&mut self) -> Remainder {
        if self
            .current_line()
            .first()
            .is_some_and(|first| *first != b':')
        {
            return Remainder::PartialLine;
        }
        match std::mem::take(&mut self.event).trim_end_matches(['\r', '\n']) {
            "" => Remainder::Nothing,
            lines => Remainder::Event(format!("{lines}\n\n")),
        }
    }

    fn current_line(&self) -> &[u8] {
        let rest = self.line.strip_prefix(BYTE_ORDER_MARK);
        rest.filter(|_| self.is_first_line).unwrap_or(&self.line)
    }

    fn end_line(&mut self, is_rest_of_line_end: bool) {
        let line = String::from_utf8_lossy(self.current_line()).into_owned();
        let text = line.trim_end_matches(['\r', '\n']);
        let (field, value) = split_field(text);
        let is_marker = match (&self.final_event, field) {
            (Some(name), "data" | "event") => value == name,
            (Some(_), _) => false,
            (None, _) => matches!((field, value), ("", "end") | ("data", "[DONE]")),
        };
        let is_first = self.event.is_empty();
        let starts_event = is_first && !field.is_empty();
        let ends_block = match is_first {
            true => !starts_event,
            false => text.is_empty() && !is_rest_of_line_end,
        };
        self.has_end_marker = is_marker || self.has_end_marker && !starts_event;
        self.event += &line;
        if ends_block {
            self.blocks_bytes += size_of::<String>() + self.event.len();
            self.blocks.push(std::mem::take(&mut self.event));
        }
        self.line.clear();
        self.is_first_line = false;
    }
}

impl Write for EventParser {
    /// Consumes at most one line.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let line_end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
        let len = match line_end {
            Some(index) if bytes[index..].starts_with(b"\r\n") => index + 2,
            Some(index) => index + 1,
            None => bytes.len(),
        };
        if self.blocks_bytes + self.event.len() + self.line.len() + len > self.bytes_max {
            let limit = self.bytes_max;
            let cause = format!("its events exceed {limit} bytes (`holds.finite_stream_bytes`)");
            return Err(io::Error::other(cause));
        }
        let piece = &bytes[..len];
        self.line.extend_from_slice(piece);
        if line_end.is_some() {
            self.end_line(self.follows_carriage_return && piece == b"\n");
        }
        if let Some(last) = piece.last() {
            self.follows_carriage_return = *last == b'\r';
        }
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The name and the value of a line. A comment has no name.
pub(super) fn split_field(line: &str) -> (&str, &str) {
    let (field, value) = line.split_once(':').unwrap_or((line, ""));
    (field, value.strip_prefix(' ').unwrap_or(value))
}
