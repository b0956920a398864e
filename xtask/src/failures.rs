//! Picks the failed tests' own messages out of their runners' output, for the end of a run.

use std::iter::once;

/// A CI service may show only the last 40 lines of a log.
const LINES_MAX: usize = 36;

/// Leaves each test four lines.
const MESSAGES_MAX: usize = 9;

const LINE_CHARS_MAX: usize = 400;

/// A job that failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) job: String,
    /// How the command ended.
    pub(crate) error: String,
    pub(crate) output: String,
}

/// A failed test's name, and the lines that explain the failure.
type Message<'a> = (&'a str, Vec<&'a str>);

/// Names the jobs, and divides the remaining lines among their tests.
pub(crate) fn summary(failures: &[Failure]) -> String {
    let jobs = Vec::from_iter(failures.iter().map(|failure| failure.job.as_str()));
    let messages = Vec::from_iter(failures.iter().map(|failure| messages(&failure.output)));
    let count: usize = messages.iter().map(|found| found.len().max(1)).sum();
    let lines_each = LINES_MAX / count.clamp(1, MESSAGES_MAX) - 1;
    let mut blocks = Vec::new();
    for (failure, mut found) in failures.iter().zip(messages) {
        if found.is_empty() {
            found.push((&failure.error, excerpt(&failure.output, lines_each)));
        }
        for (name, lines) in found {
            let lines = lines.iter().take(lines_each);
            let lines = lines.map(|line| format!("\n    {line:.LINE_CHARS_MAX$}"));
            let title = format!("\n{}: {name}", failure.job);
            blocks.push(String::from_iter(once(title).chain(lines)));
        }
    }
    if count > MESSAGES_MAX {
        blocks.truncate(MESSAGES_MAX);
        blocks.push(format!("\nand {} more above", count - MESSAGES_MAX));
    }
    format!("failed: {}{}", jobs.join(", "), blocks.concat())
}

fn messages(output: &str) -> Vec<Message<'_>> {
    [libtest(output), node(output), pytest(output)].concat()
}

/// Each test's output from its first panic to the backtrace.
fn libtest(output: &str) -> Vec<Message<'_>> {
    let mut found = sections(output, |line| {
        line.strip_prefix("---- ")?.strip_suffix(" stdout ----")
    });
    for (_, lines) in &mut found {
        let panic = lines.iter().position(|line| line.contains(" panicked at "));
        lines.drain(..panic.unwrap_or(0));
        let is_end = |line: &&str| matches!(*line, "stack backtrace:" | "failures:");
        lines.truncate(lines.iter().position(is_end).unwrap_or(usize::MAX));
    }
    found
}

/// The closing report, without the stack frames of Node and of libraries.
fn node(output: &str) -> Vec<Message<'_>> {
    let (_, report) = output.rsplit_once("✖ failing tests:").unwrap_or_default();
    let mut found = sections(report, |line| line.strip_prefix("✖ "));
    for (_, lines) in &mut found {
        lines.retain(|line| {
            let is_foreign_frame = line.trim_start().starts_with("at ") && !line.contains("/test/");
            !is_foreign_frame && !line.starts_with("test at ")
        });
    }
    found
}

/// The first location in each short traceback, and the exception.
fn pytest(output: &str) -> Vec<Message<'_>> {
    let mut found = sections(output, |line| {
        let name = line.strip_prefix('_')?.strip_suffix('_')?;
        Some(name.trim_matches(['_', ' '])).filter(|name| !name.is_empty())
    });
    for (_, lines) in &mut found {
        let first = lines.first().copied();
        lines.retain(|line| Some(*line) == first || line.starts_with("E "));
    }
    found
}

/// Groups the lines that are not blank under those for which `title` returns a name.
fn sections(output: &str, title: fn(&str) -> Option<&str>) -> Vec<Message<'_>> {
    let mut found = Vec::new();
    for line in output.lines().filter(|line| !line.trim().is_empty()) {
        if let Some(name) = title(line) {
            found.push((name, Vec::new()));
        } else if let Some((_, lines)) = found.last_mut() {
            lines.push(line);
        }
    }
    found
}

/// For a linter or a runner that died: the output from its first error, or else its last lines.
fn excerpt(output: &str, len: usize) -> Vec<&str> {
    let mut lines = Vec::from_iter(output.lines().filter(|line| !line.trim().is_empty()));
    let error = lines.iter().position(|line| line.starts_with("error"));
    lines.split_off(error.unwrap_or_else(|| lines.len().saturating_sub(len)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIBTEST: &str = "failures:\n\n---- a::b stdout ----\nnoise\n\n\
        thread 'a::b' (7) panicked at a.rs:1:2:\ncause 1\nstack backtrace:\n   0: noise\n";
    const NODE: &str = "✖ noise (1ms)\n✖ failing tests:\n\ntest at noise.js:1:1\n✖ c (1ms)\n  \
        Error: cause 2\n      at noise (node:internal/test_runner/test:1:1)\n";
    const PYTEST: &str = "___ test_d ___\nd.py:2: in test_d\n    noise()\nE   cause 3\n\
        --- Captured stdout call ---\nnoise\n";
    const CLIPPY: &str = "    Checking noise\nerror: cause 4\n";

    fn failure(output: &str) -> Failure {
        Failure {
            job: "job".to_owned(),
            error: "exit status: 1".to_owned(),
            output: output.to_owned(),
        }
    }

    #[test]
    fn each_runners_message_is_kept_without_the_noise() {
        let text = summary(&[LIBTEST, NODE, PYTEST, CLIPPY, "cause 5"].map(failure));
        assert_eq!(text.matches("cause").count(), 5, "{text}");
        for part in ["job: a::b", "a.rs:1:2", "job: c", "job: test_d", "d.py:2"] {
            assert!(text.contains(part), "{text}");
        }
        assert!(!text.contains("noise"), "{text}");
    }

    #[test]
    fn any_number_of_long_messages_fits_the_end_of_a_log() {
        let long = LIBTEST.replace("cause 1\n", &"cause\n".repeat(100));
        for count in 1..50 {
            let text = summary(&[failure(&long.repeat(count))]);
            assert!(text.lines().count() <= LINES_MAX + 2, "{text}");
        }
    }
}
