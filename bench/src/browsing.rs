//! The parts that `bench/browsing` measures, with a Django application and simulated browsers.

use std::path::{self, Path};
use std::process::Command;

use anyhow::Context;

use crate::report::{Figure, Section};
use crate::{Arguments, script};

pub(crate) fn browsing(arguments: &Arguments) -> anyhow::Result<Section> {
    Ok(Section {
        title: "Browsing a Django application with the default settings",
        file: "browsing",
        figures: run("browsing", arguments)?,
    })
}

pub(crate) fn mysql(arguments: &Arguments) -> anyhow::Result<Section> {
    Ok(Section {
        title: "A Django application on MySQL and MariaDB, with Postgres as the floor",
        file: "mysql",
        figures: run("mysql", arguments)?,
    })
}

pub(crate) fn refetches(arguments: &Arguments) -> anyhow::Result<Section> {
    Ok(Section {
        title: "Views that write, a slow tenant, hidden tabs and the off switch",
        file: "refetches",
        figures: run("refetches", arguments)?,
    })
}

fn run(part: &str, arguments: &Arguments) -> anyhow::Result<Vec<Figure>> {
    let target = path::absolute(crate::target_dir())?;
    let baseline = arguments.baseline.as_deref();
    let baseline = baseline.map(|binary| [Path::new("--baseline"), binary]);
    let mut python = Command::new(target.join("python/bin/python"));
    python
        .args(["-B", "bench/browsing/main.py", part])
        .arg(&arguments.binary)
        .args(baseline.into_iter().flatten())
        .args(arguments.quick.then_some("--quick"))
        .env("PYTHONPATH", "tests/support")
        .env("TIDINGS_XTASK", target.join("debug/xtask"));
    script::figures(&mut python).context("bench/browsing/main.py")
}
