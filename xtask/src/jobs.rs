//! Runs several commands at a time, so that one can use the CPU while another waits.

use std::io::{self, Write};
use std::num::NonZero;
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::ensure;

use crate::deadline;
use crate::failures::{self, Failure};

/// A command, and its name in the report.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) name: String,
    pub(crate) command: Command,
}

impl Job {
    pub(crate) fn new(name: impl Into<String>, command: Command) -> Self {
        let name = name.into();
        Self { name, command }
    }

    fn at_lowest_priority(self) -> Self {
        let Self { name, command } = self;
        let variables = command.get_envs();
        let mut nice = Command::new("nice");
        nice.args(["-n", "19"])
            .arg(command.get_program())
            .args(command.get_args())
            .envs(variables.filter_map(|(key, value)| Some((key, value?))));
        if let Some(dir) = command.get_current_dir() {
            nice.current_dir(dir);
        }
        Self::new(name, nice)
    }
}

/// One more than there are cores. Many more would starve the servers under test, whose leases and
/// timeouts run on the real clock.
pub(crate) fn concurrency() -> usize {
    thread::available_parallelism().map_or(2, NonZero::get) + 1
}

/// Starts the jobs in order, `workers` at a time, and runs all of them even if some fail.
///
/// Beside them, the `background` jobs run one by one on idle cores.
pub(crate) fn run(jobs: Vec<Job>, background: Vec<Job>, workers: usize) -> anyhow::Result<()> {
    let queue = Mutex::new(jobs.into_iter());
    let next = || queue.lock().expect("no worker panics").next();
    let failed = Mutex::new(Vec::new());
    let attempt = |job, silence_max| {
        if let Err(failure) = run_one(job, silence_max) {
            failed.lock().expect("no worker panics").push(failure);
        }
    };
    thread::scope(|scope| {
        for _ in 0..workers.min(JOBS_MAX) {
            scope.spawn(|| {
                while let Some(job) = next() {
                    attempt(job, deadline::SILENCE_MAX);
                }
            });
        }
        for job in background {
            attempt(job.at_lowest_priority(), BACKGROUND_SILENCE_MAX);
        }
    });
    let failed = failed.into_inner()?;
    ensure!(failed.is_empty(), failures::summary(&failed));
    Ok(())
}

/// Prints the runner's summary if the command succeeds, and otherwise all its output.
fn run_one(Job { name, command }: Job, silence_max: Duration) -> Result<(), Failure> {
    let started = Instant::now();
    let mut output = Vec::new();
    let result = deadline::run(command, silence_max, &mut output);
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

/// A background job may find no idle core until the others have finished.
const BACKGROUND_SILENCE_MAX: Duration = Duration::from_secs(1800);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_failed_job_is_named() {
        let job = |name, program| Job::new(name, Command::new(program));
        let jobs = vec![job("b", "true"), job("c", "/missing")];
        let background = vec![job("a", "false"), job("d", "true")];
        let error = run(jobs, background, 2).unwrap_err().to_string();
        assert!(
            matches!(error.lines().next(), Some("failed: a, c" | "failed: c, a")),
            "{error}"
        );
    }
}
