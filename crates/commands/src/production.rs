//! The files that take live pages to production: those of `deploy/`, with a site's own values.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::net::SocketAddr;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use serde_json::json;
use url::Url;

use crate::Failure;

const CONFIG: &str = include_str!("../../../deploy/site/tidings.toml");
const VARIABLES: &str = include_str!("../../../deploy/site/app.env");
const NGINX_HTTP: &str = include_str!("../../../deploy/site/nginx-http.conf");
const NGINX_SERVER: &str = include_str!("../../../deploy/site/nginx-server.conf");
const CADDY: &str = include_str!("../../../deploy/site/tidings.caddy");
const UNIT: &str = include_str!("../../../deploy/tidings.service");

const TOKENS_FILE: &str = "tokens.toml";
const PRIVATE: u32 = 0o600;
const PUBLIC: u32 = 0o644;

/// Parses the address of a site or of one of its pages.
pub fn parse_site_url(text: &str) -> Result<Url, &'static str> {
    let url = Url::parse(text).ok();
    url.filter(|url| matches!(url.scheme(), "http" | "https") && !url.authority().contains('@'))
        .ok_or("expected a URL without credentials, such as https://app.example")
}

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
}

impl Setup {
    /// The text of the configuration.
    pub fn config(&self) -> String {
        // JSON's escapes are valid in TOML.
        let tokens = json!(self.beside(TOKENS_FILE).to_string_lossy()).to_string();
        let database = json!(self.database_url).to_string();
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
            (self.beside("tidings.service"), PUBLIC, self.unit()),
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

    fn unit(&self) -> String {
        let quote = |text: &str| json!(text.replace('%', "%%")).to_string();
        let variable = quote(&format!("TIDINGS_CONFIG={}", self.config_path.display()));
        // The opening comment is about installing the unit by hand.
        let unit = &UNIT[UNIT.find("[Unit]").unwrap_or_default()..];
        let unit = unit.replace("TIDINGS_CONFIG=/etc/tidings/tidings.toml", &variable);
        let sqlite_file = self.database_url.strip_prefix("sqlite:").map(Path::new);
        let Some(directory) = sqlite_file.and_then(Path::parent) else {
            return unit;
        };
        let directory = quote(&directory.to_string_lossy());
        let access = format!("ProtectHome=read-only\nReadWritePaths={directory}");
        unit.replace("ProtectHome=yes", &access)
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
