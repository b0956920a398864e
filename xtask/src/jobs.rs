//! Runs several commands at a time, so that one can use the CPU while another waits.

use std::io::{self, Write};
use std::num::NonZero;
use std::process::Command;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};

use crate::deadline;
use crate::failures::{self, Failure};

/// A command, and its name in the report.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) name: String,
    pub(crate) command: Command,
    /// An exit status that only means that a filter matched no test.
    pub(crate) empty_status: Option<i32>,
}

impl Job {
    pub(crate) fn new(name: impl Into<String>, command: Command) -> Self {
        Self {
            name: name.into(),
            command,
            empty_status: None,
        }
    }

    fn at_lowest_priority(self) -> Self {
        let Self { name, command, .. } = self;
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
/// Beside them, the `background` jobs run one by one on idle cores. Returns the number of tests
/// that passed.
pub(crate) fn run(jobs: Vec<Job>, background: Vec<Job>, workers: usize) -> anyhow::Result<usize> {
    let queue = Mutex::new(jobs.into_iter());
    let next = || queue.lock().expect("no worker panics").next();
    let results = Mutex::new(Vec::new());
    let attempt = |job, silence_max| {
        let result = run_one(job, silence_max);
        results.lock().expect("no worker panics").push(result);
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
    let results = results.into_inner()?;
    let passed = results.iter().flatten().sum();
    let failed = Vec::from_iter(results.into_iter().filter_map(Result::err));
    ensure!(failed.is_empty(), failures::summary(&failed));
    Ok(passed)
}

/// Prints the runner's summary if the command succeeds, and otherwise all its output.
fn run_one(job: Job, silence_max: Duration) -> Result<usize, Failure> {
    let Job {
        name,
        mut command,
        empty_status,
    } = job;
    let started = Instant::now();
    let mut output = Vec::new();
    let result = deadline::run(&mut command, silence_max, &mut output).and_then(|status| {
        let Some(status) = status else {
            bail!("no test finished within {silence_max:?}; its output names the stuck tests");
        };
        let is_empty = empty_status.is_some_and(|code| status.code() == Some(code));
        ensure!(status.success() || is_empty, "ended with {status}");
        Ok(())
    });
    let seconds = started.elapsed().as_secs();
    let output = String::from_utf8_lossy(&output);
    let report = match &result {
        Ok(()) => format!("ok {name} ({seconds} s)\n{}", summary(&output)),
        Err(error) => format!("FAILED {name} ({seconds} s): {error:#}\n{output}\n"),
    };
    let _ = io::stdout().write_all(report.as_bytes());
    result.map(|()| passed(&output)).map_err(|error| Failure {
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

/// Adds up the counts in the summary of `output`.
fn passed(output: &str) -> usize {
    let summary = summary(output);
    let words = Vec::from_iter(summary.split([' ', '\n', ',', ';']));
    let counts = words.windows(2).filter_map(|pair| match pair {
        [count, "passed"] | ["pass", count] => count.parse::<usize>().ok(),
        _ => None,
    });
    // Node 22 and later count a file as a passed test if a filter matches none of its tests.
    let is_empty_file = |line: &&str| line.starts_with("✔ ") && line.contains(".test.js (");
    let empty_files = output.lines().filter(is_empty_file).count();
    counts.sum::<usize>().saturating_sub(empty_files)
}

/// Each job has threads of its own, and the longest one bounds the run however many there are.
const JOBS_MAX: usize = 8;

/// A background job may find no idle core until the others have finished.
const BACKGROUND_SILENCE_MAX: Duration = Duration::from_secs(1800);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tests_that_ran_count_as_passed() {
        let cases = [
            ("test result: ok. 12 passed; 0 failed; 3 filtered out", 12),
            ("3 passed, 40 deselected in 1.20s", 3),
            ("43 deselected in 0.20s", 0),
            ("✔ resumes (1ms)\n✔ test/a.test.js (2ms)\nℹ pass 2", 1),
            ("All checks passed!", 0),
        ];
        for (output, expected) in cases {
            assert_eq!(passed(output), expected, "{output}");
        }
    }

    #[test]
    fn a_stuck_job_fails() {
        let mut stuck = Command::new("tail");
        stuck.args(["-f", "/dev/null"]);
        let failure = run_one(Job::new("stuck", stuck), Duration::ZERO).unwrap_err();
        assert!(failure.error.starts_with("no test finished"), "{failure:?}");
    }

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
