//! Finds the key, section or variable that an unknown name probably means.

use super::key::Key;
use super::{channels, keys, pusher, queries, retention, webhooks};

/// The key that is closest to `unknown`, which may be in the wrong section or in none.
pub(super) fn key(unknown: &str) -> String {
    let unknown = unknown.to_lowercase();
    let lists = [retention::DOCUMENTS, retention::EVENTS];
    let is_near = |list: &&str| (1..=2).contains(&strsim::levenshtein(&unknown, list));
    if let Some(list) = lists.into_iter().find(is_near) {
        return format!("[[{list}]]");
    }
    let (section, name) = unknown.rsplit_once('.').unwrap_or(("", &unknown));
    let distance = |key: &&Key| {
        let elsewhere = strsim::levenshtein(name, key.name) + 1;
        strsim::levenshtein(&unknown, &key.full_name()).min(elsewhere)
    };
    let key = synonym(section, name).or_else(|| keys::all().min_by_key(distance));
    key.map(Key::full_name).unwrap_or_default()
}

/// The section that is closest to `unknown`, as its header is written.
pub(super) fn section(unknown: &str) -> String {
    let sections = keys::all().map(|key| key.section);
    let sections = sections.chain(queries::SECTIONS).chain([
        channels::SECTION,
        pusher::SECTION,
        webhooks::SECTION,
    ]);
    // The edit distance from a singular such as `query` to its plural is too large.
    let unknown = match unknown.strip_suffix('y') {
        Some(stem) if ["entit", "quer"].contains(&stem) => format!("{stem}ies"),
        _ => unknown.to_owned(),
    };
    header(&nearest(&unknown, sections.map(str::to_owned)))
}

/// `section`, or `section.NAME` if it holds declarations.
pub(super) fn header(section: &str) -> String {
    match holds_declarations(section) {
        true => format!("{section}.NAME"),
        false => section.to_owned(),
    }
}

/// True if the application names the tables of `section`.
pub(super) fn holds_declarations(section: &str) -> bool {
    [channels::SECTION, pusher::SECTION, webhooks::SECTION].contains(&section)
        || queries::SECTIONS.contains(&section)
}

/// The variable that is closest to `unknown`, which starts with a known section.
pub(super) fn variable(unknown: &str) -> String {
    let name = unknown.trim_start_matches("TIDINGS_").to_lowercase();
    let (section, name) = name.split_once('_').unwrap_or_default();
    let closest = || nearest(unknown, keys::all().map(Key::variable));
    synonym(section, name).map_or_else(closest, Key::variable)
}

/// The key that is meant by a variable without its section, such as `TIDINGS_DATA`.
pub(super) fn key_of_sectionless(unknown: &str) -> Option<&'static Key> {
    let name = unknown.strip_prefix("TIDINGS_")?.to_lowercase();
    // `TIDINGS_URL` and `TIDINGS_TOKEN` belong to the client commands.
    let named = || keys::all().find(|key| key.name == name && name != "url" && name != "token");
    synonym("", &name).or_else(named)
}

/// The key for a name that other servers use.
fn synonym(section: &str, name: &str) -> Option<&'static Key> {
    let is_address = ["addr", "address", "bind", "host", "listen", "port"].contains(&name);
    keys::find(match (section, name) {
        ("" | "serve", _) if is_address => "serve.http",
        ("proxy", _) if is_address => "proxy.listen",
        ("database", _) if is_address => "database.url",
        ("database", "file" | "name" | "password" | "path" | "user")
        | ("" | "serve", "database" | "database_url" | "db") => "database.url",
        ("" | "serve", "data_dir" | "dir") => "serve.data",
        ("" | "serve", "log_level") => "serve.log",
        _ => return None,
    })
}

/// The first candidate with the smallest edit distance from `name`.
fn nearest(name: &str, candidates: impl Iterator<Item = String>) -> String {
    let name = name.to_lowercase();
    candidates
        .min_by_key(|candidate| strsim::levenshtein(&name, &candidate.to_lowercase()))
        .unwrap_or_default()
}
