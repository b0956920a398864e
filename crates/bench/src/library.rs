//! The library, measured by `bench/clients/library.mjs`, which drives Chromium.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::report::{Figure, Section};

const UNITS: [&str; 3] = ["ms", "renders", "s"];

pub(crate) fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../bench/clients/library.mjs");
    let output = Command::new("node")
        .arg(script)
        .args(is_quick.then_some("--quick"))
        .env("TIDINGS_BIN", binary)
        .stderr(Stdio::inherit())
        .output()
        .context("run node")?;
    ensure!(
        output.status.success(),
        "library.mjs failed; it needs Chromium, and `npm ci` in clients/js"
    );
    let lines = String::from_utf8(output.stdout)?;
    let figures = lines
        .lines()
        .map(|line| parse(line).with_context(|| format!("invalid figure: {line}")));
    Ok(Section {
        title: "The library",
        file: "library",
        figures: figures.collect::<anyhow::Result<_>>()?,
    })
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
