//! Where each key was set, so that an error can point to it.

use std::collections::BTreeMap;

use toml::de::DeTable;

use super::{ConfigError, Settings};
use crate::outcome::told;

/// The `FILE:LINE`, variable or flag of each key and table, by its full name. A table in a list is
/// named by its index, as in `events.retention.0`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Locations(BTreeMap<String, String>);

impl Locations {
    /// Indexes a configuration file.
    pub(super) fn of_file(file: &str, text: &str) -> Result<Self, ConfigError> {
        let root = DeTable::parse(text).map_err(|it| ConfigError::syntax(file, text, &it))?;
        let breaks: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
        let mut locations = Self::default();
        let mut tables = vec![(String::new(), root.get_ref())];
        let locate = |offset| {
            let line = breaks.partition_point(|at| *at < offset) + 1;
            format!("{file}:{line}")
        };
        while let Some((prefix, table)) = tables.pop() {
            for (key, value) in table {
                let name = format!("{prefix}{key}");
                let items = value.get_ref().as_array().into_iter().flatten();
                for (index, item) in items.enumerate() {
                    if let Some(table) = item.get_ref().as_table() {
                        let item_name = format!("{name}.{index}");
                        tables.push((format!("{item_name}."), table));
                        locations.0.insert(item_name, locate(item.span().start));
                    }
                }
                tables.extend(
                    value
                        .get_ref()
                        .as_table()
                        .map(|it| (format!("{name}."), it)),
                );
                locations.0.insert(name, locate(key.span().start));
            }
        }
        Ok(locations)
    }

    pub(super) fn insert(&mut self, name: String, location: &str) {
        self.0.insert(name, location.to_owned());
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// The first key of a channel that `message` names, or else the channel's table.
    fn in_channel(&self, channel: &str, message: &str) -> Vec<&str> {
        let table = format!("channels.{channel}");
        let prefix = format!("{table}.");
        let named = |word: &str| -> Vec<&str> {
            let keys = self.0.iter().filter(|(name, _)| {
                let key = name.strip_prefix(&prefix).unwrap_or_default();
                // A message says "event" of `events`, and "ask" of `policy.ask`.
                key == word
                    || key.strip_suffix('s') == Some(word)
                    || word == "ask" && key.ends_with(".ask")
            });
            keys.map(|(_, location)| &**location).collect()
        };
        let found = words(message).map(named).find(|it| !it.is_empty());
        found.unwrap_or_else(|| self.get(&table).into_iter().collect())
    }
}

impl Settings {
    /// Prefixes an error from start-up with the lines and variables that set the keys it names.
    pub(crate) fn locate(&self, error: impl Into<anyhow::Error>) -> anyhow::Error {
        let error = error.into();
        let mut locations = self.named_in(&told(&error));
        locations.retain(|location| !location.starts_with("--"));
        if locations.is_empty() || matches!(error.downcast_ref(), Some(ConfigError::Problems(_))) {
            return error;
        }
        error.context(locations.join(", "))
    }

    /// Prefixes an error from validation with the locations of the keys that it names.
    pub(super) fn locate_invalid(&self, error: ConfigError) -> ConfigError {
        let in_channel = match &error {
            ConfigError::Channel { name, message } => self.locations.in_channel(name, message),
            ConfigError::Declaration(error) => self
                .locations
                .in_channel(&error.channel, &error.fault.to_string()),
            _ => Vec::new(),
        };
        let message = told(&error.into());
        ConfigError::Problems(vec![match in_channel.is_empty() {
            true => self.located(message),
            false => format!("{}: {message}", in_channel.join(", ")),
        }])
    }

    /// Prefixes `message` with the locations of the keys that it names.
    pub(super) fn located(&self, message: String) -> String {
        match self.named_in(&message).join(", ") {
            locations if locations.is_empty() => message,
            locations => format!("{locations}: {message}"),
        }
    }

    /// The locations of the configured keys that `message` names. After a leading `[SECTION]`, it
    /// can name them without their section.
    fn named_in(&self, message: &str) -> Vec<&str> {
        let section = message.strip_prefix('[').and_then(|it| it.split_once(']'));
        let section = section.unwrap_or_default().0;
        let names = words(message).flat_map(|word| [word.to_owned(), format!("{section}.{word}")]);
        let mut locations = Vec::new();
        for name in names.filter(|name| self.configured.contains(name)) {
            let location = self.locations.get(&name);
            locations.extend(location.filter(|it| !locations.contains(it)));
        }
        locations
    }
}

fn words(message: &str) -> impl Iterator<Item = &str> {
    let words = message.split(|c: char| !c.is_alphanumeric() && !"_.-".contains(c));
    words.filter(|word| !word.is_empty())
}
