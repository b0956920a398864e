//! The systemd unit, with access to the files that the settings name.
//!
//! The service has its own user, variables and working directory. It sees no home directory, has
//! its own `/tmp`, and can write only where the unit allows. For a command that is run in
//! `/home/app/current`, a link to `releases/7`:
//!
//! ```text
//! given                            saved                         in the unit
//! ca.pem                           /home/app/current/ca.pem      BindReadOnlyPaths=THAT FILE
//! app.db, a link to shared/app.db  /home/app/shared/app.db       BindPaths=/home/app/shared
//! /srv/app.db                      /srv/app.db                   ReadWritePaths=/srv
//! ```

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf, absolute};
use std::{env, fmt, fs, io};

use serde_json::json;

const TEMPLATE: &str = include_str!("../../../../deploy/tidings.service");
const CONFIG_VARIABLE: &str = "Environment=TIDINGS_CONFIG=/etc/tidings/tidings.toml\n";

/// What `ProtectHome` and `PrivateTmp` hide.
const HOMES: [&str; 3] = ["/home", "/root", "/run/user"];
const TEMPORARY: [&str; 2] = ["/tmp", "/var/tmp"];

/// The bits of a file's mode for users other than its owner and group.
const OTHERS_READ: u32 = 0o4;
const OTHERS_ENTER: u32 = 0o1;

/// The later ones include the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Access {
    Read,
    Connect,
    Write,
}

/// `deploy/tidings.service` for one machine. `Display` gives its text.
#[derive(Debug, Default)]
pub struct Unit {
    variables: Vec<(&'static str, String)>,
    paths: BTreeMap<PathBuf, Access>,
    release_warning: Option<String>,
}

impl Unit {
    /// Has the service read the configuration `path`, and returns the path under which it does.
    pub fn use_config(&mut self, path: &Path) -> io::Result<PathBuf> {
        let path = lasting(path)?;
        self.allow(path.parent().unwrap_or(&path), Access::Read);
        let value = path.display().to_string();
        self.variables.push(("TIDINGS_CONFIG", value));
        Ok(path)
    }

    /// Has the service trust the same certificate authorities as this process.
    pub fn inherit_roots(&mut self) -> io::Result<()> {
        for name in ["SSL_CERT_FILE", "SSL_CERT_DIR"] {
            let value = env::var_os(name).unwrap_or_default();
            let mut paths = Vec::new();
            for path in env::split_paths(&value).filter(|path| path.exists()) {
                paths.push(self.read(&path)?.display().to_string());
            }
            if !paths.is_empty() {
                self.variables.push((name, paths.join(":")));
            }
        }
        Ok(())
    }

    /// Lets the service read `path`, and returns the path under which it can.
    pub fn read(&mut self, path: &Path) -> io::Result<PathBuf> {
        let path = lasting(path)?;
        self.allow(&path, Access::Read);
        Ok(path)
    }

    /// Lets the service connect to the Unix socket `path`, and returns the path under which it can.
    pub fn connect(&mut self, path: &Path) -> io::Result<PathBuf> {
        let path = lasting(path)?;
        // A server creates its socket anew at each start.
        self.allow(path.parent().unwrap_or(&path), Access::Connect);
        Ok(path)
    }

    /// Lets the service write the SQLite file `path`, and returns the path under which it can.
    pub fn open_sqlite(&mut self, path: &Path) -> io::Result<PathBuf> {
        // SQLite follows links, and keeps its journal beside their target.
        let target = fs::canonicalize(path).or_else(|_| absolute(path))?;
        let path = lasting(&target)?;
        if path != target {
            self.release_warning = Some(format!(
                "{} belongs to one release, so restart the service after each deployment, or \
                 move it to a directory that the releases share",
                path.display()
            ));
        }
        self.allow(path.parent().unwrap_or(&path), Access::Write);
        Ok(path)
    }

    /// What the unit cannot arrange.
    pub fn warnings(&self) -> Vec<String> {
        let closed = self.paths.keys().filter_map(|path| {
            let obstacle = first_closed(path)?;
            Some(format!(
                "only its owner and group can open {}; give the user tidings access, because the \
                 service needs {}",
                obstacle.display(),
                path.display()
            ))
        });
        closed.chain(self.release_warning.clone()).collect()
    }

    fn allow(&mut self, path: &Path, access: Access) {
        // A link can lead from a visible directory into a hidden one.
        let target = fs::canonicalize(path).ok();
        let target = target.filter(|target| is_hidden(target) && !is_hidden(path));
        for path in target.into_iter().chain([path.to_owned()]) {
            let allowed = self.paths.entry(path).or_insert(access);
            *allowed = access.max(*allowed);
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = |key: &str, value: &str| format!("{key}={}\n", json!(value.replace('%', "%%")));
        let variables = self.variables.iter();
        let variables = variables.map(|(name, value)| format!("{name}={value}"));
        let mut lines = String::from_iter(variables.map(|pair| line("Environment", &pair)));
        for (path, access) in &self.paths {
            let keys: &[&str] = match (access, is_hidden(path)) {
                (Access::Read | Access::Connect, false) => &[],
                (Access::Read, true) => &["BindReadOnlyPaths"],
                (Access::Connect, true) => &["BindPaths"],
                (Access::Write, false) => &["ReadWritePaths"],
                (Access::Write, true) => &["BindPaths", "ReadWritePaths"],
            };
            lines.extend(keys.iter().map(|key| line(key, &path.to_string_lossy())));
        }
        // The opening comment is about installing the unit by hand.
        let mut text = TEMPLATE[TEMPLATE.find("[Unit]").unwrap_or_default()..].to_owned();
        if self.paths.keys().any(|path| is_below(path, &HOMES)) {
            // Nothing can be mounted below a directory that `yes` hides.
            text = text.replace("ProtectHome=yes", "ProtectHome=tmpfs");
        }
        f.write_str(&text.replace(CONFIG_VARIABLE, &lines))
    }
}

fn is_below(path: &Path, directories: &[&str]) -> bool {
    directories.iter().any(|root| path.starts_with(root))
}

fn is_hidden(path: &Path) -> bool {
    is_below(path, &HOMES) || is_below(path, &TEMPORARY)
}

/// An absolute path that outlasts a deployment. Capistrano and its like point the link `current`
/// at the latest release, and later remove that release.
fn lasting(path: &Path) -> io::Result<PathBuf> {
    let mut path = absolute(path)?;
    // systemd refuses a path with `..`.
    let ends_with_parent =
        |start: &&Path| start.components().next_back() == Some(Component::ParentDir);
    if let Some(start) = path.ancestors().find(ends_with_parent)
        && let Ok(rest) = path.strip_prefix(start)
    {
        path = fs::canonicalize(start)?.join(rest);
    }
    let links = path.ancestors().map(|directory| directory.join("current"));
    let through_link = links.filter(|link| link.is_symlink()).find_map(|link| {
        let rest = path.strip_prefix(fs::canonicalize(&link).ok()?).ok()?;
        Some(link.join(rest))
    });
    Ok(through_link.unwrap_or(path))
}

/// The first of `path` and its directories that the service's user may be unable to open.
fn first_closed(path: &Path) -> Option<PathBuf> {
    let target = fs::canonicalize(path).ok()?;
    // The directories above a mount are systemd's own.
    let depth = if is_hidden(path) { 1 } else { usize::MAX };
    let is_closed = |part: &&Path| {
        fs::metadata(part).is_ok_and(|file| {
            let needed = if file.is_dir() {
                OTHERS_ENTER
            } else {
                OTHERS_READ
            };
            file.mode() & needed == 0
        })
    };
    let closed = target.ancestors().take(depth).find(is_closed);
    closed.map(Path::to_owned)
}
