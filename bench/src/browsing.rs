//! The parts that the Python scripts in `bench/browsing`, `limits` and `recorders` measure.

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

pub(crate) fn recorders(arguments: &Arguments) -> anyhow::Result<Section> {
    let mut python = python(&["bench/recorders/main.py"], arguments)?;
    Ok(Section {
        title: "A recorded request in each language, with a plain one as the floor",
        file: "recorders",
        figures: script::figures(&mut python).context("bench/recorders/main.py")?,
    })
}

pub(crate) fn limits(arguments: &Arguments) -> anyhow::Result<Section> {
    let mut python = python(&["bench/limits/main.py"], arguments)?;
    Ok(Section {
        title: "A greedy caller beside an ordinary one, and a failover",
        file: "limits",
        figures: script::figures(&mut python).context("bench/limits/main.py")?,
    })
}

fn run(part: &str, arguments: &Arguments) -> anyhow::Result<Vec<Figure>> {
    let baseline = arguments.baseline.as_deref();
    let baseline = baseline.map(|binary| [Path::new("--baseline"), binary]);
    let mut python = python(&["bench/browsing/main.py", part], arguments)?;
    python.args(baseline.into_iter().flatten());
    script::figures(&mut python).context("bench/browsing/main.py")
}

fn python(script_and_part: &[&str], arguments: &Arguments) -> anyhow::Result<Command> {
    let target = path::absolute(crate::target_dir())?;
    let mut python = Command::new(target.join("python/bin/python"));
    python
        .arg("-B")
        .args(script_and_part)
        .arg(&arguments.binary)
        .args(arguments.quick.then_some("--quick"))
        .env("PYTHONPATH", "tests/support:bench/browsing")
        .env("TIDINGS_XTASK", target.join("debug/xtask"));
    Ok(python)
}
