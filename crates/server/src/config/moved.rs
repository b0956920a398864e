//! Refuses the keys of the previous release that have moved, and names their new place.

use super::key::Key;
use super::{Settings, keys};

/// Each such key, apart from QUIC's limits, with what to do.
const REPLACED: [(&str, &str); 2] = [
    (
        "database.bypass_row_security",
        "remove it; each declaration that bypasses row-level security now states that itself",
    ),
    ("live.accept_secret_columns", "it is now live.allow_columns"),
];

/// What to do about the key `name`, if it has moved. `spell` writes a key as its user would.
fn problem(name: &str, spell: fn(&Key) -> String) -> Option<String> {
    match REPLACED.iter().find(|(old, _)| *old == name) {
        Some((_, fix)) => Some((*fix).to_owned()),
        None => Some(QuicLimit::find(name.strip_prefix("limits.")?)?.problem(spell)),
    }
}

impl Settings {
    /// Returns true, and names the right key, if `name` is such a key of the file.
    pub(super) fn refuse_moved_key(&mut self, name: &str) -> bool {
        let spell = |key: &Key| format!("`{}` in [{}]", key.name, key.section);
        let Some(problem) = problem(name, spell) else {
            return false;
        };
        let location = self.location_of(name);
        self.refusals.set(name, &location, Some(problem));
        true
    }

    /// Returns true, and names the right variable, if `name` is the variable of such a key.
    pub(super) fn refuse_moved_variable(&mut self, name: &str) -> bool {
        let key = name.trim_start_matches("TIDINGS_").to_lowercase();
        let Some(problem) = problem(&key.replacen('_', ".", 1), Key::variable) else {
            return false;
        };
        self.refusals.add(format!("{name}: {problem}"));
        true
    }
}

/// The keys of one name. In `[limits]`, it would look as if it also applied to HTTP.
struct QuicLimit {
    mark: &'static Key,
    web: Option<&'static Key>,
}

impl QuicLimit {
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
