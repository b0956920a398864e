//! Names what the requests of a route write, with the lines that allow it or stop its refetches.

use std::collections::BTreeSet;

use rows::config::{Mode, RecordingsConfig, meaning};

use super::advice::{Advice, code_list, list_line, notify_lines};
use crate::policy::{self, IgnoreKind, Write};

/// What the owner has still to decide about `writes`, the most harmful first.
pub(super) fn advice(route: &str, writes: &[Write], config: &RecordingsConfig) -> Vec<Advice> {
    if writes.is_empty() || config.declared_mode(route) != Mode::Live {
        return Vec::new();
    }
    let (saves, mut others): (Vec<_>, Vec<_>) = writes
        .iter()
        .cloned()
        .partition(|write| write.saves_whole_rows);
    // An entry for the whole table would also allow those saves.
    let is_saved = |table: &str| saves.iter().any(|save| save.table == table);
    others.retain(|write| !(write.columns.is_empty() && is_saved(&write.table)));
    let advice = [
        whole_rows(route, &saves, config),
        unlisted(route, &others, config),
    ];
    advice.into_iter().flatten().collect()
}

fn whole_rows(route: &str, saves: &[Write], config: &RecordingsConfig) -> Option<Advice> {
    let text = format!(
        "This route saves whole rows of {}. {} Do not list that in `allow_writes`: a refetch runs \
         while others edit the row, and can overwrite their edits. Have the view update only the \
         columns that it changes, or add these three lines to tidings.toml:",
        code_list(&entries(saves)),
        effect(route, saves, config),
    );
    (!saves.is_empty()).then(|| Advice {
        fix: Some(notify_lines(route)),
        ..Advice::new("Saves whole rows", text)
    })
}

fn unlisted(route: &str, writes: &[Write], config: &RecordingsConfig) -> Option<Advice> {
    let unlisted = writes
        .iter()
        .filter(|write| !write.is_listed(config, route));
    let unlisted = Vec::from_iter(unlisted.cloned());
    let entries = entries(&unlisted);
    let mut text = format!("This route writes {}. ", code_list(&entries));
    for table in BTreeSet::from_iter(unlisted.iter().map(|write| &write.table)) {
        if let Some(meaning) = meaning(table) {
            text += &format!("`{table}` is {meaning}. ");
        }
    }
    text += effect(route, writes, config);
    let mut fix = list_line("allow_writes", &config.allow_writes, &entries)?;
    let ignored = unlisted.iter().flat_map(|write| &write.ignore);
    let ignored = BTreeSet::from_iter(ignored.filter(|(_, entry)| !config.ignore.contains(entry)));
    let ignore_entries = BTreeSet::from_iter(ignored.iter().map(|(_, entry)| entry.clone()));
    let mut settings = "this line";
    if let Some(line) = list_line("ignore", &config.ignore, &Vec::from_iter(ignore_entries)) {
        settings = "both settings";
        fix += &format!("\n\n{line}");
        text += &ignore_effects(&ignored);
    }
    text += &format!(
        " Before you put {settings} under `[recordings]` in tidings.toml, remove each write that \
         only a person's visit should cause. Caches and last-seen times are usually safe. Never \
         allow marking things as read, creating records, or saving whole rows; give such a route \
         `mode = \"notify\"`:"
    );
    Some(Advice {
        fix: Some(fix),
        ..Advice::new("Writes when it is viewed", text)
    })
}

/// Why these entries of `ignore` are needed, and which real changes they hide.
fn ignore_effects(entries: &BTreeSet<&(IgnoreKind, String)>) -> String {
    let names = |wanted: IgnoreKind| {
        let own = entries.iter().filter(|(kind, _)| *kind == wanted);
        let names = Vec::from_iter(own.map(|(_, entry)| entry.clone()));
        (!names.is_empty()).then(|| code_list(&names))
    };
    let mut text =
        " Without `ignore`, each view also changes the other tabs that read those rows. \
                    With it, no page refetches for any write to what it lists, so remove \
                    what a page must show at once."
            .to_owned();
    if let Some(columns) = names(IgnoreKind::Automatic) {
        text += &format!(
            " The database changes {columns} with this write, but also with real edits; a page \
             that reads no other edited column would miss those."
        );
    }
    if let Some(tables) = names(IgnoreKind::Table) {
        text += &format!(
            " This route also reads {tables}, so its pages would miss new, changed and deleted \
             rows there."
        );
    }
    text
}

fn entries(writes: &[Write]) -> Vec<String> {
    let all = BTreeSet::from_iter(writes.iter().flat_map(Write::entries));
    let has_table = |entry: &str| {
        entry
            .split_once('.')
            .is_some_and(|(table, _)| all.contains(table))
    };
    all.iter()
        .filter(|entry| !has_table(entry))
        .cloned()
        .collect()
}

fn effect(route: &str, writes: &[Write], config: &RecordingsConfig) -> &'static str {
    match policy::mode(config, route, writes) {
        Mode::Live => "Its refetches can repeat that.",
        Mode::Notify | Mode::Off => "Such a page shows the notice instead of refetching.",
    }
}
