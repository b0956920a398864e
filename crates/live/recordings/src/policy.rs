//! Decides whether a page may repeat its request. It has no I/O, and needs no catalog.
//!
//! With `allow_writes = ["users.last_seen"]`:
//!
//! | The request has run | Mode |
//! |---|---|
//! | only reads | `live` |
//! | `update users set last_seen = …` | `live` |
//! | `update users set last_seen = …, name = …` | `notify` |
//! | `delete from drafts …`, even if no row matched | `notify` |
//!
//! An entry of `recordings.routes` can make that stricter, but never allows a write.

use std::collections::BTreeSet;
use std::sync::Arc;

use rows::config::{Mode, RecordingsConfig};
use serde::{Deserialize, Serialize};

use crate::id::RouteDigest;

/// What a statement writes in one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(crate) schema: String,
    pub(crate) table: String,
    /// Empty unless it is a plain `UPDATE`.
    pub(crate) columns: BTreeSet<String>,
    /// True if it sets so many columns that it can put old values back.
    pub(crate) saves_whole_rows: bool,
    /// What must be ignored so that it changes no other page. It is empty until that is planned.
    #[serde(skip)]
    pub(crate) ignore: Vec<(IgnoreKind, String)>,
}

/// What an entry of `recordings.ignore` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum IgnoreKind {
    /// A column that the write sets.
    Assigned,
    /// A column that the database changes with it.
    Automatic,
    /// A table in which it adds or removes rows, and which its request also reads.
    Table,
}

impl Write {
    pub(crate) fn of_table(table: &str) -> Self {
        Self {
            table: table.to_owned(),
            ..Self::default()
        }
    }

    /// The narrowest entries of `allow_writes` that allow it.
    pub(crate) fn entries(&self) -> Vec<String> {
        if self.columns.is_empty() || self.saves_whole_rows {
            return vec![self.table.clone()];
        }
        let qualify = |column| format!("{}.{column}", self.table);
        self.columns.iter().map(qualify).collect()
    }

    pub(crate) fn is_listed(&self, config: &RecordingsConfig, route: &str) -> bool {
        let patterns = config.allowed_writes(&[route]);
        let is_listed = |path: &[&str]| {
            let names_path = |pattern: &&str| names(pattern, path) || names(pattern, &path[1..]);
            patterns.iter().any(names_path)
        };
        let is_column_listed = |column: &String| is_listed(&[&self.schema, &self.table, column]);
        is_listed(&[&self.schema, &self.table])
            || !self.columns.is_empty() && self.columns.iter().all(is_column_listed)
    }
}

pub(crate) fn unquote(name: &str) -> &str {
    name.trim_matches(['"', '`'])
}

/// True if `pattern` has one part for each name in `path`. The last name can contain dots.
fn names(pattern: &str, path: &[&str]) -> bool {
    let mut parts = pattern.splitn(path.len(), '.');
    path.iter().all(|name| {
        let part = parts.next().map(unquote);
        part.is_some_and(|part| part == "*" || part.eq_ignore_ascii_case(name))
    })
}

/// The mode of a page of `route`, whose request has made `writes`.
pub(crate) fn mode(config: &RecordingsConfig, route: &str, writes: &[Write]) -> Mode {
    let declared = config.declared_mode(route);
    if writes.iter().all(|write| write.is_listed(config, route)) {
        declared
    } else {
        declared.max(Mode::Notify)
    }
}

/// The mode of a forgotten recording, such as that of a page which a proxy has kept. Its ID has
/// only the `digest` of its route, so the least strict of the `seen` routes with that applies.
pub(crate) fn mode_by_digest(
    config: &RecordingsConfig,
    digest: RouteDigest,
    seen: &[Arc<str>],
) -> Mode {
    let listed = config.routes.iter().map(|route| route.name.as_str());
    let exact = listed.filter(|name| !name.ends_with('*'));
    let names = seen.iter().map(Arc::as_ref).chain(exact);
    let candidates = names.filter(|name| digest.matches(name));
    let modes = candidates.map(|name| config.declared_mode(name));
    modes.min().unwrap_or_else(|| config.common_mode())
}

#[cfg(test)]
mod tests {
    use rows::config::RouteConfig;

    use super::*;

    fn mode_of(entries: &[&str], columns: &[&str]) -> Mode {
        let config = RecordingsConfig {
            allow_writes: entries.iter().map(ToString::to_string).collect(),
            ..RecordingsConfig::default()
        };
        let write = Write {
            schema: "app".to_owned(),
            columns: columns.iter().map(ToString::to_string).collect(),
            ..Write::of_table("users")
        };
        mode(&config, "/a/b", &[write])
    }

    #[test]
    fn a_table_allows_any_write_and_a_column_only_its_update() {
        for table in ["*", "\"Users\"", "app.*", "*.users", "users in /a/*"] {
            assert_eq!(mode_of(&[table], &[]), Mode::Live, "{table}");
            assert_eq!(mode_of(&[table], &["seen"]), Mode::Live, "{table}");
        }
        for column in ["users.seen", "*.seen", "app.users.seen in /a/b"] {
            assert_eq!(mode_of(&[column], &["seen"]), Mode::Live, "{column}");
            assert_eq!(mode_of(&[column], &["seen", "name"]), Mode::Notify);
            assert_eq!(mode_of(&[column], &[]), Mode::Notify, "{column}");
        }
        for other in ["app", "seen", "other.users", "users in /a", "posts.seen"] {
            assert_eq!(mode_of(&[other], &["seen"]), Mode::Notify, "{other}");
        }
    }

    #[test]
    fn only_the_long_digest_separates_routes_that_share_the_short_one() {
        let route = RouteConfig {
            name: "/a".to_owned(),
            mode: Mode::Notify,
            follow: Vec::new(),
            verify_after: None,
        };
        let config = RecordingsConfig {
            routes: vec![route],
            ..RecordingsConfig::default()
        };
        let twin = "/c399";
        let seen = [twin.into()];
        let mode = |digest, seen: &[Arc<str>]| mode_by_digest(&config, digest, seen);
        assert_eq!(RouteDigest::of(twin).short, RouteDigest::of("/a").short);
        assert_eq!(mode(RouteDigest::of(twin), &[]), Mode::Live);
        assert_eq!(mode(RouteDigest::of("/a"), &seen), Mode::Notify);
    }

    #[test]
    fn an_unknown_page_is_off_only_if_every_route_is() {
        let common_mode = |routes: &[(&str, Mode)]| {
            let routes = routes.iter().map(|(name, mode)| RouteConfig {
                name: (*name).to_owned(),
                mode: *mode,
                follow: Vec::new(),
                verify_after: None,
            });
            let config = RecordingsConfig {
                routes: routes.collect(),
                ..RecordingsConfig::default()
            };
            config.common_mode()
        };
        let all_off = ("*", Mode::Off);
        assert_eq!(common_mode(&[("/a", Mode::Off)]), Mode::Live);
        assert_eq!(common_mode(&[("/a", Mode::Live), all_off]), Mode::Live);
        assert_eq!(common_mode(&[all_off, ("/a", Mode::Live)]), Mode::Off);
    }
}
