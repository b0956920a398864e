//! The parts that are measured by a script in `bench/clients`, which drives Chromium.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::report::{Figure, Section};

const UNITS: [&str; 6] = ["KiB", "MiB", "ms", "renders", "rows", "s"];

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

/// Runs a script that prints each figure as a line of JSON.
fn run(script: &str, binary: &Path, is_quick: bool) -> anyhow::Result<Vec<Figure>> {
    let output = Command::new("node")
        .arg(script)
        .args(is_quick.then_some("--quick"))
        .env("TIDINGS_BIN", binary)
        .stderr(Stdio::inherit())
        .output()
        .context("run node")?;
    ensure!(
        output.status.success(),
        "{script} failed; it needs Chromium, and `npm ci` in clients/js"
    );
    let lines = String::from_utf8(output.stdout)?;
    let figure = |line| parse(line).with_context(|| format!("invalid figure: {line}"));
    lines.lines().map(figure).collect()
}

fn parse(line: &str) -> Option<Figure> {
    let json: Value = serde_json::from_str(line).ok()?;
    let unit = UNITS.into_iter().find(|unit| json["unit"] == *unit)?;
    Some(Figure {
        floor: json["floor"].as_f64(),
        aim: json["aim"].as_f64(),
        ..Figure::new(json["name"].as_str()?, unit, json["value"].as_f64()?)
    })
}
