//! Divides one read of a source among requests, and finds the cursor after each.

use std::collections::VecDeque;

use serde::Deserialize;
use wire::Cursor;

use crate::portable::portable;
use crate::split::{count_within, split};

/// Express accepts 100 KiB by default, which is the smallest common limit.
const REQUEST_BYTES_MAX: usize = 96 << 10;

/// The items of one read that have not been taken yet.
pub(crate) struct Unsent {
    items: VecDeque<String>,
    /// The last cursor before them.
    start: Cursor,
    /// The position after them.
    end: Cursor,
    request_bytes_max: usize,
}

impl Unsent {
    /// The items of a request will have at most `bytes_max`, unless there is only one.
    pub(crate) fn at(cursor: Cursor, bytes_max: usize) -> Self {
        Self {
            items: VecDeque::new(),
            start: cursor.clone(),
            end: cursor,
            request_bytes_max: bytes_max.min(REQUEST_BYTES_MAX),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(crate) const fn start(&self) -> &Cursor {
        &self.start
    }

    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// Adds the item on each of the `lines`, which lead to the position `end`.
    pub(crate) fn push(&mut self, lines: &[u8], end: Cursor) {
        self.append(lines);
        self.end = end;
    }

    /// Adds items that do not change the position.
    pub(crate) fn append(&mut self, lines: &[u8]) {
        // The rest is for the other members of an item.
        let part_bytes_max = self.request_bytes_max / 3 * 2;
        for item in str::from_utf8(lines).expect("JSON is UTF-8").lines() {
            let parts = split(item, part_bytes_max).unwrap_or_else(|| vec![item.to_owned()]);
            self.items.extend(parts.into_iter().map(portable));
        }
    }

    /// Returns the items of the next request, and the position after them. There is none between
    /// two items with the same cursor, such as the parts of a snapshot.
    pub(crate) fn take(&mut self) -> (Vec<String>, Option<Cursor>) {
        let sizes = self.items.iter().map(|item| item.len() + ",".len());
        let count = count_within(sizes, self.request_bytes_max);
        let taken = Vec::from_iter(self.items.drain(..count));
        if self.items.is_empty() {
            self.start = self.end.clone();
        } else if let Some(last) = taken.iter().rev().find_map(|item| cursor_of(item)) {
            self.start = last;
        }
        let next = self.items.front().and_then(|item| cursor_of(item));
        let can_resume = next.as_ref() != Some(&self.start);
        (taken, can_resume.then(|| self.start.clone()))
    }
}

/// Presence has no cursor. It needs none, since a roster follows each new subscription.
pub(crate) fn cursor_of(item: &str) -> Option<Cursor> {
    #[derive(Deserialize)]
    struct Item<'a> {
        cursor: &'a str,
    }
    let item: Item<'_> = serde_json::from_str(item).ok()?;
    item.cursor.parse().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_cursor_never_passes_an_item_that_is_still_unsent() {
        let cursor = |seq: u32| format!("c04e1b9a77d2:{seq}");
        let data = "x".repeat(REQUEST_BYTES_MAX);
        let lines = [None, Some(2), Some(3), Some(3), None]
            .map(|seq| json!({ "cursor": seq.map(cursor), "data": data }).to_string());
        let mut unsent = Unsent::at(cursor(1).parse().unwrap(), usize::MAX);
        unsent.push(lines.join("\n").as_bytes(), cursor(4).parse().unwrap());
        for (line, seq) in lines
            .into_iter()
            .zip([Some(1), Some(2), None, Some(3), Some(4)])
        {
            let expected = seq.map(|seq| cursor(seq).parse().unwrap());
            assert_eq!(unsent.take(), (vec![line], expected));
        }
        assert!(unsent.is_empty());
    }
}
