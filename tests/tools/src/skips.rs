//! Checks that cannot run on this machine: a named skip, or a failure if `CI=true`.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{env, thread};

use crate::catalog;

thread_local! {
    static DECLARED: Cell<&'static [&'static str]> = const { Cell::new(&[]) };
}

/// Declares the tools that a test needs, as its first line: `needs!("nats", "postgres");`.
///
/// Rust's harness cannot skip a running test, so one that lacks a tool reports that and returns.
#[macro_export]
macro_rules! needs {
    ($($name:literal),+) => {
        if !$crate::skips::declare(&[$($name),+]) {
            return;
        }
    };
}

#[doc(hidden)]
pub fn declare(names: &'static [&'static str]) -> bool {
    DECLARED.set(names);
    let reasons = Vec::from_iter(names.iter().filter_map(|name| catalog::find(name).err()));
    let list = env::var_os("TIDINGS_SKIPPED").map(PathBuf::from);
    for reason in &reasons {
        record(reason, list.as_deref()).unwrap_or_else(|error| panic!("{error}"));
    }
    reasons.is_empty()
}

/// The path of a tool that is about to be started. Fails a test that has not declared it.
pub fn declared(name: &str) -> PathBuf {
    // The harness names a test's thread after the test, with its module.
    let is_test = thread::current()
        .name()
        .is_some_and(|thread| thread.contains("::"));
    let is_declared = DECLARED.get().contains(&name);
    assert!(
        is_declared || !is_test,
        "add {name:?} to `needs!` in this test"
    );
    catalog::find(name).unwrap_or_else(|reason| panic!("cannot run {reason}"))
}

/// True if `CI=true`.
pub fn is_ci() -> bool {
    env::var("CI").is_ok_and(|ci| ci == "true")
}

/// Appends `reason` to the file `list`, or prints it. It reads "what: how to enable it".
pub fn record(reason: &str, list: Option<&Path>) -> io::Result<()> {
    if is_ci() {
        return Err(io::Error::other(format!(
            "CI=true forbids skipping {reason}"
        )));
    }
    let Some(list) = list else {
        // Unlike `eprintln!`, this is shown for a test that passes.
        let thread = thread::current();
        return writeln!(
            io::stderr(),
            "{}: skipped {reason}",
            thread.name().unwrap_or_default()
        );
    };
    let mut file = File::options().create(true).append(true).open(list)?;
    file.write_all(format!("{reason}\n").as_bytes())
}
