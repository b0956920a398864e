//! The versions that a page of the log passes although they were trimmed or deleted.
//!
//! Until it expires, compaction keeps the record of every write, so a reader meets each removed
//! version in the journal. Neighbouring versions of one incarnation become one range:
//!
//! ```text
//! removed writes   a/b/1 version 4, a/b/2 version 1, a/b/1 version 5
//! omitted          a/b/1 from 4 to 5, a/b/2 from 1 to 1
//! ```

use std::collections::HashMap;

use wire::events::Omitted;

#[derive(Default)]
pub(super) struct Omissions {
    pub(super) ranges: Vec<Omitted>,
    /// Where in `ranges` each aggregate's last one is.
    last: HashMap<String, usize>,
}

impl Omissions {
    /// Versions arrive in rising order, or in falling order if the page is read backwards.
    pub(super) fn add(&mut self, name: &str, incarnation: u64, version: u64) {
        if let Some(range) = self.last.get(name).map(|index| &mut self.ranges[*index])
            && range.incarnation == incarnation
            && (range.from - 1..=range.to + 1).contains(&version)
        {
            range.from = range.from.min(version);
            range.to = range.to.max(version);
            return;
        }
        self.last.insert(name.to_owned(), self.ranges.len());
        self.ranges.push(Omitted {
            name: name.to_owned(),
            incarnation,
            from: version,
            to: version,
            expired: false,
        });
    }

    /// Puts the horizons with these `names` first, because their changes are the oldest.
    pub(super) fn add_expired(&mut self, names: Vec<String>) {
        let expired = names.into_iter().map(|name| Omitted {
            name,
            incarnation: 0,
            from: 0,
            to: 0,
            expired: true,
        });
        self.ranges.splice(..0, expired);
    }
}
