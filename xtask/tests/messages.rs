//! Messages name only settings that exist, and `docs/limits.md` has the limits that they quote.

use std::collections::BTreeSet;
use std::fs;

use crate::tidy::{Source, root, sources};

/// The tables of the configuration whose keys are not named by the user.
const TABLES: &[&str] = &[
    "auth",
    "bus",
    "database",
    "documents",
    "events",
    "holds",
    "limits",
    "live",
    "peers",
    "proxy",
    "recordings",
    "relay",
    "serve",
];

#[test]
fn every_setting_that_the_source_names_exists() {
    let settings = settings();
    let mut count = 0;
    let mut faults = Vec::new();
    for source in product_sources() {
        for name in code_of(&source).split('`').filter(|text| is_setting(text)) {
            count += 1;
            if !settings.contains(name) {
                faults.push(format!("{}: `{name}` is not a setting", source.shown()));
            }
        }
    }
    assert!(count > 100, "the search finds the settings");
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_limit_that_a_message_quotes_is_documented() {
    let documented = page("limits.md");
    let mut faults = Vec::new();
    for source in product_sources() {
        let placeholders = code_of(&source).split('{');
        let names = placeholders.filter_map(|text| Some(text.split_once('}')?.0));
        for name in names.filter(|name| is_constant(name) && name.ends_with("_MAX")) {
            if !documented.contains(&format!("`{name}`")) {
                let file = source.shown();
                faults.push(format!("{file}: `{name}` is not in docs/limits.md"));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn every_documented_constant_exists() {
    let mut defined = BTreeSet::new();
    for source in product_sources() {
        let definitions = code_of(&source).split("const ");
        let names = definitions.filter_map(|text| Some(text.split_once(':')?.0));
        defined.extend(names.filter(|name| is_constant(name)).map(str::to_owned));
    }
    let documented = page("limits.md");
    let names = documented.split('`');
    let constants = names.filter(|name| is_constant(name) && name.contains('_'));
    let missing = Vec::from_iter(constants.filter(|name| !defined.contains(*name)));
    assert!(missing.is_empty(), "docs/limits.md names {missing:?}");
}

/// Every table and key of `docs/configuration.md`, which another test compares with the server.
fn settings() -> BTreeSet<String> {
    let mut settings = BTreeSet::new();
    let mut table = "";
    for line in page("configuration.md").lines() {
        let Some(name) = line.split('`').nth(1) else {
            continue;
        };
        if line.starts_with('#') {
            table = name.trim_matches(['[', ']']);
            settings.insert(table.to_owned());
        } else if line.starts_with("| `") {
            settings.insert(format!("{table}.{name}"));
        }
    }
    settings
}

fn is_setting(text: &str) -> bool {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || "._".contains(letter);
    let table = text.split_once('.').map(|(table, _)| table);
    table.is_some_and(|table| TABLES.contains(&table)) && text.chars().all(is_plain)
}

fn is_constant(text: &str) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_uppercase() || byte == b'_')
}

fn product_sources() -> impl Iterator<Item = Source> {
    sources().into_iter().filter(|source| {
        let file = source.shown();
        file.starts_with("crates/") && !file.contains("tests")
    })
}

/// The text before the unit tests.
fn code_of(source: &Source) -> &str {
    let parts = source.text.split_once("#[cfg(test)]\nmod tests {");
    parts.map_or(&source.text, |(code, _)| code)
}

fn page(name: &str) -> String {
    fs::read_to_string(root().join("docs").join(name)).expect("the page exists")
}
