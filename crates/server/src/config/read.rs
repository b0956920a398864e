//! Reads the configuration file and the environment into [`Settings`].

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};

use commands::application;
use commands::stderr::say;

use super::key::Key;
use super::location::Locations;
use super::queries::{self, QueryTables};
use super::secret::SECRET_LEN_MIN;
use super::{
    ChannelTables, ConfigError, DEFAULT_FILE, DatabaseUrl, LOG_VARIABLE, Secret, Settings,
};
use super::{age, channels, keys, pusher, recordings, retention, suggest, value, webhooks};

impl Settings {
    pub(super) fn read_file(&mut self, named: Option<&Path>) -> Result<(), ConfigError> {
        let expand = |path: &Path| {
            path.to_str()
                .map_or_else(|| path.into(), |it| value::path(it).into())
        };
        let named: Option<PathBuf> = named.map(expand).filter(|it: &PathBuf| it != Path::new(""));
        let path = named.clone().unwrap_or_else(|| DEFAULT_FILE.into());
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if named.is_none() && error.kind() == io::ErrorKind::NotFound => {
                return Ok(());
            }
            Err(source) => return Err(ConfigError::Read { path, source }),
        };
        let file = path.display().to_string();
        let text = str::from_utf8(&bytes).map_err(|it| ConfigError::encoding(&file, &bytes, it))?;
        self.file = Some(path);
        self.read_text(&file, text)
    }

    pub(super) fn read_text(&mut self, file: &str, text: &str) -> Result<(), ConfigError> {
        let document: toml::Table =
            toml::from_str(text).map_err(|error| ConfigError::syntax(file, text, &error))?;
        self.locations = Locations::of_file(file, text)?;
        for (section, entries) in &document {
            let location = self.location_of(section);
            let is_known = keys::is_section(section) || suggest::holds_declarations(section);
            let has_header = entries.is_table() || entries.get(0).is_some_and(|it| it.is_table());
            if has_header && !is_known {
                return Err(ConfigError::unknown_section(&location, section));
            }
            let Some(entries) = entries.as_table() else {
                return Err(ConfigError::unknown(&location, section));
            };
            if section == channels::SECTION {
                self.read_channels(entries)?;
            } else if section == webhooks::SECTION {
                self.read_webhooks(entries)?;
            } else if section == pusher::SECTION {
                self.read_pusher(entries)?;
            } else if keys::is_section(section) {
                self.read_section(section, entries)?;
            }
            if section == recordings::SECTION {
                self.record_by_default(&location)?;
            }
        }
        self.queries = QueryTables::read(file, text, &document)?;
        Ok(())
    }

    pub(super) fn location_of(&self, name: &str) -> String {
        self.locations.get(name).unwrap_or_default().to_owned()
    }

    fn read_section(&mut self, section: &str, entries: &toml::Table) -> Result<(), ConfigError> {
        for (name, value) in entries {
            let full = format!("{section}.{name}");
            match (full.as_str(), value.as_table()) {
                (retention::DOCUMENTS, _) => self.read_document_retention(value)?,
                (retention::EVENTS, _) => self.read_event_retention(value)?,
                (_, Some(entries)) if keys::is_section(&full) => {
                    self.read_section(&full, entries)?;
                }
                _ => self.read_key(&full, value)?,
            }
        }
        Ok(())
    }

    fn read_key(&mut self, name: &str, value: &toml::Value) -> Result<(), ConfigError> {
        if self.refuse_moved_key(name) {
            return Ok(());
        }
        let location = self.location_of(name);
        let key = keys::find(name).ok_or_else(|| ConfigError::unknown(&location, name))?;
        let refused = || key.refuse("a list or a table", &location);
        let plain = match value {
            toml::Value::Array(texts) => key.joined(texts).ok_or_else(refused)?,
            toml::Value::String(text) => text.clone(),
            toml::Value::Table(_) if !key.takes_table() => return Err(refused()),
            other => other.to_string(),
        };
        self.set(key, &plain, &location)
    }

    fn read_channels(&mut self, entries: &toml::Table) -> Result<(), ConfigError> {
        for (name, table) in entries {
            let Some(table) = table.as_table() else {
                return Err(self.locate_invalid(ConfigError::Channel {
                    name: name.clone(),
                    message: match table.is_array() {
                        true => queries::NOT_A_LIST.to_owned(),
                        false => "expected a table in place of this value".to_owned(),
                    },
                }));
            };
            if let Some(age) = table.get(channels::HISTORY_AGE) {
                let key = format!("{}.{name}.{}", channels::SECTION, channels::HISTORY_AGE);
                self.require_unit(&key, &value::text(age));
            }
            self.channels.insert(name, table.clone());
        }
        Ok(())
    }

    /// Refuses a bare number as the history's age, which has the full name `key`.
    fn require_unit(&mut self, key: &str, typed: &str) {
        let location = self.location_of(key);
        let refusal = age::missing_unit(channels::HISTORY_AGE, typed, &location);
        self.refusals.set(key, &location, refusal);
    }

    /// Reads `TIDINGS_SECTION_KEY` for the known sections, and ignores other variables.
    pub(super) fn read_environment(
        &mut self,
        environment: impl IntoIterator<Item = (OsString, OsString)>,
    ) -> Result<(), ConfigError> {
        let ours = |(name, value): (OsString, OsString)| {
            // The first variable of a file can start with its byte order mark.
            let name = name.to_str()?.trim_start_matches('\u{feff}').to_owned();
            let is_empty = value::without_line_ending(&value.to_string_lossy()).is_empty();
            (name.starts_with("TIDINGS_") && !is_empty).then_some((name, value))
        };
        let mut variables: Vec<_> = environment.into_iter().filter_map(ours).collect();
        // The short name for the log comes first, so that the full one wins.
        variables.sort_by_key(|(name, _)| (name != LOG_VARIABLE, name.clone()));
        for (name, value) in variables {
            match keys::find_variable(&name) {
                Some(key) => {
                    let invalid = || key.refuse("invalid UTF-8", &name);
                    self.set(key, value.to_str().ok_or_else(invalid)?, &name)?;
                }
                None if is_service_link(&name, &value.to_string_lossy()) => {}
                None if ChannelTables::is_variable(&name) => {
                    self.set_channel_variable(&name, &value)?;
                }
                None if name.starts_with(webhooks::VARIABLE_PREFIX) => {
                    self.set_webhook_variable(&name, &value.to_string_lossy());
                }
                None if name.starts_with(pusher::VARIABLE_PREFIX) => {
                    self.set_pusher_variable(&name, &value.to_string_lossy());
                }
                None if self.refuse_moved_variable(&name) => {}
                None if keys::is_in_a_section(&name) => {
                    return Err(ConfigError::unknown_variable(&name));
                }
                None => self.sectionless_variables.push(name),
            }
        }
        Ok(())
    }

    /// Reports the variables such as `TIDINGS_DATA` whose key nothing else has set. Ignoring one
    /// for the data directory or for access could store data outside its volume, or admit callers.
    pub(super) fn check_sectionless_variables(&mut self) {
        for name in &self.sectionless_variables {
            let Some(key) = suggest::key_of_sectionless(name) else {
                continue;
            };
            let (setting, meant) = (key.full_name(), key.variable());
            if self.configured.contains(&setting) {
                continue;
            }
            if setting == "serve.data" || setting.starts_with("auth.") {
                let message = format!("unknown variable {name}; did you mean {meant}?");
                self.refusals.add(message);
            } else {
                say!("warning: {name} is ignored; did you mean {meant}?");
            }
        }
    }

    fn set_channel_variable(&mut self, name: &str, value: &OsStr) -> Result<(), ConfigError> {
        let value = value.to_str().map(value::without_line_ending);
        if let Some(key) = value.and_then(|value| self.channels.set_variable(name, value)) {
            self.locations.insert(key.clone(), name);
            if key.ends_with(channels::HISTORY_AGE) {
                self.require_unit(&key, value.unwrap_or_default());
            }
            return Ok(());
        }
        let declared: Vec<&str> = self.channels.names().collect();
        Err(ConfigError::ChannelVariable {
            name: name.to_owned(),
            declared: declared.join(", "),
        })
    }

    pub(super) fn set(
        &mut self,
        key: &Key,
        typed: &str,
        location: &str,
    ) -> Result<(), ConfigError> {
        let plain = key.normalise(typed);
        let refusal = key.refusal(&plain, location);
        if key.set(self, &plain).is_none() {
            // A placeholder is usually too short for a secret, which is not what is wrong with it.
            let padded = format!("{plain:SECRET_LEN_MIN$}");
            let is_read = refusal.is_some() && key.set(self, &padded).is_some();
            if !is_read {
                return Err(key.refuse(typed, location));
            }
        }
        if let Some(warning) = key.warning(typed, &plain) {
            say!("warning: {location}: {} {warning}", key.full_name());
        }
        self.refusals.set(&key.full_name(), location, refusal);
        self.configured.insert(key.full_name());
        self.values.insert(key.full_name(), Secret::shared(&plain));
        self.locations.insert(key.full_name(), location);
        Ok(())
    }

    /// Rewrites the URLs of databases as Tidings writes them. The first can name a `.env` file.
    pub(super) fn adopt_database_urls(&mut self) -> Result<(), ConfigError> {
        if let Some(file) = self.database_url.as_ref().map(Secret::as_str)
            && application::is_env_file(file)
        {
            let url = self
                .url_in_env_file(file)
                .map_err(|problem| ConfigError::Problems(vec![format!("{file}: {problem}")]))?;
            let url = url.ok_or_else(|| ConfigError::EnvFile(file.to_owned()))?;
            self.database_url = Secret::shared(&url);
        }
        let urls = [&mut self.database_url, &mut self.replication_url];
        for url in urls.into_iter().flatten().chain(&mut self.replicas) {
            let normal = application::normalize_url(url.as_str())
                .map_err(|problem| ConfigError::Problems(vec![problem]))?;
            if let Some(normal) = Secret::shared(&normal) {
                *url = normal;
            }
        }
        Ok(())
    }

    /// Expands `~` in the values that are either a path or a URL.
    pub(super) fn expand_embedded_paths(&mut self) {
        self.jwt.jwks = self.jwt.jwks.as_deref().map(value::path);
        if let Ok(DatabaseUrl::Sqlite(path)) = self.database() {
            let path = value::path(&path.to_string_lossy());
            if path.starts_with('/') {
                self.use_sqlite(Path::new(&path));
            }
        }
    }
}

/// True for the variables that Kubernetes sets for a service with a name such as `tidings-proxy`.
fn is_service_link(name: &str, value: &str) -> bool {
    let words: Vec<&str> = name.split('_').collect();
    let names_a_port = words.windows(3).any(
        |it| matches!(it, ["PORT", port, "TCP" | "UDP" | "SCTP"] if port.parse::<u16>().is_ok()),
    );
    let names_a_service = words
        .windows(2)
        .any(|it| matches!(it, ["SERVICE", "HOST" | "PORT"]));
    // With a number, as in `TIDINGS_SERVE_PORT=80`, it is a mistake that must be reported.
    let is_link = matches!(value.split_once("://"), Some(("tcp" | "udp" | "sctp", _)));
    names_a_port || names_a_service || name.ends_with("_PORT") && is_link
}
