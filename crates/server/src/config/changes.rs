//! Compares the running settings with those that a reload has read.

use std::collections::{BTreeMap, BTreeSet};

use toml::{Table, Value};
use wire::ContentHash;

use super::Settings;

/// The ordinary keys that a reload applies begin with this.
const LIVE: &str = "live.";

impl Settings {
    /// These settings, with the parts of `loaded` that a reload applies.
    pub(crate) fn reloaded(&self, loaded: &Self) -> Self {
        let mut values = self.values.clone();
        values.retain(|key, _| !key.starts_with(LIVE));
        values.extend(
            loaded
                .values
                .clone()
                .into_iter()
                .filter(|(key, _)| key.starts_with(LIVE)),
        );
        Self {
            file: loaded.file.clone(),
            channels: loaded.channels.clone(),
            queries: loaded.queries.clone(),
            live: loaded.live.clone(),
            values,
            ..self.clone()
        }
    }

    /// The full name of each declaration and key that differs in `next`, with `added`, `changed` or
    /// `removed`.
    pub(crate) fn changes(&self, next: &Self) -> BTreeMap<String, String> {
        let mut changes = differences(&self.declared(), &next.declared());
        changes.extend(differences(&self.values, &next.values));
        changes
    }

    /// Equal on the nodes that have the same declarations and `live.tables`.
    pub(crate) fn declarations_digest(&self) -> String {
        let declared = serde_json::json!([self.declared(), self.live.tables]);
        ContentHash::of(declared.to_string().as_bytes()).hex()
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
