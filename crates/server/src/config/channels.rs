//! The channels that the application declares: the tables `[channels.NAME]`.
//!
//! Their names are the application's own, so they are read as they stand and judged as a whole by
//! the declarations themselves; what is wrong is told with the channel's name. A variable
//! `TIDINGS_CHANNELS_NAME_KEY` sets one key of a channel that the file declares, as TOML or, if it
//! is none, as a text: the URL of a back end is another in every place.

use std::collections::BTreeMap;
use std::time::Duration;

use channels::{Declaration, Declarations, Right, Spec};
use serde::Deserialize;
use toml::{Table, Value};

use super::error::in_toml_terms;
use super::{ConfigError, age, value};

/// The section, and what the variables of its keys begin with.
pub(super) const SECTION: &str = "channels";
const VARIABLES: &str = "TIDINGS_CHANNELS_";
const RECORDS: &str = "records";
pub(super) const HISTORY_AGE: &str = "history_age_ms";

/// The channels as they are written, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ChannelTables(BTreeMap<String, Table>);

impl ChannelTables {
    /// Takes the table of one channel. A boolean or a duration may have any form that others have.
    pub(super) fn insert(&mut self, name: &str, mut table: Table) {
        for (key, typed) in &mut table {
            let text = value::text(typed);
            let boolean = value::boolean(text.trim()).map(Value::Boolean);
            let mut readings = duration(key, &text).into_iter().chain(boolean);
            if let Some(reading) = readings.find(|reading| parse_key(name, key, reading).is_ok()) {
                *typed = reading;
            }
        }
        self.0.insert(name.to_owned(), table);
    }

    /// Sets the key that `variable` names and returns its full name, if its channel is declared.
    pub(super) fn set_variable(&mut self, variable: &str, text: &str) -> Option<String> {
        // In reverse, so that `chat-room` is tried before `chat`.
        let mut matches: Vec<_> = self
            .0
            .iter_mut()
            .rev()
            .filter_map(|(name, table)| {
                let prefix = format!("{VARIABLES}{}_", name.replace('-', "_").to_uppercase());
                let key = variable.strip_prefix(&prefix)?.to_lowercase();
                let readings = [
                    text.trim().parse().ok(),
                    value::boolean(text.trim()).map(Value::Boolean),
                    duration(&key, text),
                    Some(text.into()),
                    Some(Value::Array(
                        text.split(',').map(|it| it.trim().into()).collect(),
                    )),
                ];
                let mut readings = readings.into_iter().flatten();
                let valid = readings.find(|value| parse_key(name, &key, value).is_ok());
                Some((name, table, key, valid))
            })
            .collect();
        matches.sort_by_key(|(.., valid)| valid.is_none());
        let (name, table, key, valid) = matches.into_iter().next()?;
        table.insert(key.clone(), valid.unwrap_or_else(|| text.into()));
        Some(format!("{SECTION}.{name}.{key}"))
    }

    /// True if the variable is meant for a channel.
    pub(super) fn is_variable(variable: &str) -> bool {
        variable.starts_with(VARIABLES)
    }

    /// The names of all channels.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The key and text of each policy. A backend's URL differs by deployment, and is left out.
    pub(crate) fn policies(&self) -> impl Iterator<Item = (String, Option<String>)> {
        self.0.iter().flat_map(|(name, table)| {
            ["policy", "publish"].map(|key| {
                let text = table
                    .get(key)
                    .map(|rule| rule.as_str().unwrap_or("{ ask }").to_owned());
                (format!("{SECTION}.{name}.{key}"), text)
            })
        })
    }

    /// What is declared, if all of it is sound.
    pub(crate) fn declarations(&self) -> Result<Declarations, ConfigError> {
        for (name, table) in self.0.iter().filter(|it| parse(it.0, it.1).is_err()) {
            for (key, value) in table {
                parse_key(name, key, value).map_err(|it| name_key(it, key, value))?;
            }
        }
        let declared: Result<Vec<Declaration>, ConfigError> = self
            .0
            .iter()
            .map(|(name, table)| declare(name, table))
            .collect();
        Ok(Declarations::new(declared?)?)
    }

    /// The full name of the first key that needs a database.
    pub(super) fn first_database_key(&self) -> Option<String> {
        self.specs().ok()?.iter().find_map(|(name, spec)| {
            let policy = spec.policies.keys().next().map(String::as_str);
            let key = spec.records.first().map(|_| RECORDS).or(policy)?;
            Some(format!("{SECTION}.{name}.{key}"))
        })
    }

    /// What the planner needs to know about each channel.
    pub(super) fn specs(&self) -> Result<BTreeMap<String, rows::ChannelSpec>, ConfigError> {
        let specs = self.0.iter().map(|(name, table)| {
            let (Spec { params, events, .. }, extras) = parse(name, table)?;
            let expression = |key| table.get(key).and_then(Value::as_str).map(str::to_owned);
            let declaration = declare(name, table)?;
            let policies = [Right::Join, Right::Publish]
                .into_iter()
                .filter_map(|right| {
                    Some((
                        right.key().to_owned(),
                        declaration.policy_query(right)?.to_owned(),
                    ))
                });
            let spec = rows::ChannelSpec {
                params: params.into_keys().collect(),
                events,
                records: extras.records,
                policy: expression("policy"),
                publish: expression("publish"),
                shared_by_tenants: extras.shared_by_tenants,
                policies: policies.collect(),
            };
            Ok((name.clone(), spec))
        });
        specs.collect()
    }

    /// The same channels, with each age in the form that a configuration file needs.
    pub(super) fn with_units(&self) -> Self {
        let mut tables = self.0.clone();
        for table in tables.values_mut() {
            if let Some(age_ms) = table.get(HISTORY_AGE).and_then(Value::as_integer) {
                let age = age::print(Duration::from_millis(age_ms.unsigned_abs()));
                table.insert(HISTORY_AGE.to_owned(), age.into());
            }
        }
        Self(tables)
    }

    /// The channels as TOML. Nodes compare this text, so its ages stay numbers.
    pub(super) fn print(&self) -> String {
        let section = BTreeMap::from([(SECTION, &self.0)]);
        let text = (!self.0.is_empty()).then(|| toml::to_string(&section));
        let text = text.map(|text| text.expect("what was read as TOML can be written as TOML"));
        text.map_or_else(String::new, |text| format!("\n{text}"))
    }
}

/// The milliseconds in `text`, such as `30m`, if `key` takes a duration.
fn duration(key: &str, text: &str) -> Option<Value> {
    let milliseconds = key
        .ends_with("_ms")
        .then(|| value::milliseconds(text.trim()))??;
    milliseconds.try_into().ok().map(Value::Integer)
}

/// Checks the type of one key, because serde's errors do not say which key they are about.
fn parse_key(name: &str, key: &str, value: &Value) -> Result<(), ConfigError> {
    parse(name, &Table::from_iter([(key.to_owned(), value.clone())])).map(drop)
}

/// Adds the key, and the fix for a quoted number or boolean, to an error of [`parse_key`].
fn name_key(mut error: ConfigError, key: &str, value: &Value) -> ConfigError {
    if let ConfigError::Channel { name, message } = &mut error {
        if key == HISTORY_AGE {
            *message = format!("{key}: expected {}, not {value}", age::WANTED);
            return error;
        }
        if !message.starts_with(key) && !message.contains(&format!("`{key}`")) {
            *message = format!("{key}: {}", in_toml_terms(message));
        }
        let unquoted = value.as_str().and_then(|text| text.parse().ok());
        if unquoted.is_some_and(|value| parse_key(name, key, &value).is_ok()) {
            message.push_str("; remove the quotes");
        }
    }
    error
}

/// The keys of a channel that [`Spec`] does not have.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Extras {
    conflate: Vec<String>,
    forward_cookies: Vec<String>,
    forward_token: bool,
    records: Vec<String>,
    shared_by_tenants: bool,
}

const EXTRAS: [&str; 5] = [
    "conflate",
    "forward_cookies",
    "forward_token",
    RECORDS,
    "shared_by_tenants",
];

fn declare(name: &str, table: &Table) -> Result<Declaration, ConfigError> {
    let (spec, extras) = parse(name, table)?;
    let mut builder = spec
        .builder(name)
        .conflate(extras.conflate.iter().map(String::as_str))
        .forward_cookies(extras.forward_cookies.iter().map(String::as_str));
    if extras.forward_token {
        builder = builder.forward_token();
    }
    Ok(builder.build()?)
}

fn parse(name: &str, table: &Table) -> Result<(Spec, Extras), ConfigError> {
    let invalid = |message: &str| ConfigError::Channel {
        name: name.to_owned(),
        message: message.replace('\n', ", ").replace(
            ", `catch_up`",
            &format!(", `catch_up`, `{}`", EXTRAS.join("`, `")),
        ),
    };
    let mut table = table.clone();
    let extras: Table = EXTRAS
        .iter()
        .filter_map(|key| table.remove_entry(*key))
        .collect();
    let extras = Extras::deserialize(extras).map_err(|it| invalid(it.to_string().trim_end()))?;
    let mut spec = Spec::deserialize(Value::Table(table)).map_err(|it| invalid(it.message()))?;
    if !extras.records.is_empty() && spec.catch_up.is_none() {
        let params: Vec<_> = spec
            .params
            .keys()
            .map(|it| format!("{it}={{{it}}}"))
            .collect();
        let url = format!("/v1/channels/{name}/records?{}", params.join("&"));
        spec.catch_up = Some(url.trim_end_matches('?').to_owned());
    }
    Ok((spec, extras))
}
