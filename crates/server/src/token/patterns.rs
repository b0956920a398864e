//! Checks the patterns of `tidings token add` against the channels and Pusher applications.

use auth::{Pattern, PatternError};
use commands::stderr::say;
use commands::terminal::printable;

use super::with_contents;
use crate::config::{ConfigError, Settings};

const CHANNELS: &str = "/.channels/";
const PUSHER: &str = "/.pusher/";

/// Parses the values of `flag`, and warns about those that do not grant what they appear to.
pub(super) fn parse(
    flag: &str,
    texts: &[String],
    settings: &Settings,
) -> Result<Vec<Pattern>, ConfigError> {
    let declared: Vec<&str> = settings.channels.names().collect();
    let parse = |text: &String| {
        let pattern: Pattern = text.parse().map_err(|error| {
            let message = match error {
                PatternError::Relative(_) if declared.contains(&channel_name(text)) => format!(
                    "pattern `{text}` must start with a slash; for the channel, use `{CHANNELS}{}`",
                    channel_name(text)
                ),
                error => format!("invalid value `{text}`: {error}"),
            };
            ConfigError::Problems(vec![printable(&format!("{flag}: {message}"))])
        })?;
        let warning = match (text.strip_prefix(CHANNELS), text.strip_prefix(PUSHER)) {
            (Some(rest), _) => channel_warning(rest, &declared),
            (_, Some(rest)) => pusher_warning(rest, settings),
            _ => document_warning(text, &declared, settings),
        };
        if let Some(warning) = warning {
            say!("warning: {}", printable(&format!("`{text}` {warning}")));
        }
        Ok(with_contents(&pattern))
    };
    texts.iter().map(parse).collect()
}

/// Why the pattern `/.channels/REST` grants nothing, if that is so.
fn channel_warning(rest: &str, declared: &[&str]) -> Option<String> {
    let name = channel_name(rest);
    let below = rest.split_once('/').unwrap_or_default().1;
    if matches_any(CHANNELS, rest, declared) {
        None
    } else if rest.contains('=') || below.contains(|it| it != '*' && it != '/') {
        Some(format!(
            "grants nothing, because a grant covers a channel, not a topic; use `{CHANNELS}{name}`"
        ))
    } else {
        let names = declared.join(", ");
        (!declared.is_empty()).then(|| format!("matches no declared channel; declared: {names}"))
    }
}

/// Why the pattern `/.pusher/REST` grants nothing, if that is so.
fn pusher_warning(rest: &str, settings: &Settings) -> Option<String> {
    let apps: Vec<&str> = settings.pusher.names().collect();
    let (app, below) = rest.split_once('/').unwrap_or((rest, ""));
    if matches_any(PUSHER, rest, &apps) {
        None
    } else if below.contains(|character| character != '*' && character != '/') {
        Some(format!(
            "grants nothing, because a grant covers an application, not a channel; use \
             `{PUSHER}{app}`"
        ))
    } else {
        let names = apps.join(", ");
        (!apps.is_empty()).then(|| format!("matches no Pusher application; configured: {names}"))
    }
}

/// The fix for a document pattern that appears to mean another source.
fn document_warning(text: &str, declared: &[&str], settings: &Settings) -> Option<String> {
    let path = text.strip_prefix('/')?;
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    if text.ends_with(".md") || settings.data.join(first).exists() {
        return None;
    }
    let apps: Vec<&str> = settings.pusher.names().collect();
    let (meant, fix) = match first {
        "channels" if declared.is_empty() || matches_any(CHANNELS, rest, declared) => {
            ("channels", format!("/.{path}"))
        }
        "events" | "events-trim" | "events-delete" => ("the event log", format!("/.{path}")),
        "holds" => ("held streams", format!("/.{path}")),
        "pusher" if apps.is_empty() || matches_any(PUSHER, rest, &apps) => {
            ("a Pusher application", format!("/.{path}"))
        }
        _ if declared.contains(&path) => ("the channel", format!("{CHANNELS}{path}")),
        _ => return None,
    };
    Some(format!("matches only documents; for {meant}, use `{fix}`"))
}

/// True if the pattern `PREFIX` + `REST` grants access to one of the `names` below `prefix`.
fn matches_any(prefix: &str, rest: &str, names: &[&str]) -> bool {
    let Ok(pattern) = format!("{prefix}{rest}").parse() else {
        return false;
    };
    let pattern = with_contents(&pattern);
    names.iter().any(|name| {
        let path = [Some(prefix.trim_matches('/')), Some(*name), None];
        pattern.covers(&path[..2]) || pattern.covers(&path)
    })
}

/// `room` for the topic `room?id=1` or `room/1`.
fn channel_name(topic: &str) -> &str {
    topic.split(['?', '/']).next().unwrap_or_default()
}
