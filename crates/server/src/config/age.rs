//! The ages after which data is deleted. They need a unit, because a number of seconds that is read
//! as milliseconds deletes almost everything.

use std::time::Duration;

use super::value;

/// Completes "expected" and "must be".
pub(super) const WANTED: &str = "a duration with its unit (ms, s, m, h or d), such as \"7d\"";

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// If `typed` is a bare number, says which line to write for each of its readings. `location` is
/// where `key` is set.
pub(super) fn missing_unit(key: &str, typed: &str, location: &str) -> Option<String> {
    let number = value::integer(typed.trim()).filter(|number| *number > 0)?;
    let line = |age| match location.starts_with("TIDINGS_") {
        true => format!("{location}={}", print(age).replace(' ', "")),
        false => format!("{key} = \"{}\"", print(age)),
    };
    Some(format!(
        "{number} needs a unit; write `{}` if it is in milliseconds, or `{}` if it is in seconds",
        line(Duration::from_millis(number)),
        line(Duration::from_secs(number))
    ))
}

/// Prints an age as it can be written, such as `30d` or `1d 12h`.
pub(super) fn print(age: Duration) -> String {
    let days = age.as_secs() / DAY_SECONDS;
    let rest = Duration::new(age.as_secs() % DAY_SECONDS, age.subsec_nanos());
    match (days, rest.is_zero()) {
        (0, _) => value::print_duration(rest),
        (_, true) => format!("{days}d"),
        (_, false) => format!("{days}d {}", value::print_duration(rest)),
    }
}
