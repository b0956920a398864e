//! Runs several commands at a time, so that one can use the CPU while another waits.

use std::io::{self, Write};
use std::num::NonZero;
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use anyhow::ensure;

use crate::deadline;
use crate::failures::{self, Failure};

/// A command, and its name in the report.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) name: String,
    pub(crate) command: Command,
}

/// One more than there are cores. Many more would starve the servers under test, whose leases and
/// timeouts run on the real clock.
pub(crate) fn concurrency() -> usize {
    thread::available_parallelism().map_or(2, NonZero::get) + 1
}

/// Starts the jobs in order, and runs all of them even if some fail.
pub(crate) fn run(jobs: Vec<Job>) -> anyhow::Result<()> {
    let queue = Mutex::new(jobs.into_iter());
    let next = || queue.lock().expect("no worker panics").next();
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..concurrency().min(JOBS_MAX) {
            scope.spawn(|| {
                while let Some(job) = next() {
                    if let Err(failure) = run_one(job) {
                        failed.lock().expect("no worker panics").push(failure);
                    }
                }
            });
        }
    });
    let failed = failed.into_inner()?;
    ensure!(failed.is_empty(), failures::summary(&failed));
    Ok(())
}

/// Prints the runner's summary if the command succeeds, and otherwise all its output.
fn run_one(Job { name, command }: Job) -> Result<(), Failure> {
    let started = Instant::now();
    let mut output = Vec::new();
    let result = deadline::run(command, deadline::SILENCE_MAX, &mut output);
    let seconds = started.elapsed().as_secs();
    let output = String::from_utf8_lossy(&output);
    let report = match &result {
        Ok(()) => format!("ok {name} ({seconds} s)\n{}", summary(&output)),
        Err(error) => format!("FAILED {name} ({seconds} s): {error:#}\n{output}\n"),
    };
    let _ = io::stdout().write_all(report.as_bytes());
    result.map_err(|error| Failure {
        job: name,
        error: format!("{error:#}"),
        output: output.into_owned(),
    })
}

/// The lines in which libtest, pytest and Node count the tests that passed.
fn summary(output: &str) -> String {
    let is_count = |line: &&str| line.contains(" passed") || line.starts_with("ℹ pass ");
    let counts = output.lines().filter(is_count);
    let counts = counts.filter(|line| !line.contains(" 0 passed"));
    counts.map(|line| format!("    {line}\n")).collect()
}

/// Each job has threads of its own, and the longest one bounds the run however many there are.
const JOBS_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failed_job_is_named() {
        let job = |name: &str, program| Job {
            name: name.to_owned(),
            command: Command::new(program),
        };
        let jobs = vec![job("a", "false"), job("b", "true"), job("c", "/missing")];
        let error = run(jobs).unwrap_err().to_string();
        assert!(
            matches!(error.lines().next(), Some("failed: a, c" | "failed: c, a")),
            "{error}"
        );
    }
}
