//! The forms of `database.url`, after `commands::application` has rewritten those of frameworks.

use std::fmt;
use std::path::{Path, PathBuf};

use commands::application::{url_in_configured_env_file, url_in_env_file};
use percent_encoding::percent_decode_str;

use super::key::Shown;
use super::{ConfigError, Secret, Settings, keys};

/// A database's location. `Display` omits passwords.
#[derive(Clone, Copy)]
pub(crate) enum DatabaseUrl<'a> {
    Sqlite(&'a Path),
    Postgres(&'a str),
    /// MySQL or MariaDB.
    Mysql(&'a str),
}

impl<'a> DatabaseUrl<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, ConfigError> {
        let path = match text.split_once(':') {
            Some(("postgres" | "postgresql", rest)) if rest.starts_with("//") => {
                return Ok(Self::Postgres(text));
            }
            Some((scheme, rest)) if is_mysql(scheme) && rest.starts_with("//") => {
                return Ok(Self::Mysql(text));
            }
            Some(("sqlite" | "sqlite3" | "file", rest)) => rest.strip_prefix("//").unwrap_or(rest),
            // Errors quote a path, so no other kind of connection string may pass for one.
            None if !text.contains('=') => text,
            _ => return Err(ConfigError::DatabaseUrl),
        };
        match path {
            "" | ":memory:" => Err(ConfigError::DatabaseUrl),
            _ => Ok(Self::Sqlite(Path::new(path))),
        }
    }
}

impl Settings {
    /// The URL in the `.env` file that `database.url` names. Only a flag's file must be certain.
    pub(super) fn url_in_env_file(&self, file: &str) -> Result<Option<String>, String> {
        match self.locations.get("database.url") {
            Some(location) if location.starts_with("--") => url_in_env_file(Path::new(file)),
            _ => Ok(url_in_configured_env_file(Path::new(file))),
        }
    }

    /// The name and the TOML value of each key of `[database]` that is set, other than the URLs.
    pub(crate) fn database_keys(&self) -> Vec<(&'static str, String)> {
        let in_section = keys::all().filter(|key| key.section == "database");
        let others =
            in_section.filter(|key| !["url", "replication_url", "replicas"].contains(&key.name));
        let with_values = others.filter_map(|key| {
            let typed = self
                .values
                .get(&key.full_name())?
                .as_ref()
                .map(Secret::as_str);
            match key.show(self) {
                Shown::Hidden => Some((key.name, toml::Value::from(typed?).to_string())),
                Shown::Unset => None,
                Shown::Value(value) => Some((key.name, value)),
            }
        });
        with_values.collect()
    }
}

/// The schemes of Rails, Django's GIS backend and SQLAlchemy also name a driver.
fn is_mysql(scheme: &str) -> bool {
    let dialect = scheme.split('+').next().unwrap_or_default();
    ["mariadb", "mysql", "mysql2", "mysqlgis", "trilogy"].contains(&dialect)
}

impl fmt::Display for DatabaseUrl<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (scheme, mut rest) = match self {
            Self::Sqlite(path) => {
                return write!(f, "sqlite:{}", PathBuf::from_iter(*path).display());
            }
            Self::Mysql(url) | Self::Postgres(url) => url.split_once("://").unwrap_or_default(),
        };
        write!(f, "{scheme}://")?;
        // An `@` after `?name=` is part of a parameter.
        let params_start = rest.match_indices('?').map(|(at, _)| at).find(|at| {
            let follows_host = rest[..*at].contains(['/', '@']);
            follows_host && rest[*at..].contains('=') || rest[*at..].contains("password=")
        });
        if let Some(at) = rest[..params_start.unwrap_or(rest.len())].rfind('@') {
            write!(f, "{}@", rest[..at].split(':').next().unwrap_or_default())?;
            rest = &rest[at + 1..];
        }
        let (address, params) = rest.split_once('?').unwrap_or((rest, ""));
        f.write_str(address)?;
        let public = params.split_terminator('&').filter(|param| {
            !percent_decode_str(param)
                .decode_utf8_lossy()
                .contains("password=")
        });
        for (index, param) in public.enumerate() {
            write!(f, "{}{param}", if index == 0 { '?' } else { '&' })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_normalised_and_shown_without_passwords() {
        for (text, shown) in [
            ("app.db", "sqlite:app.db"),
            ("sqlite:app.db", "sqlite:app.db"),
            ("sqlite://app.db", "sqlite:app.db"),
            ("sqlite:///var/app.db", "sqlite:/var/app.db"),
            ("sqlite:////var/app.db", "sqlite:/var/app.db"),
            ("postgresql://u:p@s/s?@h:1/d", "postgresql://u@h:1/d"),
            ("postgres://u:p?s=s@h/d?a=b", "postgres://u@h/d?a=b"),
            ("postgres://h?password=p@ss&a=b", "postgres://h?a=b"),
            ("postgres://h:1/d?user=a@b", "postgres://h:1/d?user=a@b"),
            ("mysql://u:p@h/d?password=p", "mysql://u@h/d"),
            ("mariadb+pymysql://u:p@h/d", "mariadb+pymysql://u@h/d"),
        ] {
            assert_eq!(DatabaseUrl::parse(text).unwrap().to_string(), shown);
        }
        for text in [
            "mssql://u:p@h/d",
            "host=h password=p",
            "sqlite:",
            "sqlite::memory:",
        ] {
            assert!(DatabaseUrl::parse(text).is_err(), "{text}");
        }
    }
}
