//! Compares the running settings with those that a reload has read.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use toml::{Table, Value};
use wire::ContentHash;

use super::Settings;

/// True for the ordinary keys that a reload applies.
fn is_reloadable(key: &str) -> bool {
    key.starts_with("live.") || key.starts_with("recordings.")
}

impl Settings {
    /// These settings, with the parts of `loaded` that a reload applies.
    pub(crate) fn reloaded(&self, loaded: &Self, has_pusher: bool) -> Self {
        let mut values = self.values.clone();
        values.retain(|key, _| !is_reloadable(key));
        values.extend(
            loaded
                .values
                .clone()
                .into_iter()
                .filter(|(key, _)| is_reloadable(key)),
        );
        Self {
            file: loaded.file.clone(),
            locations: loaded.locations.clone(),
            channels: loaded.channels.clone(),
            queries: loaded.queries.clone(),
            live: loaded.live.clone(),
            recordings: loaded.recordings.clone(),
            webhooks: loaded.webhooks.clone(),
            // A server that started without an application has not opened their storage.
            pusher: match has_pusher {
                true => loaded.pusher.clone(),
                false => self.pusher.clone(),
            },
            values,
            ..self.clone()
        }
    }

    /// The full name of each declaration and key that differs in `next`, with `added`, `changed` or
    /// `removed`.
    pub(crate) fn changes(&self, next: &Self) -> BTreeMap<String, String> {
        let mut changes = differences(&self.declared(), &next.declared());
        changes.extend(differences(&self.values, &next.values));
        for (name, verb) in differences(&self.webhooks, &next.webhooks) {
            changes.insert(format!("webhooks.{name}"), verb);
        }
        for (name, verb) in differences(&self.pusher.0, &next.pusher.0) {
            changes.insert(format!("pusher.{name}"), verb);
        }
        changes
    }

    /// Equal on the nodes that have the same declarations, `live.tables`, `[recordings]`, retention
    /// and Pusher applications, apart from their secrets.
    pub(crate) fn declarations_digest(&self) -> String {
        let mut text = json!([self.declared(), self.live.tables]).to_string();
        // Without recordings, it equals the digest of a release that has none.
        text.extend(self.recordings().map(|config| {
            let max_age_s = config.max_age.as_secs_f64();
            json!([
                config.tables,
                config.ignore,
                max_age_s,
                config.refetch_budget
            ])
            .to_string()
        }));
        let config = &self.recordings;
        if self.recordings().is_some() {
            text += &json!([config.allow_writes, config.routes]).to_string();
        }
        text.extend(config.assumes_replicas.then_some("assume_replicas"));
        text += &self.pusher.print();
        text += &self.print_retention();
        ContentHash::of(text.as_bytes()).hex()
    }

    /// The table of each declaration, by its full name.
    fn declared(&self) -> BTreeMap<String, Value> {
        let text = self.channels.print() + &self.queries.print();
        let sections: Table = text.parse().expect("it was printed as TOML");
        let mut declared = BTreeMap::new();
        for (section, tables) in &sections {
            for (name, table) in tables.as_table().into_iter().flatten() {
                declared.insert(format!("{section}.{name}"), table.clone());
            }
        }
        declared
    }
}

fn differences<T: PartialEq>(
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
) -> BTreeMap<String, String> {
    let names = BTreeSet::from_iter(old.keys().chain(new.keys()));
    let changes = names.into_iter().filter_map(|name| {
        let verb = match (old.get(name), new.get(name)) {
            (None, _) => "added",
            (_, None) => "removed",
            (old, new) if old != new => "changed",
            _ => return None,
        };
        Some((name.clone(), verb.to_owned()))
    });
    changes.collect()
}
