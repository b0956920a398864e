//! Runs a script that prints each figure as a line of JSON.

use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::report::Figure;

const UNITS: [&str; 8] = ["", "KiB", "MiB", "ms", "renders", "rows", "s", "×"];

pub(crate) fn figures(script: &mut Command) -> anyhow::Result<Vec<Figure>> {
    let output = script.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("run {}", script.get_program().display()))?;
    ensure!(output.status.success(), "{}", output.status);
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
