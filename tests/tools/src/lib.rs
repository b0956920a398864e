//! Finds the outside programs that tests run, and reports those that are missing.
//!
//! [`catalog`] lists them. A Rust test declares one with [`needs!`], and tests in other languages
//! ask `cargo xtask which`. No test installs one: only `cargo xtask test --install` does.

pub mod catalog;
pub mod debian;
pub mod skips;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;
use std::{env, fs, io};

/// A program that some tests need.
#[derive(Clone, Copy, Debug)]
pub struct Tool {
    /// `TIDINGS_TEST_NAME`, in upper case, can give the program's path or its directory.
    pub name: &'static str,
    program: &'static str,
    /// Where `--install` takes it from.
    pub source: Source,
    /// Arguments with which a usable program succeeds, and prints at least `version_min`.
    probe: &'static [&'static str],
    version_min: &'static str,
}

/// A way to install a tool.
#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// Debian packages, separated by spaces, which are installed on the system.
    Debian(&'static str),
    /// A Debian package that is only unpacked, because installing it would start a service.
    Unpacked(&'static str),
    /// Ruby or PHP packages of Debian unstable, which are unpacked with all their dependencies.
    Unstable(&'static str),
    /// A package of conda-forge.
    Conda(&'static str),
    /// A Go module, which is built from source.
    Go(&'static str),
    /// Left to the user, with this advice.
    Manual(&'static str),
}

impl Tool {
    /// Returns the path of a usable program, or else a reason for [`skips::record`].
    pub fn find(&self) -> Result<PathBuf, String> {
        let variable = format!(
            "TIDINGS_TEST_{}",
            self.name.to_uppercase().replace('-', "_")
        );
        let chosen = env::var_os(&variable);
        let places = chosen
            .as_ref()
            .map_or_else(|| self.search_path(), |path| vec![path.into()]);
        let mut problem = format!("`{}` was not found", self.program);
        for place in places {
            let path = if place.is_file() {
                place
            } else {
                place.join(self.program)
            };
            match path.is_file().then(|| self.check(&path)) {
                // Tests look for `psql` beside it, so a link would mislead them.
                Some(Ok(())) if self.program == "initdb" => {
                    return Ok(path.canonicalize().unwrap_or(path));
                }
                Some(Ok(())) => return Ok(path),
                Some(Err(reason)) => problem = format!("{} {reason}", path.display()),
                None => {}
            }
        }
        let advice = match self.source {
            _ if chosen.is_some() => "correct",
            Source::Manual(advice) => &format!("{advice}, or set"),
            _ => "pass `--install` to `cargo xtask`, or set",
        };
        Err(format!(
            "what needs {}: {problem}; {advice} {variable}",
            self.name
        ))
    }

    /// Where it is installed, unless that is on the system.
    pub fn directory(&self) -> PathBuf {
        // Root runs servers as `nobody`, who may be unable to read the checkout.
        let parent = if is_root() {
            "/var/cache/tidings-tests".into()
        } else {
            target_dir().join("tools")
        };
        parent.join(self.name)
    }

    fn search_path(&self) -> Vec<PathBuf> {
        let mut dirs = debian::program_dirs(&self.directory());
        dirs.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
        dirs.extend(debian::program_dirs(Path::new("/")));
        dirs
    }

    fn check(&self, program: &Path) -> Result<(), String> {
        if self.probe.is_empty() {
            return Ok(());
        }
        let mut command = Command::new(program);
        command.args(self.probe).envs(debian::library_path(program));
        let text = output(&mut command).map_err(|_| format!("fails with {:?}", self.probe))?;
        if version(&text) < version(self.version_min) {
            return Err(format!(
                "reports {text:?}, but {} is needed",
                self.version_min
            ));
        }
        Ok(())
    }
}

/// The first version in `text`: `[2, 9, 10]` for "nats-server: v2.9.10".
fn version(text: &str) -> Vec<u32> {
    let rest = text.trim_start_matches(|character: char| !character.is_ascii_digit());
    let parts = rest.split(|character: char| !character.is_ascii_digit());
    parts.map_while(|part| part.parse().ok()).collect()
}

/// Cargo's target directory.
pub fn target_dir() -> PathBuf {
    let target = env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    let workspace = fs::canonicalize(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    workspace.expect("tests run in a checkout").join(target)
}

/// True if this process runs as root.
pub fn is_root() -> bool {
    static IS_ROOT: LazyLock<bool> =
        LazyLock::new(|| output(Command::new("id").arg("-u")).is_ok_and(|id| id == "0"));
    *IS_ROOT
}

/// Runs `command`, expects that it succeeds, and returns its trimmed standard output.
pub fn output(command: &mut Command) -> io::Result<String> {
    let reason = match command.output() {
        Ok(output) if output.status.success() => {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        Ok(output) => format!(
            "{}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        ),
        Err(error) => error.to_string(),
    };
    Err(io::Error::other(format!("{command:?}: {}", reason.trim())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_broken_or_outdated_program_is_not_used() {
        let find = |program, probe| {
            Tool {
                name: "example",
                program,
                probe,
                ..catalog::NATS
            }
            .find()
        };
        assert!(find("echo", &["nats-server: v2.12.1"]).is_ok());
        for (result, reason) in [
            (
                find("echo", &["nats-server: v2.9.10"]),
                "but 2.12.1 is needed",
            ),
            (find("false", &["--version"]), "fails with"),
            (find("no-such-program", &[]), "was not found"),
        ] {
            assert!(result.unwrap_err().contains(reason), "{reason}");
        }
    }
}
