//! `results.jsonl`: for each part, one line about its run and then one line per figure.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::provenance::Provenance;
use crate::report::Section;

/// The latest run of each part.
#[derive(Debug, Default)]
pub(crate) struct Results {
    pub(crate) runs: Vec<Run>,
}

/// One run of one part.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Run {
    pub(crate) part: String,
    #[serde(flatten)]
    pub(crate) provenance: Provenance,
    pub(crate) seconds: Option<u64>,
    /// A run that failed has no figures.
    pub(crate) failed: bool,
    #[serde(skip)]
    pub(crate) figures: Vec<Record>,
}

/// A stored [`Figure`](crate::report::Figure).
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Record {
    pub(crate) section: String,
    pub(crate) name: String,
    pub(crate) unit: String,
    /// `None` if the measurement was not a finite number.
    pub(crate) value: Option<f64>,
    pub(crate) floor: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) aim: Option<f64>,
    pub(crate) larger_is_better: bool,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Line {
    Figure(Record),
    Run(Run),
}

impl Results {
    /// A file that does not exist has no runs.
    pub(crate) fn load(path: &Path) -> anyhow::Result<Self> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("read {}", path.display()))?,
        };
        Self::parse(&text).with_context(|| format!("parse {}", path.display()))
    }

    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut runs = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            match serde_json::from_str(line).with_context(|| format!("line {number}"))? {
                Line::Run(run) => runs.push(run),
                Line::Figure(figure) => {
                    let run = runs.last_mut().context("a figure precedes the first run")?;
                    run.figures.push(figure);
                }
            }
        }
        Ok(Self { runs })
    }

    /// Replaces the part's previous run, even with one that failed.
    pub(crate) fn insert(&mut self, run: Run) {
        self.runs.retain(|it| it.part != run.part);
        self.runs.push(run);
    }

    pub(crate) fn save(&self, path: &Path) -> anyhow::Result<()> {
        let mut text = String::new();
        for run in &self.runs {
            text += &(serde_json::to_string(run)? + "\n");
            for figure in &run.figures {
                text += &(serde_json::to_string(figure)? + "\n");
            }
        }
        fs::write(path, text).with_context(|| format!("write {}", path.display()))
    }
}

/// Writes the figures of a part for [`read_figures`] in the parent process.
pub(crate) fn write_figures(path: &Path, section: &Section) -> anyhow::Result<()> {
    let records = section.figures.iter().map(|figure| Record {
        section: section.file.to_owned(),
        name: figure.name.clone(),
        unit: figure.unit.to_owned(),
        value: Some(figure.value),
        floor: figure.floor,
        aim: figure.aim,
        larger_is_better: figure.larger_is_better,
    });
    Ok(fs::write(
        path,
        serde_json::to_vec(&records.collect::<Vec<_>>())?,
    )?)
}

pub(crate) fn read_figures(path: &Path) -> anyhow::Result<Vec<Record>> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}
