//! Finds the routes whose pages no write can update, because their recordings have no statement.
//!
//! That is right for a route that reads nothing, and a silent miss for one whose database layer the
//! recorder does not know. The server cannot tell them apart, so it reports only a route that has
//! never had a statement. Recorders send nothing for a response that is not live.

use rows::config::{Mode, RecordingsConfig};

use super::advice::Advice;
use crate::request::RecordingRequest;

/// A few requests without a statement are normal, such as those of a visitor without a session.
const EMPTY_RECORDINGS_MAX: u64 = 10;

/// What the recordings of one route have contained.
#[derive(Debug, Default)]
pub(super) struct EmptyRecordings {
    count: u64,
    has_had_statement: bool,
}

impl EmptyRecordings {
    pub(super) const fn add_request(&mut self, request: &RecordingRequest) {
        if !request.statements.is_empty() || !request.tables.is_empty() {
            self.has_had_statement = true;
        } else if request.cache_hits == 0 {
            // A cache explains why statements are missing, and has advice of its own.
            self.count += 1;
        }
    }

    /// What to do about `route`, unless the configuration has already settled that.
    pub(super) fn advice(&self, route: &str, config: &RecordingsConfig) -> Option<Advice> {
        if self.count < EMPTY_RECORDINGS_MAX || self.has_had_statement {
            return None;
        }
        if config.declared_mode(route) == Mode::Off || !config.followed_tables(route).is_empty() {
            return None;
        }
        let text = "No recording of this route has a statement, so no write updates its pages. If \
                    it reads the database, call `record` in your database layer. Otherwise you can \
                    add these three lines to tidings.toml:";
        let name = serde_json::Value::from(route);
        Some(Advice {
            fix: Some(format!(
                "[[recordings.routes]]\nname = {name}\nmode = \"off\""
            )),
            ..Advice::new("No statements", text.to_owned())
        })
    }
}
