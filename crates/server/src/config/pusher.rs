//! The tables `[pusher.NAME]`.
//!
//! As with webhooks, only the commands that start or check a server need their secrets.

use std::collections::BTreeMap;

use commands::stderr::say;
use pusher::{APP_NAME_BYTES_MAX, AppConfig, DATA_BYTES_MAX};
use toml::{Table, Value};
use wire::is_channel_name;

use super::webhooks::{Headers, TableSecret, set_proxy, table_variable};
use super::{ConfigError, Secret, Settings, queries, value};

pub(super) const SECTION: &str = "pusher";
pub(super) const VARIABLE_PREFIX: &str = "TIDINGS_PUSHER_";

const KEYS: [&str; 8] = [
    "id",
    "key",
    "secret",
    "client_events",
    "client_events_per_second",
    "data_bytes",
    "webhook",
    "webhook_proxy",
];

/// The one key whose value is a table.
const HEADERS_KEY: &str = "webhook_headers";

/// Those that `--print-config` omits. A URL can contain a token.
const SECRET_KEYS: [&str; 3] = ["secret", "webhook", "webhook_proxy"];

/// The settings of one application, whether they come from the file or a variable.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PusherTable {
    values: BTreeMap<String, Secret>,
    headers: Headers,
}

/// The applications by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PusherTables(pub(super) BTreeMap<String, PusherTable>);

impl PusherTables {
    /// The names of all applications.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(super) fn secrets(&self) -> impl Iterator<Item = TableSecret<'_>> {
        self.0.iter().flat_map(|(name, table)| {
            TableSecret::all(
                (SECTION, name),
                &table.values,
                (HEADERS_KEY, &table.headers),
            )
        })
    }

    fn set(&mut self, name: &str, key: &str, text: &str) {
        let values = &mut self.0.entry(name.to_owned()).or_default().values;
        values.extend(Secret::shared(text.trim()).map(|value| (key.to_owned(), value)));
    }

    /// The tables for `--print-config`.
    pub(super) fn print(&self) -> String {
        let mut text = String::new();
        for (name, table) in &self.0 {
            text += &format!("\n[{SECTION}.{name}]\n");
            if !table.headers.is_empty() {
                text += &format!("# {HEADERS_KEY} is set and not shown\n");
            }
            for (key, value) in &table.values {
                text += &match SECRET_KEYS.contains(&key.as_str()) {
                    true => format!("# {key} is set and not shown\n"),
                    false => format!("{key} = {}\n", Value::from(value.as_str())),
                };
            }
        }
        text
    }
}

impl Settings {
    pub(super) fn read_pusher(&mut self, tables: &Table) -> Result<(), ConfigError> {
        for (name, table) in tables {
            let entries = match table {
                Value::Table(entries) if is_identifier(name) => Ok(entries),
                Value::Table(_) => Err(identifier_rule("a name")),
                Value::Array(_) => Err(queries::NOT_A_LIST.to_owned()),
                _ => Err("give the application a name, as in [pusher.shop]".to_owned()),
            };
            let entries =
                entries.map_err(|problem| self.table_error(SECTION, name, "", &problem))?;
            self.pusher.0.entry(name.clone()).or_default();
            for (key, value) in entries {
                let invalid = |problem: &str| self.table_error(SECTION, name, key, problem);
                if key == HEADERS_KEY {
                    let headers = Headers::read(value).map_err(invalid)?;
                    self.pusher.0.entry(name.clone()).or_default().headers = headers;
                    continue;
                }
                if !KEYS.contains(&key.as_str()) {
                    return Err(invalid(&format!(
                        "unknown key; expected `{}`, `{HEADERS_KEY}`",
                        KEYS.join("`, `")
                    )));
                }
                let text = match value {
                    Value::String(text) => text.clone(),
                    Value::Integer(_) | Value::Boolean(_) => value.to_string(),
                    _ => return Err(invalid("expected a string, an integer or a boolean")),
                };
                self.pusher.set(name, key, &text);
            }
        }
        Ok(())
    }

    pub(super) fn set_pusher_variable(&mut self, variable: &str, text: &str) {
        for (name, table) in self.pusher.0.iter_mut().rev() {
            let prefix = table_variable(SECTION, name, HEADERS_KEY) + "_";
            if let Some(suffix) = variable.strip_prefix(&prefix) {
                return table.headers.set_variable(suffix, text);
            }
        }
        let keys_of = |name: &str| KEYS.map(|key| (name.to_owned(), key));
        let mut keys = Vec::from_iter(self.pusher.names().flat_map(keys_of)).into_iter();
        match keys.find(|(name, key)| table_variable(SECTION, name, key) == variable) {
            Some((name, key)) => {
                self.pusher.set(&name, key, text);
                self.locations
                    .insert(format!("{SECTION}.{name}.{key}"), variable);
            }
            None => say!(
                "warning: {variable} is ignored; it names no key of a [pusher.NAME] in the \
                 configuration file"
            ),
        }
    }

    /// The applications, if all are valid.
    pub(crate) fn pusher_apps(&self) -> Result<Vec<AppConfig>, ConfigError> {
        let mut apps: Vec<AppConfig> = Vec::new();
        for (name, table) in &self.pusher.0 {
            let invalid = |key, problem: &str| self.table_error(SECTION, name, key, problem);
            if self.http.is_none() {
                return Err(invalid(
                    "",
                    "Pusher's protocol needs `serve.http`, which is off",
                ));
            }
            let app = parse_app(name, table).map_err(|(key, problem)| invalid(key, &problem))?;
            for other in &apps {
                let repeated = [("id", other.id == app.id), ("key", other.key == app.key)];
                if let Some((key, _)) = repeated.into_iter().find(|(_, is_equal)| *is_equal) {
                    let problem = format!("[pusher.{}] has it too; choose another", other.name);
                    return Err(invalid(key, &problem));
                }
            }
            apps.push(app);
        }
        Ok(apps)
    }
}

/// An error has the key, and its problem.
fn parse_app(name: &str, table: &PusherTable) -> Result<AppConfig, (&'static str, String)> {
    let optional = |key: &str| table.values.get(key).map(Secret::as_str);
    let missing = |key| {
        let variable = table_variable(SECTION, name, key);
        (
            key,
            format!("missing; set it here, or start the server with {variable}"),
        )
    };
    let required = |key| optional(key).ok_or_else(|| missing(key));
    let number = |key, parse: fn(&str) -> Option<u64>, min: u64, max: u64| {
        let parse = |text| parse(text).filter(|number| (min..=max).contains(number));
        let invalid = || (key, format!("expected an integer from {min} to {max}"));
        let parsed = optional(key).map(|text| parse(text).ok_or_else(invalid));
        parsed.transpose()
    };
    let id = required("id")?;
    if !is_identifier(id) {
        return Err(("id", identifier_rule("an ID")));
    }
    let key = required("key")?;
    // Clients put it in a URL without escaping it.
    if key.contains(|character: char| !character.is_ascii_graphic() || "/?#%".contains(character)) {
        return Err((
            "key",
            "use ASCII characters, except spaces and / ? # %".to_owned(),
        ));
    }
    let secrets = Secret::list(required("secret")?);
    let secrets = Vec::from_iter(secrets.iter().map(|secret| secret.as_str().to_owned()));
    if secrets.is_empty() {
        return Err(missing("secret"));
    }
    let mut app = AppConfig::new(name, id, key, secrets);
    if let Some(text) = optional("client_events") {
        let invalid = || ("client_events", "expected true or false".to_owned());
        app.client_events = value::boolean(text).ok_or_else(invalid)?;
    }
    if let Some(rate) = number("client_events_per_second", value::integer, 0, 1_000_000)? {
        app.client_events_per_second = rate as u32;
    }
    if let Some(bytes) = number("data_bytes", value::bytes, 1, DATA_BYTES_MAX as u64)? {
        app.data_bytes = bytes as usize;
    }
    if let Some(url) = optional("webhook") {
        webhooks::parse_url(url).map_err(|error| ("webhook", error.to_string()))?;
        app.webhook = Some(url.to_owned());
        let variable = table_variable(SECTION, name, HEADERS_KEY);
        let options = table.headers.to_options(&variable);
        app.webhook_options = options.map_err(|problem| (HEADERS_KEY, problem))?;
        let proxy = table.values.get("webhook_proxy");
        set_proxy(&mut app.webhook_options, proxy, url)
            .map_err(|problem| ("webhook_proxy", problem))?;
    }
    Ok(app)
}

fn is_identifier(text: &str) -> bool {
    is_channel_name(text) && text.len() <= APP_NAME_BYTES_MAX
}

fn identifier_rule(what: &str) -> String {
    format!("{what} has up to {APP_NAME_BYTES_MAX} letters, digits, `-` or `_`")
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: &str = "[pusher.shop]\nid = 1\nkey = 'key'\n";

    fn apps(text: &str, secret: &str) -> Result<Vec<AppConfig>, String> {
        let mut settings = Settings::default();
        let read = settings.read_text("tidings.toml", text);
        settings.set_pusher_variable("TIDINGS_PUSHER_SHOP_SECRET", secret);
        assert!(!settings.print().contains("hidden"));
        let apps = read.and_then(|()| settings.pusher_apps());
        apps.map_err(|error| error.to_string())
    }

    #[test]
    fn values_have_the_forms_of_other_settings() {
        let text = format!("{SHOP}client_events = 'yes'\ndata_bytes = '20KiB'");
        let secrets = vec!["hidden".to_owned(), "older".to_owned()];
        let mut expected = AppConfig::new("shop", "1", "key", secrets);
        expected.client_events = true;
        expected.data_bytes = 20 << 10;
        assert_eq!(apps(&text, "hidden, older\r\n"), Ok(vec![expected]));
    }

    #[test]
    fn a_mistake_in_a_table_that_a_reload_adds_has_its_line() {
        let mut loaded = Settings::default();
        loaded.read_text("tidings.toml", SHOP).unwrap();
        let next = Settings::default().reloaded(&loaded, true);
        let error = next.pusher_apps().unwrap_err().to_string();
        assert!(error.starts_with("tidings.toml:1: pusher.shop"), "{error}");
    }

    #[test]
    fn a_mistake_names_its_key() {
        for (more, secret, expected) in [
            ("", "", "pusher.shop.secret: missing"),
            ("", ",", "pusher.shop.secret: missing"),
            ("secrett = 's'", "s", "pusher.shop.secrett: unknown key"),
            ("webhook = 'shop.example'", "s", "webhook: expected an http"),
            (
                "data_bytes = 1048577",
                "s",
                "data_bytes: expected an integer",
            ),
            ("[pusher.t]\nid = '1.a'", "s", "pusher.t.id: an ID has"),
            (
                "[pusher.t]\nid = 1\nkey = 't'\nsecret = 't'",
                "s",
                "t.id: [pusher.shop] has it too",
            ),
        ] {
            let error = apps(&format!("{SHOP}{more}"), secret).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
