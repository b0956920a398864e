//! `cargo xtask test --matrix`: the suites that concern a tool, with another version of it.

use super::selection::Selection;
use super::{Options, parse, prepare};
use crate::jobs::Job;
use crate::workspace::Crate;
use crate::{install, skipped};

const PAGE_SUITES: &str = "browser:page-morph.test.js browser:page-script.test.js \
    browser:page-safety.test.js browser:page-live.test.js browser:page-check.test.js";
const POSTGRES_SUITES: &str = "postgres queries:postgres oracles:postgres";

pub(super) fn names() -> Vec<&'static str> {
    Vec::from_iter(tools::catalog::MATRIX.iter().map(|tool| tool.name))
}

/// The jobs for the tools in `names`, or all. A `selection` by the user replaces a tool's suites.
pub(super) fn jobs(
    names: &[String],
    selection: &Selection,
    options: &Options,
    crates: &[Crate],
) -> anyhow::Result<Vec<Job>> {
    let mut wanted = tools::catalog::MATRIX.to_vec();
    wanted.retain(|tool| names.is_empty() || names.iter().any(|name| name == tool.name));
    if options.install {
        install::missing(&wanted);
    }
    let mut jobs = Vec::new();
    for tool in wanted {
        let Some(program) = skipped::need(tool.name)? else {
            continue;
        };
        let (suites, variable, value) = match tool.name {
            "firefox" | "webkit" => (PAGE_SUITES, "TIDINGS_BROWSER", tool.name.into()),
            "postgres-18" => (POSTGRES_SUITES, "TIDINGS_TEST_POSTGRES", program),
            other => anyhow::bail!("{} names no suites for `{other}`", file!()),
        };
        let own = parse(suites.split(' '), None, crates)?;
        let selection = if options.is_default_selection() {
            &own
        } else {
            selection
        };
        for mut job in prepare(selection, options, crates)? {
            job.name = format!("{} with {}", job.name, tool.name);
            job.command.env(variable, &value);
            jobs.push(job);
        }
    }
    Ok(jobs)
}
