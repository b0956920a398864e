//! The parts that are measured by a script in `bench/clients`, which drives Chromium.

use std::path::Path;
use std::process::Command;

use anyhow::Context;

use crate::report::{Figure, Section};

pub(crate) fn library(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    Ok(Section {
        title: "The library",
        file: "library",
        figures: run("bench/clients/library.mjs", binary, is_quick)?,
    })
}

pub(crate) fn live_page(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    Ok(Section {
        title: "A live page in a browser",
        file: "live-page",
        figures: run("bench/clients/live-page/main.mjs", binary, is_quick)?,
    })
}

pub(crate) fn restore(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    Ok(Section {
        title: "Restoring rows in a browser",
        file: "restore",
        figures: run("bench/clients/restore.mjs", binary, is_quick)?,
    })
}

pub(crate) fn client(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let mut figures = run("bench/clients/patch.mjs", binary, is_quick)?;
    figures.extend(run("bench/clients/snapshot.mjs", binary, is_quick)?);
    Ok(Section {
        title: "The JavaScript client in a browser",
        file: "client",
        figures,
    })
}

fn run(script: &str, binary: &Path, is_quick: bool) -> anyhow::Result<Vec<Figure>> {
    let mut node = Command::new("node");
    node.arg(script)
        .args(is_quick.then_some("--quick"))
        .env("TIDINGS_BIN", binary);
    crate::script::figures(&mut node)
        .with_context(|| format!("{script} needs Chromium, and `npm ci` in clients/js"))
}
