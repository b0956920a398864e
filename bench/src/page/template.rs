//! Expands the placeholders of a Markdown template.
//!
//! A placeholder is `{{ function | argument | ... }}`, and may span lines. `bench/README.md` lists
//! the functions. A figure is referred to as `section: name`, where the name may contain one `*`,
//! and its baseline as `floor of section: name`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};

use super::{quantity, summary};
use crate::plot::{self, Bar};
use crate::results::{Record, Results, Run};
use crate::soak;

const NOT_MEASURED: &str = "not measured";
const TABLE_HEADER: &str =
    "| Measurement | Tidings | Peer or baseline | Tidings is |\n|---|--:|---|---|";

pub(super) struct Renderer<'a> {
    results: &'a Results,
    /// The sections that the templates refer to.
    sections: BTreeSet<String>,
    /// The SVG of each chart, by its path relative to the page.
    pub(super) charts: BTreeMap<String, String>,
    pub(super) warnings: BTreeSet<String>,
}

/// A measured value, or its baseline.
#[derive(Clone, Copy)]
struct Value<'a> {
    number: f64,
    record: &'a Record,
}

impl<'a> Renderer<'a> {
    pub(super) fn new(results: &'a Results) -> Self {
        Self {
            results,
            sections: BTreeSet::new(),
            charts: BTreeMap::new(),
            warnings: BTreeSet::new(),
        }
    }

    /// Fails if the template is malformed. A missing figure only adds a warning.
    pub(super) fn render(&mut self, template: &str) -> anyhow::Result<String> {
        // The provenance depends on what the rest of the page refers to.
        self.expand(template)?;
        self.expand(template)
    }

    fn expand(&mut self, mut rest: &str) -> anyhow::Result<String> {
        let mut output = String::new();
        while let Some((before, after)) = rest.split_once("{{") {
            let (call, after) = after.split_once("}}").context("a `{{` is not closed")?;
            let arguments: Vec<_> = call.split('|').map(str::trim).collect();
            output += before;
            output += &self
                .call(&arguments)
                .with_context(|| call.trim().to_owned())?;
            rest = after;
        }
        Ok(output + rest)
    }

    fn call(&mut self, arguments: &[&str]) -> anyhow::Result<String> {
        Ok(match *arguments {
            ["value", figure] => format(self.find(figure)),
            ["table"] => TABLE_HEADER.to_owned(),
            ["row", label, figure] => self.row(label, figure, None),
            ["row", label, figure, peer] => {
                self.row(label, figure, Some((peer, &format!("floor of {figure}"))))
            }
            ["row", label, figure, peer, other] => self.row(label, figure, Some((peer, other))),
            ["bars", path, question, subtitle, ref bars @ ..] => {
                let svg = self.bars(question, subtitle, bars)?;
                self.image(path, question, svg)
            }
            ["soak chart", path, question] => {
                match soak::chart::svg(|name| self.record("soak", name)?.value) {
                    Some(svg) => self.image(path, question, svg),
                    None => format!("The chart is {NOT_MEASURED}."),
                }
            }
            ["provenance"] => summary::provenance(&self.runs()),
            _ => bail!("unknown function, or wrong number of arguments"),
        })
    }

    fn row(&mut self, label: &str, figure: &str, peer: Option<(&str, &str)>) -> String {
        let ours = self.find(figure);
        let mut baseline = String::new();
        let mut comparison = String::new();
        if let Some((name, other)) = peer {
            let theirs = self.find(other);
            baseline = format!("{name}: {}", format(theirs));
            if let Some((ours, theirs)) = ours.zip(theirs) {
                let direction = ours.record.larger_is_better;
                comparison = quantity::compare(ours.number, theirs.number, direction);
            }
        }
        format!("| {label} | {} | {baseline} | {comparison} |", format(ours))
    }

    fn bars(&mut self, question: &str, subtitle: &str, pairs: &[&str]) -> anyhow::Result<String> {
        let (pairs, rest) = pairs.as_chunks::<2>();
        ensure!(rest.is_empty(), "each bar needs a label and a figure");
        let bars = pairs.iter().map(|[label, figure]| {
            let value = self.find(figure);
            Bar {
                label,
                value: value.map_or(0.0, |it| it.number),
                text: format(value),
            }
        });
        Ok(plot::bars(question, subtitle, &bars.collect::<Vec<_>>()))
    }

    fn image(&mut self, path: &str, question: &str, svg: String) -> String {
        self.charts.insert(path.to_owned(), svg);
        format!("![{question}]({path})")
    }

    /// The runs that the page depends on.
    fn runs(&self) -> Vec<&'a Run> {
        let is_used = |run: &&Run| {
            let mut sections = run.figures.iter().map(|it| &it.section).chain([&run.part]);
            sections.any(|it| self.sections.contains(it))
        };
        self.results.runs.iter().filter(is_used).collect()
    }

    fn find(&mut self, reference: &str) -> Option<Value<'a>> {
        let value = self.look_up(reference);
        if value.is_none() {
            self.warnings.insert(format!("{NOT_MEASURED}: {reference}"));
        }
        value
    }

    fn look_up(&mut self, reference: &str) -> Option<Value<'a>> {
        let floor = reference.strip_prefix("floor of ");
        let (section, pattern) = floor.unwrap_or(reference).split_once(": ")?;
        self.sections.insert(section.to_owned());
        let record = self.record(section, pattern)?;
        let number = if floor.is_some() {
            record.floor
        } else {
            record.value
        }?;
        Some(Value { number, record })
    }

    fn record(&self, section: &str, pattern: &str) -> Option<&'a Record> {
        let matches = |name: &str| match pattern.split_once('*') {
            Some((start, end)) => name.starts_with(start) && name.ends_with(end),
            None => name == pattern,
        };
        let mut records = self.results.runs.iter().flat_map(|run| &run.figures);
        records.find(|it| it.section == section && matches(&it.name))
    }
}

fn format(value: Option<Value<'_>>) -> String {
    value.map_or_else(
        || NOT_MEASURED.to_owned(),
        |it| quantity::format(it.number, &it.record.unit),
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn losses_missing_figures_failures_and_mixed_builds_are_all_shown() {
        let run = |part: &str, hash: &str, failed: bool| {
            let quick = !failed;
            json!({"part": part, "binary_sha256": hash, "quick": quick, "failed": failed})
        };
        let figure = |name| {
            json!({"section": "a", "name": name, "unit": "ms", "value": 4, "floor": 2,
                "aim": 3, "larger_is_better": false})
        };
        let lines = [
            run("a", "1", false),
            figure("p50"),
            figure("p99"),
            run("b", "2", true),
        ];
        let results = Results::parse(&lines.map(|it| it.to_string()).join("\n")).unwrap();
        let mut renderer = Renderer::new(&results);
        let template = "{{provenance}}{{row|A|a: p50|Peer}}{{row|B|b: p50}}{{row|C|a: p99}}";
        let page = renderer.render(template).unwrap();
        for expected in [
            "`2…`, **except those of `a`**.",
            "not meaningful:** `a`.",
            "**Failed:** `b`.",
            "| A | 4 ms | Peer: 2 ms | **2.0× worse** |",
            "| B | not measured |",
            "| C | 4 ms |  |  |",
        ] {
            assert!(page.contains(expected), "{expected}\n{page}");
        }
        assert_eq!(Vec::from_iter(renderer.warnings), ["not measured: b: p50"]);
    }
}
