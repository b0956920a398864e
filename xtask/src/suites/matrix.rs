//! `cargo xtask test --matrix`: the suites that concern a tool, with another version of it.
//!
//! Its jobs also have `TIDINGS_MATRIX`, with which tests repeat on further frameworks of one kind.

use std::env;
use std::ffi::OsString;
use std::path::{self, Path};

use super::selection::Selection;
use super::{Options, parse, prepare};
use crate::clients::Venv;
use crate::jobs::Job;
use crate::workspace::Crate;
use crate::{install, skipped};

const PAGE_SUITES: &str = "browser:page-morph.test.js browser:page-script.test.js \
    browser:page-safety.test.js browser:page-live.test.js browser:page-data.test.js \
    browser:page-check.test.js browser:page-setup.test.js browser:scenarios.test.js \
    browser:drafts.test.js browser:page-busy.test.js browser:page-conflicts.test.js \
    browser:pointer.test.js";
const FRONT_END_SUITES: &str = "browser:front-ends.test.js";
const POSTGRES_SUITES: &str = "postgres queries:postgres oracles:postgres";
const DJANGO_SUITES: &str = "adapters recorders:django";
const LIVEWIRE_SUITES: &str = "recorders:test_real_livewire.py";

/// The name of the repetitions that need no other tool, and the suites that have them.
const FRAMEWORKS: &str = "frameworks";
const FRAMEWORK_SUITES: &str = "browser:scenarios.test.js browser:page-check.test.js \
    browser:front-ends.test.js browser:orm.test.js browser:drafts.test.js \
    browser:inertia.test.js recorders:scenarios.py adapters queries";

/// The name of the repetition on the oldest supported Django, which comes from pip.
const OLD_DJANGO: &str = "django-oldest";

pub(super) fn names() -> Vec<&'static str> {
    let tool_names = tools::catalog::MATRIX.iter().map(|tool| tool.name);
    Vec::from_iter(tool_names.chain([FRAMEWORKS, OLD_DJANGO]))
}

/// The jobs for the tools in `names`, or all. A `selection` by the user replaces a tool's suites.
pub(super) fn jobs(
    names: &[String],
    selection: &Selection,
    options: &Options,
    crates: &[Crate],
) -> anyhow::Result<Vec<Job>> {
    let is_wanted = |wanted: &str| names.is_empty() || names.iter().any(|name| name == wanted);
    let mut wanted = tools::catalog::MATRIX.to_vec();
    wanted.retain(|tool| is_wanted(tool.name));
    if options.install {
        install::missing(&wanted);
    }
    let prepare_for = |name: &str, suites: &str, venv| -> anyhow::Result<Vec<Job>> {
        let own = parse(suites.split(' '), None, crates)?;
        let selection = if options.is_default_selection() {
            &own
        } else {
            selection
        };
        let mut jobs = prepare(selection, options, crates, venv)?;
        for job in &mut jobs {
            job.name = format!("{} with {name}", job.name);
            job.command.env("TIDINGS_MATRIX", "1");
        }
        Ok(jobs)
    };
    let mut jobs = Vec::new();
    if is_wanted(FRAMEWORKS) {
        jobs.extend(prepare_for(FRAMEWORKS, FRAMEWORK_SUITES, Venv::Pinned)?);
    }
    if is_wanted(OLD_DJANGO) {
        jobs.extend(prepare_for(OLD_DJANGO, DJANGO_SUITES, Venv::OldestDjango)?);
    }
    for tool in wanted {
        let Some(program) = skipped::need(tool.name)? else {
            continue;
        };
        let (suites, variable, value) = match tool.name {
            "firefox" | "webkit" => (PAGE_SUITES, "TIDINGS_BROWSER", tool.name.into()),
            "nuxt" => (FRONT_END_SUITES, "TIDINGS_FRONT_ENDS", tool.name.into()),
            "postgres-18" => (POSTGRES_SUITES, "TIDINGS_TEST_POSTGRES", program.into()),
            "laravel-current" => ("recorders:laravel", "PATH", path_with(&program)?),
            "livewire" => {
                install::missing(options.install.then_some(&tools::catalog::LARAVEL_CURRENT));
                // The tests run in another directory.
                let script = path::absolute(program)?;
                (LIVEWIRE_SUITES, "TIDINGS_TEST_LIVEWIRE", script.into())
            }
            "rails-current" => ("recorders:rails", "PATH", path_with(&program)?),
            other => anyhow::bail!("{} names no suites for `{other}`", file!()),
        };
        for mut job in prepare_for(tool.name, suites, Venv::Pinned)? {
            job.command.env(variable, &value);
            jobs.push(job);
        }
    }
    Ok(jobs)
}

/// A value of `PATH` in which the directory of `program` is the first.
fn path_with(program: &Path) -> anyhow::Result<OsString> {
    let mut dirs = vec![program.with_file_name("")];
    dirs.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    Ok(env::join_paths(dirs)?)
}
