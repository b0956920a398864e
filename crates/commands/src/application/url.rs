//! Reads a database's URL as the framework that wrote it does.
//!
//! ```text
//! sqlite:////srv/app.db             SQLAlchemy         sqlite:/srv/app.db
//! sqlite:///app.db                  Flask-SQLAlchemy   sqlite:instance/app.db
//! file:./dev.db?connection_limit=1  Prisma             sqlite:prisma/dev.db
//! jdbc:postgresql://db/app          JDBC               postgresql://db/app
//! ```
//!
//! Frameworks disagree about SQLite's paths, so the first reading whose file exists is taken.
//! An empty file comes last, and a URL that can mean two databases is refused.
//! The parameters of other databases are left to their clients.

use std::fs;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode_str;

use crate::value;

/// The names of Postgres in dj-database-url, django-environ, Doctrine and Laravel.
const POSTGRES_ALIASES: &[&str] = &[
    "pdo-pgsql",
    "pgsql",
    "postgis",
    "psql",
    "timescale",
    "timescalegis",
];

/// Symfony's placeholder for the application's directory.
const PROJECT_DIR: &str = "/%kernel.project_dir%/";

/// Returns `url` as Tidings writes it. What is not recognised is returned without its quotes.
pub fn normalize_url(url: &str) -> Result<String, String> {
    let is_file = |path: &str| Path::new(&value::path(path)).is_file();
    if is_file(url) {
        return Ok(url.to_owned());
    }
    let url = unquote(url);
    let url = url.strip_prefix("jdbc:").unwrap_or(url);
    let Some((scheme, rest)) = url.split_once(':') else {
        return Ok(url.to_owned());
    };
    // SQLAlchemy adds the driver, as in `postgresql+psycopg`.
    let (dialect, _driver) = scheme.split_once('+').unwrap_or((scheme, ""));
    Ok(match &*dialect.to_ascii_lowercase() {
        dialect @ ("postgres" | "postgresql") => format!("{dialect}:{rest}"),
        alias if POSTGRES_ALIASES.contains(&alias) => format!("postgres:{rest}"),
        dialect @ ("sqlite" | "sqlite3" | "spatialite" | "file") => {
            format!("sqlite:{}", sqlite_path(dialect, rest, is_file)?)
        }
        _ => url.to_owned(),
    })
}

/// Removes what a copy from a file leaves around a value. Docker's `--env-file` keeps quotes.
fn unquote(text: &str) -> &str {
    let text = text.trim_start_matches('\u{feff}').trim();
    let inside = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(text).trim()
}

/// The path that the text after the scheme means. It is empty for a database in memory.
fn sqlite_path(
    dialect: &str,
    rest: &str,
    is_file: impl Fn(&str) -> bool,
) -> Result<String, String> {
    let literal = rest.strip_prefix("//").unwrap_or(rest);
    let (path, parameters) = literal.split_once('?').unwrap_or((literal, ""));
    if path.ends_with(":memory:") || parameters.split('&').any(|pair| pair == "mode=memory") {
        return Ok(String::new());
    }
    let path = path.strip_prefix(PROJECT_DIR).unwrap_or(path);
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let mut readings = vec![literal.to_owned()];
    for path in [path, &decoded] {
        let relative = path.trim_start_matches('/');
        readings.push(path.to_owned());
        if dialect == "file" && path == relative {
            // Before version 7, Prisma starts from the directory of its schema.
            readings.push(format!("prisma/{path}"));
        } else if dialect != "file" && rest.starts_with("///") {
            // Version 0.3 read four slashes like three, and such URLs keep working.
            readings.push(relative.to_owned());
            readings.extend((!rest.starts_with("////")).then(|| format!("instance/{relative}")));
        }
    }
    readings.retain(|path| is_file(path));
    let is_empty = |path: &String| fs::metadata(path).is_ok_and(|file| file.len() == 0);
    readings.sort_by_key(is_empty);
    readings.dedup_by_key(|path| fs::canonicalize(path).ok());
    if let [first, second, ..] = readings.as_slice()
        && !is_empty(second)
    {
        return Err(format!(
            "the database's URL can mean {first:?} or {second:?}; write one as sqlite:PATH"
        ));
    }
    let existing = readings.first();
    // Only one slash may follow the scheme, because two would be removed as those of a URL.
    let components = Path::new(existing.map_or(path, String::as_str)).components();
    Ok(PathBuf::from_iter(components).display().to_string())
}
