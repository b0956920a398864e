//! The files that take live pages to production: those of `deploy/`, with a site's own values.

mod site_url;
mod unit;

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde_json::json;
use url::Url;

pub use self::site_url::parse_site_url;
pub use self::unit::Unit;
use crate::Failure;

const CONFIG: &str = include_str!("../../../deploy/site/tidings.toml");
const VARIABLES: &str = include_str!("../../../deploy/site/app.env");
const NGINX_HTTP: &str = include_str!("../../../deploy/site/nginx-http.conf");
const NGINX_SERVER: &str = include_str!("../../../deploy/site/nginx-server.conf");
const CADDY: &str = include_str!("../../../deploy/site/tidings.caddy");

const TOKENS_FILE: &str = "tokens.toml";
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// One server behind a site's reverse proxy.
#[expect(missing_debug_implementations, reason = "it holds a password")]
pub struct Setup {
    /// The absolute path of the configuration. The other files are written beside it.
    pub config_path: PathBuf,
    /// Any URL of the site.
    pub site: Url,
    /// Where the server listens.
    pub http: SocketAddr,
    /// The database's URL, with its password, or with the absolute path of a SQLite file.
    pub database_url: String,
    /// Further lines of the section `[database]`.
    pub database_keys: Vec<String>,
    /// The service, with access to the files that the settings name.
    pub unit: Unit,
}

impl Setup {
    /// The text of the configuration.
    pub fn config(&self) -> String {
        // JSON's escapes are valid in TOML.
        let tokens = json!(self.beside(TOKENS_FILE).to_string_lossy()).to_string();
        let mut database = json!(self.database_url).to_string();
        database.extend(self.database_keys.iter().flat_map(|line| ["\n", line]));
        self.with_addresses(CONFIG)
            .replace("\"/etc/tidings/tokens.toml\"", &tokens)
            .replace("\"postgres://app@127.0.0.1/app\"", &database)
    }

    /// Creates all files or none, and returns their paths. `tokens_file` has the hash of `token`.
    pub fn write(
        &self,
        token: &str,
        tokens_file: &str,
        scripts: Vec<(&str, String)>,
    ) -> Result<Vec<String>, Failure> {
        let fill = |template| self.with_addresses(template);
        let variables = fill(VARIABLES).replace("RECORDER_TOKEN", token);
        let mut files = vec![
            (self.config_path.clone(), PRIVATE, self.config()),
            (self.beside(TOKENS_FILE), PRIVATE, tokens_file.to_owned()),
            (self.beside("app.env"), PRIVATE, variables),
            (
                self.beside("tidings.service"),
                PUBLIC,
                self.unit.to_string(),
            ),
            (self.beside("nginx-http.conf"), PUBLIC, fill(NGINX_HTTP)),
            (self.beside("nginx-server.conf"), PUBLIC, fill(NGINX_SERVER)),
            (self.beside("tidings.caddy"), PUBLIC, fill(CADDY)),
        ];
        for (name, sql) in scripts {
            files.push((self.beside(name), PUBLIC, sql));
        }
        let mut created = Vec::new();
        for (path, mode, text) in &files {
            let outcome = create(path, *mode).and_then(|mut file| {
                created.push(path);
                file.write_all(text.as_bytes())
            });
            if let Err(error) = outcome {
                for path in created {
                    let _ = fs::remove_file(path);
                }
                let failure = Failure::no(format!("create {}: {error}", path.display()));
                return Err(failure.fix("choose a new, writable directory with --config"));
            }
        }
        Ok(Vec::from_iter(
            created.iter().map(|path| path.display().to_string()),
        ))
    }

    fn beside(&self, name: &str) -> PathBuf {
        self.config_path.with_file_name(name)
    }

    fn with_addresses(&self, template: &str) -> String {
        let origin = self.site.origin().ascii_serialization();
        template
            .replace("127.0.0.1:8080", &self.http.to_string())
            .replace("https://app.example", &origin)
    }
}

fn create(path: &Path, mode: u32) -> io::Result<File> {
    if let Some(directory) = path.parent() {
        DirBuilder::new()
            .recursive(true)
            .mode(0o755)
            .create(directory)?;
    }
    File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(path)
}
