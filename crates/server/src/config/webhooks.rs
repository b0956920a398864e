//! The tables `[webhooks.NAME]`.
//!
//! Only the commands that start or check a server validate their values, so that `tidings backup`
//! or `tidings token` works without the secrets in the service's environment.

use std::collections::BTreeMap;

use auth::Claims;
use commands::stderr::say;
use rows::Schema;
use serde_json::{Map, json};
use source::{Code, Sources};
use toml::{Table, Value};
use webhooks::{Endpoint, InvalidEndpoint, RequestOptions, Selection, Webhook};
use wire::{ChannelScope, Scope, is_channel_name};

use super::{ConfigError, Secret, Settings, queries};

pub(super) const SECTION: &str = "webhooks";
pub(super) const VARIABLE_PREFIX: &str = "TIDINGS_WEBHOOKS_";

/// The keys whose value is a string, and which a variable can set.
const TEXT_KEYS: [&str; 4] = ["scope", "url", "secret", "proxy"];

/// A value in `[SECTION.TABLE]` that can be confidential.
pub(super) struct TableSecret<'a> {
    pub(super) section: &'static str,
    pub(super) table: &'a str,
    /// That of a header is like `headers.authorization`.
    pub(super) key: String,
    pub(super) variable: String,
    pub(super) value: &'a Secret,
}

impl<'a> TableSecret<'a> {
    /// The `values` of a table, and the `headers` that it has under `headers_key`.
    pub(super) fn all(
        (section, table): (&'static str, &'a str),
        values: &'a BTreeMap<String, Secret>,
        (headers_key, headers): (&'static str, &'a Headers),
    ) -> impl Iterator<Item = Self> {
        let headers = headers.0.iter().filter_map(move |(name, value)| {
            Some((format!("{headers_key}.{name}"), value.as_ref()?))
        });
        let values = values.iter().map(|(key, value)| (key.clone(), value));
        values.chain(headers).map(move |(key, value)| Self {
            section,
            table,
            variable: table_variable(section, table, &key.replace('.', "_")),
            key,
            value,
        })
    }
}

/// Further headers of a webhook's requests, by their names in lower case.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Headers(BTreeMap<String, Option<Secret>>);

impl Headers {
    pub(super) fn read(value: &Value) -> Result<Self, &'static str> {
        let expected = "expected a table of strings, such as { Authorization = \"Bearer …\" }";
        let mut headers = BTreeMap::new();
        for (name, value) in value.as_table().ok_or(expected)? {
            let value = Secret::shared(value.as_str().ok_or(expected)?.trim());
            if headers.insert(name.to_lowercase(), value).is_some() {
                return Err("two names differ only in case; remove one");
            }
        }
        Ok(Self(headers))
    }

    /// `suffix` is the end of a variable, such as `X_API_KEY`. It names a header of the file, or
    /// else one with `-` for each `_`. An empty variable counts as unset.
    pub(super) fn set_variable(&mut self, suffix: &str, text: &str) {
        let dashed = suffix.to_lowercase().replace('_', "-");
        let declared = self.0.keys().find(|name| name.replace('_', "-") == dashed);
        let name = declared.cloned().unwrap_or(dashed);
        let value = Secret::shared(text.trim());
        self.0.extend(value.map(|value| (name, Some(value))));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `variable` is what the names of the headers' variables start with.
    pub(super) fn to_options(&self, variable: &str) -> Result<RequestOptions, String> {
        let mut options = RequestOptions::default();
        for (name, value) in &self.0 {
            let result = options.set_header(name, value.as_ref().map_or("", Secret::as_str));
            result.map_err(|error| error.to_string())?;
            if value.is_none() {
                let suffix = name.replace('-', "_").to_uppercase();
                return Err(format!(
                    "`{name}` is empty; set it here, or in {variable}_{suffix}"
                ));
            }
        }
        Ok(options)
    }
}

/// Sets the proxy for `url`, if `setting` has one.
pub(super) fn set_proxy(
    options: &mut RequestOptions,
    setting: Option<&Secret>,
    url: &str,
) -> Result<(), String> {
    let Some(setting) = setting else {
        return Ok(());
    };
    let url = webhooks::parse_url(url).map_err(|error| error.to_string())?;
    let result = options.set_proxy(setting.as_str(), &url);
    result.map_err(|error| error.to_string())
}

/// One webhook, as it was written.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct WebhookTable {
    texts: BTreeMap<String, Secret>,
    claims: Table,
    headers: Headers,
}

impl WebhookTable {
    fn set_text(&mut self, key: &str, text: &str) {
        let value = Secret::shared(text.trim());
        self.texts
            .extend(value.map(|value| (key.to_owned(), value)));
    }

    fn set(&mut self, key: &str, value: &Value) -> Result<(), &'static str> {
        if key == "claims" {
            let claims = value.as_table();
            self.claims = claims
                .ok_or("expected a table, such as { sub = \"7\" }")?
                .clone();
        } else if key == "headers" {
            self.headers = Headers::read(value)?;
        } else if key == "proxy" && value.is_bool() {
            self.set_text(key, &value.to_string());
        } else if TEXT_KEYS.contains(&key) {
            self.set_text(key, value.as_str().ok_or("expected a string")?);
        } else {
            return Err(
                "unknown key; expected `scope`, `url`, `secret`, `claims`, `headers` or `proxy`",
            );
        }
        Ok(())
    }
}

impl Settings {
    pub(super) fn read_webhooks(&mut self, tables: &Table) -> Result<(), ConfigError> {
        for (name, table) in tables {
            let entries = match table {
                Value::Table(entries) if is_channel_name(name) => Ok(entries),
                Value::Table(_) => Err("a name has up to 64 letters, digits, `-` or `_`"),
                Value::Array(_) => Err(queries::NOT_A_LIST),
                _ => Err("give the webhook a name, as in [webhooks.rooms]"),
            };
            let mut webhook = WebhookTable::default();
            for (key, value) in entries.map_err(|problem| self.webhook_error(name, "", problem))? {
                let result = webhook.set(key, value);
                result.map_err(|problem| self.webhook_error(name, key, problem))?;
            }
            self.webhooks.insert(name.clone(), webhook);
        }
        Ok(())
    }

    pub(super) fn set_webhook_variable(&mut self, variable: &str, text: &str) {
        for (name, table) in &mut self.webhooks {
            let mut keys = TEXT_KEYS.into_iter();
            if let Some(key) = keys.find(|key| variable_of(name, key) == variable) {
                table.set_text(key, text);
                self.locations
                    .insert(format!("{SECTION}.{name}.{key}"), variable);
                return;
            }
        }
        // In reverse, `a-headers` comes before `a`, whose prefix it shares.
        for (name, table) in self.webhooks.iter_mut().rev() {
            if let Some(suffix) = variable.strip_prefix(&variable_of(name, "headers_")) {
                return table.headers.set_variable(suffix, text);
            }
        }
        say!(
            "warning: {variable} is ignored; it names no `scope`, `url`, `secret`, `proxy` or \
             header of a [webhooks.NAME] in the configuration file"
        );
    }

    pub(super) fn webhook_secrets(&self) -> impl Iterator<Item = TableSecret<'_>> {
        self.webhooks.iter().flat_map(|(name, table)| {
            TableSecret::all((SECTION, name), &table.texts, ("headers", &table.headers))
        })
    }

    /// The webhooks by name, if all are valid as far as the configuration shows.
    pub(crate) fn webhooks(&self) -> Result<BTreeMap<String, Webhook>, ConfigError> {
        let tables = self.webhooks.iter();
        tables
            .map(|(name, table)| Ok((name.clone(), self.webhook(name, table)?)))
            .collect()
    }

    /// Checks the webhooks, and with a `schema` also the params and policies of their queries.
    pub(crate) fn check_webhooks(&self, schema: Option<&Schema>) -> Result<(), ConfigError> {
        for (name, webhook) in self.webhooks()? {
            let Selection { scope, claims } = &webhook.selection;
            if let Some(schema) = schema.filter(|_| Sources::kind(scope) == "query")
                && let Err(fault) = schema.check_scope(scope, claims)
            {
                let denied = "the query's policy denies this webhook; give it the claims that the \
                              policy reads, as in `claims = { sub = \"7\" }`";
                return Err(match fault.code {
                    Code::NotPermitted => self.webhook_error(&name, "claims", denied),
                    _ => self.webhook_error(&name, "scope", &fault.text()),
                });
            }
        }
        Ok(())
    }

    /// The tables for `--print-config`. A URL can contain a token.
    pub(super) fn print_webhooks(&self) -> String {
        let mut text = String::new();
        for (name, table) in &self.webhooks {
            text += &format!("\n[{SECTION}.{name}]\n");
            for (key, value) in &table.texts {
                text += &match key.as_str() {
                    "scope" => format!("scope = {}\n", Value::from(value.as_str())),
                    _ => format!("# {key} is set and not shown\n"),
                };
            }
            if !table.headers.is_empty() {
                text += "# headers is set and not shown\n";
            }
            text += &format!("claims = {}\n", Value::from(table.claims.clone()));
        }
        text
    }

    fn webhook(&self, name: &str, table: &WebhookTable) -> Result<Webhook, ConfigError> {
        let invalid = |key, problem: &str| self.webhook_error(name, key, problem);
        let required = |key| {
            let missing = format!("missing; set it here, or in {}", variable_of(name, key));
            let value = table.texts.get(key).map(Secret::as_str);
            value.ok_or_else(|| invalid(key, &missing))
        };
        if self.http.is_none() {
            return Err(invalid("", "webhooks need `serve.http`, which is off"));
        }
        let scope = required("scope")?;
        let checked = self.check_webhook_scope(scope);
        checked.map_err(|problem| invalid("scope", &problem))?;
        if !table.claims.is_empty() && Sources::kind(scope) != "query" {
            let problem = "only a query has a policy for webhooks; remove the claims";
            return Err(invalid("claims", problem));
        }
        let endpoint = Endpoint::new(required("url")?, required("secret")?);
        let endpoint = endpoint.map_err(|error| match error {
            InvalidEndpoint::Url | InvalidEndpoint::Credentials => {
                invalid("url", &error.to_string())
            }
            InvalidEndpoint::Secret => invalid("secret", &error.to_string()),
        })?;
        let options = table.headers.to_options(&variable_of(name, "headers"));
        let mut options = options.map_err(|problem| invalid("headers", &problem))?;
        let proxied = set_proxy(&mut options, table.texts.get("proxy"), required("url")?);
        proxied.map_err(|problem| invalid("proxy", &problem))?;
        let members = table
            .claims
            .iter()
            .map(|(name, value)| (name.clone(), json!(value)));
        let claims =
            Claims::new(Map::from_iter(members), None).with_tenant_from(&self.tenant_claim);
        let scope = scope.to_owned();
        Ok(Webhook {
            selection: Selection { scope, claims },
            public_scope: None,
            endpoint: endpoint.with_options(options),
        })
    }

    fn check_webhook_scope(&self, scope: &str) -> Result<(), String> {
        match Sources::kind(scope) {
            "doc" | "channel" => match scope.parse() {
                Ok(Scope::Channel(channel)) => self.check_webhook_channel(&channel),
                parsed => parsed.map(drop).map_err(|error| error.to_string()),
            },
            "events" => {
                let config = self.events.config().map_err(|error| error.to_string())?;
                config.check_watch(scope).map_err(|fault| match fault.code {
                    Code::ShardRequired | Code::MultipleShards => format!(
                        "{}; declare a webhook for each shard, and add `;shard=N` to its scope",
                        fault.text()
                    ),
                    _ => fault.text(),
                })
            }
            "query" => {
                let name = scope.split([':', '?']).nth(1).unwrap_or_default();
                match self.queries.config.queries.contains_key(name) {
                    true => Ok(()),
                    false => Err(format!("the configuration has no [queries.{name}]")),
                }
            }
            _ => Err("a scope starts with `doc:`, `events:`, `channel:` or `query:`".to_owned()),
        }
    }

    fn check_webhook_channel(&self, scope: &ChannelScope) -> Result<(), String> {
        let name = scope.name();
        let declarations = self
            .channels
            .declarations()
            .map_err(|error| error.to_string())?;
        let Some(declaration) = declarations.iter().find(|channel| channel.name() == name) else {
            return Err(format!("the configuration has no [channels.{name}]"));
        };
        let is_whole_channel = scope.params().count() == 0;
        match channels::invalid_param(declaration, scope) {
            Some(problem) if !is_whole_channel => Err(problem),
            _ => Ok(()),
        }
    }

    fn webhook_error(&self, name: &str, key: &str, problem: &str) -> ConfigError {
        self.table_error(SECTION, name, key, problem)
    }

    /// Locates `problem` at `key`, or at the table `[SECTION.NAME]` if that is empty or unset.
    pub(super) fn table_error(
        &self,
        section: &str,
        name: &str,
        key: &str,
        problem: &str,
    ) -> ConfigError {
        let table = format!("{section}.{name}");
        let path = format!("{table}.{key}");
        let path = path.trim_end_matches('.');
        // A header is located at the table of headers.
        let parent = path.rsplit_once('.').map_or(path, |parts| parts.0);
        let mut names = [path, parent, &table].into_iter();
        let location = names.find_map(|name| self.locations.get(name));
        let location = location.unwrap_or_default();
        ConfigError::Problems(vec![format!("{location}: {path}: {problem}")])
    }
}

fn variable_of(name: &str, key: &str) -> String {
    table_variable(SECTION, name, key)
}

/// The variable that sets `key` in the table `[SECTION.NAME]`.
pub(super) fn table_variable(section: &str, name: &str, key: &str) -> String {
    format!("TIDINGS_{section}_{name}_{key}")
        .replace('-', "_")
        .to_uppercase()
}
