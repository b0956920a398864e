//! What the page says about its runs as a whole.

use std::collections::BTreeSet;

use crate::provenance::Provenance;
use crate::results::Run;

/// A list of the dates, builds and machines of `runs`, and of anything that limits their meaning.
pub(super) fn provenance(runs: &[&Run]) -> String {
    let distinct = |field: fn(&Provenance) -> Option<String>| {
        let values = runs.iter().map(|run| field(&run.provenance));
        let values = values.map(|it| it.unwrap_or_else(|| "not recorded".to_owned()));
        Vec::from_iter(values.collect::<BTreeSet<_>>()).join("; ")
    };
    let mut lines = vec![
        format!("- Hardware: {}.", distinct(|it| it.hardware.clone())),
        format!("- Date: {}.", distinct(|it| it.date.clone())),
        format!(
            "- Commit: {}. {}",
            distinct(|it| it.commit.as_ref().map(|commit| format!("`{commit}`"))),
            builds(runs)
        ),
    ];
    let mut warn = |text: &str, applies: fn(&Run) -> bool| {
        let parts = runs.iter().filter(|run| applies(run));
        let parts: Vec<_> = parts.map(|run| format!("`{}`", run.part)).collect();
        if !parts.is_empty() {
            lines.push(format!("- **{text}:** {}.", parts.join(", ")));
        }
    };
    warn(
        "Run with `--quick`, so the figures are not meaningful",
        |it| it.provenance.quick,
    );
    warn("Failed", |it| it.failed);
    lines.join("\n")
}

/// Names the binary that measured the most parts, and the parts that another one measured.
fn builds(runs: &[&Run]) -> String {
    let hashes = runs.iter().map(|run| &run.provenance.binary_sha256);
    let count = |hash: &&String| hashes.clone().flatten().filter(|own| own == hash).count();
    let Some(hash) = hashes.clone().flatten().max_by_key(count) else {
        return "**The figures are not known to come from one build.**".to_owned();
    };
    let others = runs
        .iter()
        .filter(|run| run.provenance.binary_sha256.as_ref() != Some(hash));
    let others: Vec<_> = others.map(|run| format!("`{}`", run.part)).collect();
    let text = format!("The figures come from one binary, SHA-256 `{hash:.12}…`");
    if others.is_empty() {
        return format!("{text}.");
    }
    format!("{text}, **except those of {}**.", others.join(", "))
}
