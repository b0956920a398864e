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

use serde::{Deserialize, Serialize};

use super::id::RouteDigest;
use crate::config::{Mode, RecordingsConfig, RouteConfig, VerifyAfter};
use crate::live::tables::{matches_route, split_route};

/// In `allow_writes`, the stored session is a table whose columns are its keys.
pub(crate) const SESSION: &str = "$session";

/// Stands for the tables of a write that does not name them, such as a `CALL`.
pub(crate) const UNKNOWN: &str = "$unknown";

/// The entries of `allow_writes` that are no table, each with what it stands for.
const SPECIAL_ENTRIES: [(&str, &str); 6] = [
    ("$job", "a job for the framework's queue"),
    ("$mail", "an email"),
    (
        "$request",
        "a POST, PUT, PATCH or DELETE to another service",
    ),
    (
        SESSION,
        "the session, where a new token invalidates other tabs' forms",
    ),
    (
        UNKNOWN,
        "a statement whose tables are not certain, such as CALL or a writing function",
    ),
    (
        "$worker",
        "work in a process or a thread that is not recorded",
    ),
];

/// What a statement writes in one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Write {
    pub(super) schema: String,
    pub(super) table: String,
    /// Empty unless it is a plain `UPDATE`.
    pub(super) columns: BTreeSet<String>,
    /// True if it sets so many columns that it can put old values back.
    pub(super) saves_whole_rows: bool,
    /// What must be ignored so that it changes no other page. It is empty until that is planned.
    #[serde(skip)]
    pub(super) ignore: Vec<(IgnoreKind, String)>,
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
    pub(super) fn of_table(table: &str) -> Self {
        Self {
            table: table.to_owned(),
            ..Self::default()
        }
    }

    /// The narrowest entries of `allow_writes` that allow it.
    pub(super) fn entries(&self) -> Vec<String> {
        if self.columns.is_empty() || self.saves_whole_rows {
            return vec![self.table.clone()];
        }
        let qualify = |column| format!("{}.{column}", self.table);
        self.columns.iter().map(qualify).collect()
    }

    pub(super) fn is_listed(&self, config: &RecordingsConfig, route: &str) -> bool {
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

/// What `name` stands for, if it is an entry of `allow_writes` that is no table.
pub(crate) fn meaning(name: &str) -> Option<&'static str> {
    let known = SPECIAL_ENTRIES.iter().find(|(entry, _)| *entry == name);
    known.map(|(_, meaning)| *meaning)
}

pub(super) fn unquote(name: &str) -> &str {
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

impl RecordingsConfig {
    fn route(&self, name: &str) -> Option<&RouteConfig> {
        let mut routes = self.routes.iter();
        routes.find(|route| matches_route(&route.name, name))
    }

    /// The patterns of `allow_writes` that apply everywhere, or to one of `routes`.
    pub(super) fn allowed_writes(&self, routes: &[&str]) -> Vec<&str> {
        let applies = |wanted: &str| routes.iter().any(|route| matches_route(wanted, route));
        let entries = self.allow_writes.iter();
        let patterns = entries.filter_map(|entry| match split_route(entry) {
            Some((pattern, wanted)) => applies(wanted).then_some(pattern),
            None => Some(entry.as_str()),
        });
        patterns.collect()
    }

    /// True if `route` may write more than any route.
    pub(super) fn has_own_writes(&self, route: &str) -> bool {
        let mut scoped = self
            .allow_writes
            .iter()
            .filter_map(|entry| split_route(entry));
        scoped.any(|(_, routes)| matches_route(routes, route))
    }

    pub(super) fn verify_after_of(&self, route: &str) -> VerifyAfter {
        let own = self.route(route).and_then(|route| route.verify_after);
        own.unwrap_or(self.verify_after)
    }

    /// The further tables that the pages of `route` follow.
    pub(super) fn followed_tables(&self, route: &str) -> &[String] {
        self.route(route).map_or(&[], |route| &route.follow)
    }

    /// The mode of a page of `route`, whose request has made `writes`.
    pub(super) fn mode(&self, route: &str, writes: &[Write]) -> Mode {
        let declared = self.route(route).map_or(Mode::Live, |route| route.mode);
        let is_listed = |write: &Write| write.is_listed(self, route);
        if writes.iter().all(is_listed) {
            declared
        } else {
            declared.max(Mode::Notify)
        }
    }

    /// The mode of a forgotten recording, such as that of a page which a proxy has kept. Its ID has
    /// only the `digest` of its route, so the least strict of the `seen` routes with that applies.
    pub(super) fn mode_by_digest(&self, digest: RouteDigest, seen: &[Arc<str>]) -> Mode {
        let listed = self.routes.iter().map(|route| route.name.as_str());
        let exact = listed.filter(|name| !name.ends_with('*'));
        let names = seen.iter().map(Arc::as_ref).chain(exact);
        let candidates = names.filter(|name| digest.matches(name));
        let modes = candidates.map(|name| self.mode(name, &[]));
        modes.min().unwrap_or_else(|| self.common_mode())
    }

    /// The mode of a page whose route is unknown: the least strict one that any route has.
    pub(super) fn common_mode(&self) -> Mode {
        let catch_all = self.routes.iter().position(|route| route.name == "*");
        let reachable = &self.routes[..catch_all.map_or(0, |index| index + 1)];
        let modes = reachable.iter().map(|route| route.mode);
        modes.min().unwrap_or(Mode::Live)
    }
}

#[cfg(test)]
mod tests {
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
        config.mode("/a/b", &[write])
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
        let mode = |digest, seen: &[Arc<str>]| config.mode_by_digest(digest, seen);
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
