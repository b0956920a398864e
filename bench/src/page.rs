//! Renders `docs/benchmarks.md`, its charts and the README's table from the stored results.
//!
//! The layout is in two Markdown templates, which are read at run time. See [`template`].

mod quantity;
mod summary;
mod template;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

use self::template::Renderer;
use crate::results::Results;

const PAGE_TEMPLATE: &str = "bench/page.md.in";
const HEADLINE_TEMPLATE: &str = "bench/headline.md.in";
const HEADLINE_START: &str = "<!-- benchmarks: generated from bench/headline.md.in -->\n";
const HEADLINE_END: &str = "<!-- benchmarks: end -->";

/// Generated files with the page first, and what was missing from the results.
struct Output {
    files: Vec<(PathBuf, String)>,
    warnings: BTreeSet<String>,
}

/// Writes the files into the checkout in the working directory, or only into `preview`. Returns
/// the path of the page.
pub(crate) fn write(results: &Results, preview: Option<&Path>) -> anyhow::Result<PathBuf> {
    let Output {
        mut files,
        warnings,
    } = render(results, Path::new(""), preview)?;
    for warning in warnings {
        eprintln!("warning: {warning}");
    }
    for (path, text) in &files {
        path.parent().map(fs::create_dir_all).transpose()?;
        fs::write(path, text).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(files.swap_remove(0).0)
}

fn render(results: &Results, root: &Path, preview: Option<&Path>) -> anyhow::Result<Output> {
    let read = |path| fs::read_to_string(root.join(path)).with_context(|| format!("read {path}"));
    let mut renderer = Renderer::new(results);
    let page = renderer
        .render(&read(PAGE_TEMPLATE)?)
        .context(PAGE_TEMPLATE)?;
    let headline = renderer
        .render(&read(HEADLINE_TEMPLATE)?)
        .context(HEADLINE_TEMPLATE)?;
    let directory = preview.map_or_else(|| root.join("docs"), Path::to_owned);
    let mut files = match preview {
        Some(_) => vec![
            (directory.join("results.md"), page),
            (directory.join("headline.md"), headline),
        ],
        None => vec![
            (directory.join("benchmarks.md"), page),
            (
                root.join("README.md"),
                replace_headline(&read("README.md")?, &headline)?,
            ),
        ],
    };
    files.extend(
        renderer
            .charts
            .into_iter()
            .map(|(path, svg)| (directory.join(path), svg)),
    );
    // A preview usually has only some parts, so it would warn about all the others.
    let mut warnings = renderer.warnings;
    if preview.is_some() && !warnings.is_empty() {
        warnings = [format!(
            "{} figures of the page are not measured",
            warnings.len()
        )]
        .into();
    }
    Ok(Output { files, warnings })
}

fn replace_headline(readme: &str, headline: &str) -> anyhow::Result<String> {
    let missing = |marker: &str| format!("README.md lacks the marker {}", marker.trim());
    let (before, rest) = readme
        .split_once(HEADLINE_START)
        .with_context(|| missing(HEADLINE_START))?;
    let (_, after) = rest
        .split_once(HEADLINE_END)
        .with_context(|| missing(HEADLINE_END))?;
    Ok([before, HEADLINE_START, headline, HEADLINE_END, after].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_committed_page_charts_and_readme_match_the_stored_results() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let results = Results::load(&root.join("bench/results/results.jsonl")).unwrap();
        assert!(results.runs.iter().all(|run| !run.provenance.quick));
        for (path, text) in render(&results, &root, None).unwrap().files {
            let is_current = fs::read_to_string(&path).is_ok_and(|it| it == text);
            assert!(
                is_current,
                "{path:?} is outdated: run `cargo xtask bench --render`"
            );
        }
    }
}
