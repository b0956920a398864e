//! Reads paths and durations as people type them, in flags and in the configuration.

use std::path::Path;
use std::time::Duration;

use jiff::{SignedDuration, Span, SpanRelativeTo};

/// Removes the line ending that `echo`, an editor or a CRLF file leaves after a value.
pub fn without_line_ending(text: &str) -> &str {
    text.trim_end_matches(['\r', '\n'])
}

/// A duration with units, such as `20s`, `1h30m` or `7 days`.
pub fn duration(text: &str) -> Option<SignedDuration> {
    let span: Span = text.parse().ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    (!duration.is_negative()).then_some(duration)
}

/// The value of a flag: a [`duration`], or a number of seconds.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().map(Duration::from_secs);
    let parsed = seconds.or_else(|| duration(text)?.try_into().ok());
    parsed.ok_or("expected a duration such as 30s, 10m or 2h")
}

/// Expands `~` and removes a line ending, unless a file has exactly the given name: it may hold
/// the data of an earlier start.
pub fn path(typed: &str) -> String {
    if Path::new(typed).exists() {
        return typed.to_owned();
    }
    let text = without_line_ending(typed);
    match (text.strip_prefix('~'), std::env::home_dir()) {
        (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with('/') => {
            format!("{}{rest}", home.display())
        }
        _ => text.to_owned(),
    }
}
