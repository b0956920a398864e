//! Sets `TIDINGS_COMMIT` for `tidings --version`, unless the environment already does.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=TIDINGS_COMMIT");
    let given = std::env::var("TIDINGS_COMMIT").ok();
    let commit = given.filter(|commit| !commit.is_empty()).or_else(head);
    let commit = commit.as_deref().unwrap_or("unknown commit");
    println!("cargo::rustc-env=TIDINGS_COMMIT={commit}");
}

/// The abbreviated hash of the checked-out commit.
fn head() -> Option<String> {
    // The reflog changes with every commit and checkout, while `HEAD` only names a branch.
    for name in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=7", "HEAD"])
}

/// Names the repository explicitly, because unpacked sources may lie inside an unrelated one.
fn git(arguments: &[&str]) -> Option<String> {
    let mut command = Command::new("git");
    command.arg("--git-dir=../../.git").args(arguments);
    let output = command.output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
