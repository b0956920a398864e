//! Refuses QUIC's limits in `[limits]`, where they look as if they also applied to HTTP.

use super::key::Key;
use super::{Settings, keys};

impl Settings {
    /// Returns true, and names the right key, if `name` is such a key of the file.
    pub(super) fn refuse_moved_key(&mut self, name: &str) -> bool {
        let Some(moved) = name.strip_prefix("limits.").and_then(Moved::find) else {
            return false;
        };
        let problem = moved.problem(|key| format!("`{}` in [{}]", key.name, key.section));
        let location = self.location_of(name);
        self.refusals.set(name, &location, Some(problem));
        true
    }

    /// Returns true, and names the right variable, if `name` is the variable of such a key.
    pub(super) fn refuse_moved_variable(&mut self, name: &str) -> bool {
        let key = name.strip_prefix("TIDINGS_LIMITS_").map(str::to_lowercase);
        let Some(moved) = key.as_deref().and_then(Moved::find) else {
            return false;
        };
        let problem = moved.problem(Key::variable);
        self.refusals.add(format!("{name}: {problem}"));
        true
    }
}

/// The keys of one name.
struct Moved {
    mark: &'static Key,
    web: Option<&'static Key>,
}

impl Moved {
    fn find(name: &str) -> Option<Self> {
        Some(Self {
            mark: keys::find(&format!("limits.mark.{name}"))?,
            web: keys::find(&format!("limits.web.{name}")),
        })
    }

    fn problem(&self, spell: fn(&Key) -> String) -> String {
        let for_http = self.web.map(|key| format!(", or {} for HTTP", spell(key)));
        format!(
            "it limits only QUIC, and is now {}; set {} instead{}",
            self.mark.full_name(),
            spell(self.mark),
            for_http.unwrap_or_default()
        )
    }
}
