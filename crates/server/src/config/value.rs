//! Converts values as people type them, such as `20s` or `localhost:8080`, to their plain form.
//!
//! Each conversion returns `None` for a string that it does not recognise.

use std::time::Duration;

use bytesize::ByteSize;
pub(crate) use commands::value::{duration, path, without_line_ending};
use jiff::SignedDuration;

/// A string without its quotes, and any other value as TOML.
pub(super) fn text(value: &toml::Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

pub(super) fn boolean(text: &str) -> Option<bool> {
    match &*text.to_ascii_lowercase() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

pub(super) fn integer(text: &str) -> Option<u64> {
    text.replace('_', "").parse().ok()
}

pub(super) fn bytes(text: &str) -> Option<u64> {
    let Some(unit_start) = text.find(char::is_alphabetic) else {
        // The library would round `1.5` down.
        return integer(text);
    };
    // It takes only ASCII spaces, but copied text can have a no-break space.
    let (number, unit) = text.split_at(unit_start);
    let size = format!("{}{unit}", number.trim_end()).parse::<ByteSize>();
    size.ok().map(|size| size.as_u64())
}

pub(super) fn milliseconds(text: &str) -> Option<u64> {
    integer(text).or_else(|| {
        let duration = duration(text)?;
        let is_whole = duration.subsec_nanos() % 1_000_000 == 0;
        u64::try_from(duration.as_millis())
            .ok()
            .filter(|_| is_whole)
    })
}

/// Prints a duration in a form that [`duration`] reads, such as `1h 30m`.
pub(super) fn print_duration(duration: Duration) -> String {
    let duration = SignedDuration::try_from(duration).unwrap_or(SignedDuration::MAX);
    format!("{duration:#}")
}

/// Returns `IP:PORT`. A missing host is loopback, so that a shorthand never exposes a listener.
pub(super) fn address(text: &str) -> Option<String> {
    let text = text.to_ascii_lowercase();
    // Not `https://`, which would promise TLS.
    let address = match text.split_once("://") {
        Some(("http" | "mark", rest)) => rest.trim_end_matches('/'),
        _ => &text,
    };
    match address.rsplit_once(':') {
        Some(("" | "localhost", port)) => Some(format!("127.0.0.1:{port}")),
        Some(_) => Some(address.to_owned()),
        // It could mean "off" or "any port".
        None if integer(address)? == 0 => None,
        None => Some(format!("127.0.0.1:{address}")),
    }
}

/// Joins a list in TOML or JSON syntax with commas.
pub(super) fn list(text: &str) -> Option<String> {
    let items: Vec<String> = text.parse::<toml::Value>().ok()?.try_into().ok()?;
    Some(items.join(","))
}
