//! The bytes of a finite stream as its producer sent them, and where each event lies in them.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::parser::split_field;

/// The order of the fields is part of the log's format.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct Events {
    text: String,
    /// The lines of each event, without the line breaks at its end.
    ranges: Vec<Range<u32>>,
}

impl Events {
    /// Adds an event, or a comment or blank line between two.
    pub(super) fn push(&mut self, block: &str) {
        if !block.starts_with([':', '\r', '\n']) {
            let start = self.text.len() as u32;
            let len = block.trim_end_matches(['\r', '\n']).len() as u32;
            self.ranges.push(start..start + len);
        }
        self.text += block;
    }

    pub(super) const fn count(&self) -> usize {
        self.ranges.len()
    }

    pub(super) const fn bytes(&self) -> &[u8] {
        self.text.as_bytes()
    }

    pub(super) fn range(&self, index: usize) -> Option<Range<usize>> {
        let range = self.ranges.get(index)?;
        Some(range.start as usize..range.end as usize)
    }

    /// Where a reader continues who has `count` events.
    pub(super) fn offset_after(&self, count: usize) -> usize {
        match count {
            0 => 0,
            _ => self.range(count).map_or(self.text.len(), |next| next.start),
        }
    }

    /// The number of events up to the last one to which the producer has given `id`.
    pub(super) fn count_through(&self, id: &str) -> Option<usize> {
        let has_id = |index: &usize| self.ids(*index).any(|own| own == id);
        Some((0..self.count()).rfind(has_id)? + 1)
    }

    /// The IDs that the producer has given to an event.
    pub(super) fn ids(&self, index: usize) -> impl Iterator<Item = &str> {
        let lines = self.text[self.range(index).unwrap_or_default()].split(['\r', '\n']);
        lines
            .map(split_field)
            .filter_map(|(field, value)| (field == "id").then_some(value))
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.text.shrink_to_fit();
        self.ranges.shrink_to_fit();
    }

    pub(super) const fn memory_bytes(&self) -> usize {
        self.text.len() + size_of::<Range<u32>>() * self.ranges.len()
    }
}
