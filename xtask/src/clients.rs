//! The packages that the clients' tests and linters need. They stay inside the checkout.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use anyhow::Context;

use crate::steps::{root, run, target};
use crate::{cpu_time, download, skipped};

pub(crate) const JS_DIR: &str = "clients/js";
pub(crate) const ASSISTANT_DIR: &str = "examples/assistant";
pub(crate) const SSE_CLIENTS_DIR: &str = "tests/backends/sse_clients";
pub(crate) const PUSHER_CLIENTS_DIR: &str = "tests/pusher/clients";
pub(crate) const PYTHON_DIR: &str = "tests";
pub(crate) const PYTHON_CLIENT_DIR: &str = "clients/python";

/// Installs the client's npm packages. Returns false if npm is missing.
pub(crate) fn install_js() -> anyhow::Result<bool> {
    install_npm(JS_DIR)
}

/// Installs the packages of the lock file in `dir`. Returns false if npm is missing.
pub(crate) fn install_npm(dir: &str) -> anyhow::Result<bool> {
    if skipped::need("node")?.is_none() || skipped::need("npm")?.is_none() {
        return Ok(false);
    }
    let dir = root().join(dir);
    install_if_changed(
        &dir.join("package-lock.json"),
        &dir.join("node_modules"),
        || {
            let mut install = npm(&["ci", "--no-audit", "--no-fund", "--loglevel=error"]);
            install.current_dir(&dir);
            // better-sqlite3 compiles SQLite where it cannot download a build.
            install.env("CFLAGS", "-O0").env("CXXFLAGS", "-O0");
            download::run("npm packages", install)
        },
    )?;
    Ok(true)
}

/// Copies Pusher's Java client and its dependencies to `target/pusher-jars`, unless Maven or Java
/// is missing.
pub(crate) fn install_pusher_jars() -> anyhow::Result<()> {
    const GOAL: &str = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies";
    let (Some(maven), Some(_)) = (skipped::need("maven")?, skipped::need("java")?) else {
        return Ok(());
    };
    let manifest = root().join(PUSHER_CLIENTS_DIR).join("pom.xml");
    let jars = target().join("pusher-jars");
    install_if_changed(&manifest, &jars, || {
        // An earlier version would stay on the class path.
        if jars.exists() {
            fs::remove_dir_all(&jars)?;
        }
        let mut copy = Command::new(maven);
        copy.args(["--batch-mode", "--quiet", GOAL, "--file"]);
        copy.arg(&manifest);
        copy.arg(format!("-DoutputDirectory={}", jars.display()));
        download::run("Maven packages", copy)
    })
}

/// A virtual environment for Python.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Venv {
    /// With the packages of `tests/requirements.txt`.
    Pinned,
    /// The same, with the oldest supported Django in place of the pinned one.
    OldestDjango,
    /// With only what serves one page on the oldest Django, which is quick to install.
    DjangoPage,
}

impl Venv {
    /// Installs the packages. Returns false if Python is missing.
    pub(crate) fn install(self) -> anyhow::Result<bool> {
        let Some(interpreter) = skipped::need("python")? else {
            return Ok(false);
        };
        let oldest_django = root().join(PYTHON_DIR).join("requirements-django.txt");
        let requirements = match self {
            Self::Pinned | Self::OldestDjango => root().join(PYTHON_DIR).join("requirements.txt"),
            Self::DjangoPage => oldest_django.clone(),
        };
        install_if_changed(&requirements, &self.directory(), || {
            let mut create = Command::new(interpreter);
            create.args(["-m", "venv", "--clear"]).arg(self.directory());
            run(create)?;
            self.pip_install(&requirements)
        })?;
        if matches!(self, Self::OldestDjango) {
            self.pip_install(&oldest_django)?;
        }
        Ok(true)
    }

    pub(crate) fn pytest(self) -> Command {
        let mut pytest = self.python(&["pytest", "--quiet", "--tb=short"]);
        // Importing the plugins of installed packages takes seconds, and only this one is used.
        pytest.env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1");
        pytest.args(["-p", "timeout", "-p", "no:cacheprovider"]);
        pytest
    }

    fn pip_install(self, requirements: &Path) -> anyhow::Result<()> {
        let mut pip = self.python(&["pip", "install", "-q", "--disable-pip-version-check"]);
        pip.arg("--requirement").arg(requirements);
        // Tests import a small part of the packages, and Python compiles that on demand.
        pip.arg("--no-compile");
        download::run("Python packages", pip)
    }

    fn python(self, module_and_arguments: &[&str]) -> Command {
        let mut command = Command::new(self.directory().join("bin/python"));
        command
            // Each process would otherwise compile the packages again.
            .env_remove("PYTHONDONTWRITEBYTECODE")
            .arg("-m")
            .args(module_and_arguments)
            .current_dir(root());
        command
    }

    fn directory(self) -> PathBuf {
        target().join(match self {
            Self::Pinned => "python",
            Self::OldestDjango => "python-oldest-django",
            Self::DjangoPage => "python-django",
        })
    }
}

/// Calls `install` unless `dir` was installed from the same `manifest`.
fn install_if_changed(
    manifest: &Path,
    dir: &Path,
    install: impl FnOnce() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let wanted = fs::read(manifest).with_context(|| manifest.display().to_string())?;
    let stamp = dir.join(".installed");
    if fs::read(&stamp).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    install()?;
    Ok(fs::write(stamp, wanted)?)
}

/// Compiles the JavaScript client once. Returns false if npm is missing.
pub(crate) fn build_js() -> anyhow::Result<bool> {
    static IS_BUILT: Mutex<bool> = Mutex::new(false);
    let mut is_built = IS_BUILT.lock().expect("no build panics");
    if *is_built {
        return Ok(true);
    }
    let is_installed = install_js()?;
    if is_installed {
        let step = "build the JavaScript client";
        run(cpu_time::measured(step, npm(&["run", "--silent", "build"])))?;
        cpu_time::print(step);
        *is_built = true;
    }
    Ok(is_installed)
}

/// Installs what a JavaScript test file needs besides the client's packages. Within the test, that
/// could exceed its deadline, and a stalled download would not be retried.
pub(crate) fn install_for(test_file: &str) -> anyhow::Result<()> {
    let (subject, module, function) = match test_file {
        "tracker.test.js" => ("the Next.js example", "examples/tracker/build.mjs", "build"),
        // These take Next.js from the example.
        "record-next.test.js" | "scenarios.test.js" => (
            "the Next.js example",
            "examples/tracker/build.mjs",
            "installPackages",
        ),
        "front-ends.test.js" | "drafts.test.js" => (
            "the front ends",
            "clients/js/test/front-ends/build.js",
            "install",
        ),
        _ => return Ok(()),
    };
    let script = format!("import('./{module}').then((module) => module.{function}())");
    let mut node = Command::new("node");
    node.args(["--eval", &script]).current_dir(root());
    download::run(subject, node)
}

pub(crate) fn npm(arguments: &[&str]) -> Command {
    let mut command = Command::new("npm");
    command.args(arguments).current_dir(root().join(JS_DIR));
    command
}

pub(crate) fn python(module_and_arguments: &[&str]) -> Command {
    Venv::Pinned.python(module_and_arguments)
}
