//! The tables `[entities.NAME]`, `[queries.NAME]` and `[mutations.NAME]`, with their line numbers.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::Spanned;
use toml::de::{DeTable, DeValue, ValueDeserializer};

use super::error::in_toml_terms;
use super::{ConfigError, value};

pub(super) const SECTIONS: [&str; 3] = ["entities", "queries", "mutations"];

pub(super) const NOT_A_LIST: &str = "expected a table, not a list; use single brackets";

/// What the configuration file declares about the database.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueryTables {
    /// Without channels, which environment variables can still change.
    pub(super) config: rows::Config,
    written: toml::Table,
    file: String,
    /// The line of every `SECTION.NAME` and `SECTION.NAME.KEY`.
    lines: BTreeMap<String, usize>,
}

impl QueryTables {
    /// Reads the declarations from `text`, which parses as `document`. Reports all invalid ones.
    pub(super) fn read(
        file: &str,
        text: &str,
        document: &toml::Table,
    ) -> Result<Self, ConfigError> {
        let spanned = DeTable::parse(text).map_err(|it| ConfigError::syntax(file, text, &it))?;
        let breaks: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
        let line = |offset: usize| breaks.partition_point(|at| *at < offset) + 1;
        let mut tables = Self {
            file: file.to_owned(),
            written: document.clone(),
            ..Self::default()
        };
        tables
            .written
            .retain(|section, _| SECTIONS.contains(&section));
        let mut problems = Vec::new();
        for (section, entries) in spanned.get_ref() {
            for (name, table) in entries.get_ref().as_table().into_iter().flatten() {
                let path = format!("{section}.{name}");
                for (key, _) in table.get_ref().as_table().into_iter().flatten() {
                    tables
                        .lines
                        .insert(format!("{path}.{key}"), line(key.span().start));
                }
                if let Err(error) = tables.declare(section.get_ref(), name.to_string(), table) {
                    let start = error.span().unwrap_or_else(|| name.span()).start;
                    let message = explain(error.message(), start, table.get_ref());
                    problems.push((line(start), format!("[{path}]: {message}")));
                }
                tables.lines.insert(path, line(name.span().start));
            }
        }
        tables.report(problems).map(|()| tables)
    }

    fn declare(
        &mut self,
        section: &str,
        name: String,
        table: &Spanned<DeValue<'_>>,
    ) -> Result<(), toml::de::Error> {
        let mut table = table.clone();
        if let DeValue::Table(entries) = table.get_mut()
            && let Some(persist) = entries.get_mut("persist")
            && let Some(boolean) = boolean(persist.get_ref())
        {
            *persist.get_mut() = DeValue::Boolean(boolean);
        }
        let (config, table) = (&mut self.config, ValueDeserializer::from(table));
        match section {
            "entities" => drop(
                config
                    .entities
                    .insert(name, Deserialize::deserialize(table)?),
            ),
            "queries" => drop(
                config
                    .queries
                    .insert(name, Deserialize::deserialize(table)?),
            ),
            "mutations" => drop(
                config
                    .mutations
                    .insert(name, Deserialize::deserialize(table)?),
            ),
            _ => {}
        }
        Ok(())
    }

    /// The full name of one declaration, if there are any.
    pub(super) fn first_name(&self) -> Option<String> {
        self.written.iter().find_map(|(section, tables)| {
            let name = tables.as_table()?.keys().next()?;
            Some(format!("{section}.{name}"))
        })
    }

    /// Fails with the file and line of each problem, if there are any.
    pub(crate) fn check(&self, problems: &[rows::Problem]) -> Result<(), ConfigError> {
        let located = problems.iter().map(|problem| {
            let table = format!("{}.{}", problem.section, problem.name);
            let key = self.lines.get(&format!("{table}.{}", problem.key));
            let line = key.or_else(|| self.lines.get(&table));
            (line.copied().unwrap_or(1), problem.to_string())
        });
        self.report(located.collect())
    }

    fn report(&self, mut problems: Vec<(usize, String)>) -> Result<(), ConfigError> {
        if problems.is_empty() {
            return Ok(());
        }
        problems.sort();
        let lines = problems
            .iter()
            .map(|(line, text)| format!("{}:{line}: {text}", self.file));
        Err(ConfigError::Problems(lines.collect()))
    }

    /// The declarations as TOML.
    pub(super) fn print(&self) -> String {
        match self.written.is_empty() {
            true => String::new(),
            false => format!("\n{}", self.written),
        }
    }
}

fn boolean(typed: &DeValue<'_>) -> Option<bool> {
    let text = typed
        .as_str()
        .or_else(|| Some(typed.as_integer()?.as_str()))?;
    value::boolean(text.trim())
}

/// Adds the key and the fix to serde's `message` about the byte at `offset` in `table`.
fn explain(message: &str, offset: usize, table: &DeValue<'_>) -> String {
    if table.is_array() {
        return NOT_A_LIST.to_owned();
    }
    let message = in_toml_terms(message);
    let entries = table.as_table().into_iter().flatten();
    let preceding = entries.filter(|(key, _)| key.span().start <= offset);
    let entry = preceding.max_by_key(|(key, _)| key.span().start);
    let is_named = |key| message.starts_with(&format!("unknown field `{key}`"));
    let Some((key, typed)) = entry.filter(|(key, _)| !is_named(*key)) else {
        return message;
    };
    let fix = match typed.get_ref() {
        DeValue::Boolean(it) if key.get_ref() == "policy" => format!("; write `\"{it}\"`"),
        DeValue::String(it) if message.ends_with("integer") && it.parse::<usize>().is_ok() => {
            "; remove the quotes".to_owned()
        }
        _ => String::new(),
    };
    format!("{key}: {message}{fix}")
}
