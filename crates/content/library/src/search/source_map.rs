//! Finds the parser's positions in the stored body.
//!
//! The parser reads the text without its front matter and comments, and with MkDocs' syntax
//! translated. A diff of the lines relates the two. A line that differs maps to the start of the
//! change, so a result can be too early, but not too late.
//!
//! ```text
//! body            parsed
//! 1  Tea %%a      1  Tea          changed: line 1
//! 2  b%%
//! 3  Pot          2  Pot          equal: line 3
//! ```

use std::ops::Range;
use std::time::{Duration, Instant};

use comrak::nodes::LineColumn;
use similar::{Algorithm, DiffTag};

/// After this time, the diff reports larger changes.
const DIFF_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) struct SourceMap<'a> {
    body: &'a str,
    /// The bytes of the body's line for each parsed line.
    lines: Vec<Range<usize>>,
}

impl<'a> SourceMap<'a> {
    /// Relates `parsed` to the part of `body` that begins at `start`.
    pub(super) fn new(body: &'a str, start: usize, parsed: &str) -> Self {
        let stored = lines(body, start);
        if body[start..] == *parsed {
            return Self {
                body,
                lines: stored,
            };
        }
        let old = contents(body, &stored);
        let new = contents(parsed, &lines(parsed, 0));
        let deadline = Some(Instant::now() + DIFF_TIMEOUT);
        let mut lines = Vec::new();
        for change in similar::capture_diff_slices_deadline(Algorithm::Myers, &old, &new, deadline)
        {
            let (tag, old, new) = change.as_tag_tuple();
            if tag == DiffTag::Equal {
                lines.extend_from_slice(&stored[old]);
            } else {
                let first = &stored[old.start.min(stored.len() - 1)];
                lines.extend(new.map(|_| first.clone()));
            }
        }
        Self { body, lines }
    }

    /// Returns the offset of the line that contains `position`, and that of the position itself.
    pub(super) fn offsets(&self, position: LineColumn) -> (usize, usize) {
        let line = self.lines.get(position.line.saturating_sub(1));
        let line = line.cloned().unwrap_or_default();
        let offset = line.end.min(line.start + position.column.saturating_sub(1));
        (line.start, self.body.floor_char_boundary(offset))
    }

    /// Returns the offset of `text` if it follows closely on `from`, and else `from`. An entity or
    /// a quote marker makes the body longer than the text that was parsed from it.
    pub(super) fn find(&self, text: &str, from: usize) -> usize {
        const DISTANCE_MAX: usize = 1 << 10;
        const PROBE_BYTES: usize = 16;
        let from = self.body.floor_char_boundary(from);
        let near = &self.body[from..self.body.floor_char_boundary(from + DISTANCE_MAX)];
        let probe = text[..text.floor_char_boundary(PROBE_BYTES)].trim_end();
        from + near.find(probe).unwrap_or(0)
    }
}

/// Returns the bytes of each line from `start`, with its LF, CRLF or CR. There is at least one.
fn lines(text: &str, mut start: usize) -> Vec<Range<usize>> {
    let mut lines = Vec::new();
    let first = start;
    for (index, _) in text[first..].match_indices(['\n', '\r']) {
        let end = first + index + 1;
        if !text[end - 1..].starts_with("\r\n") {
            lines.push(start..end);
            start = end;
        }
    }
    lines.push(start..text.len());
    lines
}

/// The lines without the indentation and quote markers that the translation of MkDocs changes.
fn contents<'a>(text: &'a str, lines: &[Range<usize>]) -> Vec<&'a str> {
    let content = |line: &Range<usize>| text[line.clone()].trim_start_matches([' ', '\t', '>']);
    lines.iter().map(|line| content(line).trim_end()).collect()
}
