//! Finds the databases that the application in the working directory names. It connects to none.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::dotenv::{Doubt, Variables};
use super::rails::{check_rails_file, check_rails_variable};
use super::url::normalize_url;
use crate::stderr::say;

const VARIABLE: &str = "DATABASE_URL";

/// The most specific first, as Next.js, Vite and dotenv-rails read them.
const ENV_FILES: &[&str] = &[
    ".env.development.local",
    ".env.local",
    ".env.development",
    ".env",
];

/// The general name, and those of Laravel, Flask-SQLAlchemy and Vercel.
const URL_VARIABLES: &[&str] = &[
    VARIABLE,
    "DB_URL",
    "SQLALCHEMY_DATABASE_URI",
    "POSTGRES_URL",
];

/// Where Django, Flask, Rails before and after 7.1, Laravel and Prisma often keep SQLite files.
const SQLITE_DIRECTORIES: &[&str] = &[
    "",
    "instance",
    "db",
    "storage",
    "storage/db",
    "database",
    "prisma",
    "data",
];

/// Rails keeps the databases of its other environments beside that for development.
const OTHER_ENVIRONMENTS: &[&str] = &["test", "production", "development_"];

/// The name of a variable, and the URL that it stands for.
type Assignment = (&'static str, String);

/// A database that the application may use.
#[expect(missing_debug_implementations, reason = "it can hold a password")]
pub struct FoundDatabase {
    /// Where it is named.
    pub origin: Origin,
    /// Its URL, with any password, or why that is uncertain.
    pub url: Result<String, String>,
}

/// Where a database is named.
#[derive(Clone, Copy, Debug)]
pub enum Origin {
    /// In this variable of the environment.
    Variable(&'static str),
    /// In this `.env` file.
    EnvFile(&'static str),
    /// Nowhere, but its file is in a usual place.
    SqliteFile,
}

/// Each database once, the likeliest first.
pub fn find_databases() -> Vec<FoundDatabase> {
    let inherited = std::env::var(VARIABLE).ok();
    let inherited = inherited.filter(|url| !url.trim().is_empty());
    let checked = |(name, url): Assignment| check_rails_variable(name, &url).map(|()| url);
    let inherited = inherited.map(|url| (Origin::Variable(VARIABLE), checked((VARIABLE, url))));
    let mut named = Vec::from_iter(inherited);
    for file in ENV_FILES.iter().copied().chain(repository_env_file()) {
        let contents = EnvFile::read(Path::new(file));
        let url = contents.check().map(|()| contents.url).transpose();
        named.extend(url.map(|url| (Origin::EnvFile(file), url.and_then(checked))));
    }
    let is_known = |found: &[FoundDatabase], url: &str| {
        let mut known = found.iter().flat_map(|other| &other.url);
        known.any(|other| is_same(other, url))
    };
    let mut found = Vec::new();
    for (origin, url) in named {
        let url = url.and_then(|url| normalize_url(&url));
        if !url.as_ref().is_ok_and(|url| is_known(&found, url)) {
            found.push(FoundDatabase { origin, url });
        }
    }
    for path in sqlite_files() {
        let url = format!("sqlite:{}", path.display());
        if !is_known(&found, &url) {
            found.push(FoundDatabase {
                origin: Origin::SqliteFile,
                url: check_rails_file(&path).map(|()| url),
            });
        }
    }
    found
}

/// The file at the repository's root, for an application in a folder such as `apps/web`.
fn repository_env_file() -> Option<&'static str> {
    let mut files = [".env", "../.env", "../../.env"].into_iter();
    let at_root = files.find(|file| Path::new(file).with_file_name(".git").exists());
    at_root.filter(|file| !ENV_FILES.contains(file))
}

fn is_same(url: &str, other: &str) -> bool {
    let file = |url: &str| fs::canonicalize(url.strip_prefix("sqlite:")?).ok();
    url == other || file(url).is_some_and(|path| file(other) == Some(path))
}

/// True for a path such as `../.env.local`, unless that file is a SQLite database.
pub fn is_env_file(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_url = path.contains(':');
    (name == ".env" || name.starts_with(".env.")) && !is_url && !is_sqlite_file(Path::new(path))
}

/// The URL of the database that a `.env` file names. Fails if the application may read another
/// database from it, and warns of lesser doubts.
pub fn url_in_env_file(path: &Path) -> Result<Option<String>, String> {
    let file = EnvFile::read(path);
    file.check()?;
    Ok(file.url_with_warnings(path))
}

/// The same for a file that a configuration names. A server that has run with it must still start,
/// so every doubt is a warning.
pub fn url_in_configured_env_file(path: &Path) -> Option<String> {
    EnvFile::read(path).url_with_warnings(path)
}

/// What a `.env` file says about the database.
#[derive(Default)]
struct EnvFile {
    url: Option<Assignment>,
    doubts: Vec<Doubt>,
}

impl EnvFile {
    fn read(path: &Path) -> Self {
        let rank = ENV_FILES.iter().position(|name| path.ends_with(name));
        let Some(variables) = Variables::read(path, &ENV_FILES[..rank.unwrap_or(0)]) else {
            return Self::default();
        };
        let mut doubts = Vec::new();
        let url = url_in(&variables, &mut doubts);
        let directory = fs::canonicalize(path.with_file_name(".")).ok();
        if directory != fs::canonicalize(".").ok()
            && let Some(Ok(url)) = url.as_ref().map(|(_, url)| normalize_url(url))
            && let Some(file) = url.strip_prefix("sqlite:")
            && !file.starts_with(['/', '~'])
        {
            doubts.push(Doubt {
                cause: format!("{file} can be relative to that directory or to this one"),
                is_about_password: false,
            });
        }
        Self { url, doubts }
    }

    /// Fails if the application may use another database.
    fn check(&self) -> Result<(), String> {
        match self.doubts.iter().find(|doubt| !doubt.is_about_password) {
            Some(doubt) => Err(format!("{}; pass the database's URL instead", doubt.cause)),
            None => Ok(()),
        }
    }

    fn url_with_warnings(self, path: &Path) -> Option<String> {
        for doubt in self.doubts {
            let part = if doubt.is_about_password {
                "password"
            } else {
                "database"
            };
            say!(
                "warning: {}: {}, so your application may use another {part}",
                path.display(),
                doubt.cause
            );
        }
        let (name, url) = self.url?;
        if let Err(doubt) = check_rails_variable(name, &url) {
            say!("warning: {doubt}");
        }
        Some(url)
    }
}

fn url_in(variables: &Variables, doubts: &mut Vec<Doubt>) -> Option<Assignment> {
    for name in URL_VARIABLES {
        doubts.extend(variables.doubt_about(name));
        if let Some(url) = variables.get(name) {
            return Some((name, url.to_owned()));
        }
    }
    for part in ["HOST", "PORT", "DATABASE", "USERNAME"] {
        doubts.extend(variables.doubt_about(&format!("DB_{part}")));
    }
    laravel_url(variables).map(|url| ("DB_DATABASE", url))
}

/// Applies the defaults of Laravel's `config/database.php`.
fn laravel_url(variables: &Variables) -> Option<String> {
    let get = |name| variables.get(name).filter(|value| *value != "null");
    let encode = |text: &str| {
        let encoded = utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let unreserved = [("%2D", "-"), ("%2E", "."), ("%5F", "_")].into_iter();
        unreserved.fold(encoded, |text, (code, plain)| text.replace(code, plain))
    };
    let scheme = get("DB_CONNECTION")?;
    if scheme == "sqlite" {
        let path = get("DB_DATABASE").unwrap_or("database/database.sqlite");
        return Some(format!("sqlite:{path}"));
    }
    let user = encode(get("DB_USERNAME").unwrap_or("root"));
    let password = get("DB_PASSWORD").map(|password| format!(":{}", encode(password)));
    let password = password.unwrap_or_default();
    let host = match get("DB_HOST").unwrap_or("127.0.0.1") {
        ipv6 if ipv6.contains(':') => format!("[{}]", ipv6.trim_matches(['[', ']'])),
        host => encode(host),
    };
    let port = get("DB_PORT").map(|port| format!(":{port}"));
    let port = port.unwrap_or_default();
    let name = encode(get("DB_DATABASE").unwrap_or("laravel"));
    let parameter = match scheme {
        "pgsql" => get("DB_SSLMODE").map(|mode| format!("?sslmode={mode}")),
        _ => get("DB_SOCKET").map(|socket| format!("?socket={}", encode(socket))),
    };
    let parameter = parameter.unwrap_or_default();
    Some(format!(
        "{scheme}://{user}{password}@{host}{port}/{name}{parameter}"
    ))
}

fn sqlite_files() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for directory in SQLITE_DIRECTORIES {
        let entries = fs::read_dir(Path::new(".").join(directory));
        let entries = entries.into_iter().flatten().flatten();
        let mut names = Vec::from_iter(entries.flat_map(|entry| entry.file_name().into_string()));
        names.retain(|name| {
            let is_other = |prefix: &&str| name.starts_with(prefix) && name.ends_with(".sqlite3");
            [".db", ".sqlite", ".sqlite3"]
                .iter()
                .any(|extension| name.ends_with(extension))
                && !OTHER_ENVIRONMENTS.iter().any(is_other)
        });
        names.sort();
        files.extend(names.iter().map(|name| Path::new(directory).join(name)));
    }
    files.retain(|path| is_sqlite_file(path));
    files
}

/// True if the file starts as a SQLite database does.
pub fn is_sqlite_file(path: &Path) -> bool {
    let mut header = [0; 16];
    let read = |mut file: File| file.read_exact(&mut header);
    path.is_file() && File::open(path).and_then(read).is_ok() && header == *b"SQLite format 3\0"
}
