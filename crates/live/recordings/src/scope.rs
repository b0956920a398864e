//! The scopes that start with `recording:`.

use source::{Code, Fault};

use crate::pacing::Outcome;
use crate::request::is_part;

pub(crate) const PREFIX: &str = "recording:";

const ID_LEN_MAX: usize = 128;

/// What a page says about a signal.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Report {
    /// Whether the response to its refetch differs from the previous one.
    Compared {
        is_different: bool,
    },
    Ended(Outcome),
}

/// The report in a scope, and the recording that it is about.
pub(crate) fn parse_report(scope: &str) -> Option<(Report, &str)> {
    let (word, target) = scope.strip_prefix(PREFIX)?.split_once('/')?;
    let report = match word {
        "unchanged" | "different" => Report::Compared {
            is_different: word == "different",
        },
        "failed" => Report::Ended(Outcome::Failed),
        "declined" => Report::Ended(Outcome::Declined),
        "cached" => Report::Ended(Outcome::Cached),
        _ => return None,
    };
    Some((report, target))
}

/// The ID and the part in a scope.
pub(crate) fn parse(scope: &str) -> Result<(&str, Option<&str>), Fault> {
    let target = scope.strip_prefix(PREFIX).unwrap_or_default();
    let (id, part) = match target.split_once('/') {
        Some((id, part)) => (id, Some(part)),
        None => (target, None),
    };
    let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if (1..=ID_LEN_MAX).contains(&id.len()) && id.bytes().all(is_base64) && part.is_none_or(is_part)
    {
        return Ok((id, part));
    }
    Err(Fault::detailed(
        Code::BadScope,
        "expected `recording:ID` or `recording:ID/PART`, with the `id` from POST /v1/recordings",
    ))
}
