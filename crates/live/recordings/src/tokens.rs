//! Keeps a refetch from replacing a session token that its page still holds.
//!
//! A view that stores a new token each time and one that stores it only if it is missing look the
//! same on their first visit. Unless `allow_writes` lists the key:
//!
//! ```text
//! view 1      adds `token` to the session     that is no write, so the page is `live`
//! refetch 2   replaces recording 1            `keep_session_keys` lists `token`
//!             the view rotates `token`        the recorder keeps the old one, and sends 503
//!             its PUT reports that write      page 1 becomes `notify`
//! ```
//!
//! Other keys are saved as usual, since a refresh token cannot be put back once it is used. So is
//! the token of a recording that has been forgotten.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rows::config::{Mode, RecordingsConfig, SESSION};
use serde::{Deserialize, Serialize};

use crate::policy::Write;
use crate::request::RecordingRequest;

/// Beyond this, the oldest are forgotten. It holds an hour of 14 new sessions a second.
const ENTRIES_MAX: usize = 50_000;

/// These bound an entry to about 1 KiB.
const KEYS_MAX: usize = 10;
const KEY_LEN_MAX: usize = 100;

/// The session keys that one request has added.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Addition {
    /// The [key](super::id::RecordingId::key) of its recording.
    recording: u64,
    route: String,
    keys: Vec<String>,
}

impl Addition {
    pub(crate) fn of(recording: u64, request: &RecordingRequest) -> Self {
        let added = request.session_additions.iter();
        let bounded = added.filter(|key| key.len() <= KEY_LEN_MAX).take(KEYS_MAX);
        Self {
            recording,
            route: request.route().to_owned(),
            keys: bounded.cloned().collect(),
        }
    }

    /// Those that `allow_writes` does not let a request replace.
    pub(crate) fn kept_keys(&self, config: &RecordingsConfig) -> Vec<String> {
        let is_kept = |key: &&String| {
            let write = Write {
                columns: [(*key).clone()].into(),
                ..Write::of_table(SESSION)
            };
            !write.is_listed(config, &self.route)
        };
        self.keys.iter().filter(is_kept).cloned().collect()
    }
}

#[derive(Debug)]
struct Entry {
    addition: Addition,
    is_rotated: AtomicBool,
}

/// Each has the key of a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Holder {
    /// The request that has added the keys.
    View(u64),
    /// A request that replaces it.
    Refetch(u64),
}

#[derive(Debug, Default)]
pub(crate) struct Tokens {
    entries: HashMap<Holder, Arc<Entry>>,
    /// Oldest first.
    order: VecDeque<Holder>,
}

impl Tokens {
    pub(crate) fn add(&mut self, addition: Addition) {
        let holder = Holder::View(addition.recording);
        let entry = Entry {
            addition,
            is_rotated: AtomicBool::new(false),
        };
        self.insert(holder, Arc::new(entry));
    }

    pub(crate) fn start_refetch(&mut self, refetch: u64, replaced: u64) {
        if let Some(entry) = self.entries.get(&Holder::View(replaced)) {
            self.insert(Holder::Refetch(refetch), entry.clone());
        }
    }

    /// The keys whose tokens `refetch` must not replace.
    pub(crate) fn kept_keys(&self, refetch: u64, config: &RecordingsConfig) -> Vec<String> {
        let entry = self.entries.get(&Holder::Refetch(refetch));
        entry.map_or_else(Vec::new, |entry| entry.addition.kept_keys(config))
    }

    pub(crate) fn note_rotated(&self, view: u64) {
        if let Some(entry) = self.entries.get(&Holder::View(view)) {
            entry.is_rotated.store(true, Ordering::Relaxed);
        }
    }

    /// The least strict mode that the page of `view` can have.
    pub(crate) fn mode(&self, view: u64, config: &RecordingsConfig) -> Mode {
        let is_refused = self.entries.get(&Holder::View(view)).is_some_and(|entry| {
            entry.is_rotated.load(Ordering::Relaxed) && !entry.addition.kept_keys(config).is_empty()
        });
        if is_refused { Mode::Notify } else { Mode::Live }
    }

    /// The recording whose kept key `refetch` has replaced.
    pub(crate) fn rotated_view(
        &self,
        refetch: u64,
        replaced_keys: &[String],
        config: &RecordingsConfig,
    ) -> Option<u64> {
        let addition = &self.entries.get(&Holder::Refetch(refetch))?.addition;
        let kept = addition.kept_keys(config);
        let has_rotated = replaced_keys.iter().any(|key| kept.contains(key));
        has_rotated.then_some(addition.recording)
    }

    fn insert(&mut self, holder: Holder, entry: Arc<Entry>) {
        if self.entries.insert(holder, entry).is_none() {
            self.order.push_back(holder);
        }
        if self.order.len() > ENTRIES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.entries.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_additions_make_room() {
        let config = RecordingsConfig::default();
        let mut tokens = Tokens::default();
        for recording in 0..=ENTRIES_MAX as u64 {
            tokens.add(Addition {
                recording,
                route: "/".to_owned(),
                keys: vec!["token".to_owned()],
            });
        }
        let kept_counts = [0, 1].map(|view| {
            tokens.start_refetch(view, view);
            tokens.kept_keys(view, &config).len()
        });
        assert_eq!((kept_counts, tokens.entries.len()), ([0, 1], ENTRIES_MAX));
    }
}
