//! The name of an aggregate: `ORG/TYPE/ID`.
//!
//! Each segment has one canonical spelling, which is its identity. So the number `7`, the name
//! `@7` and a UUID are all different, and each is returned as it was given.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, de};
use source::{Code, Fault};

use crate::limits::EVENT_NAME_LEN_MAX;

/// A valid `ORG/TYPE/ID` in its canonical spelling.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
pub struct Key(Box<str>);

impl Key {
    /// Validates and joins an org, a type and an id.
    pub fn new([org, kind, id]: [&str; 3]) -> Result<Self, Fault> {
        let checked = |text| segment(text).map_err(|it| Fault::detailed(Code::BadParameter, it));
        Ok(Self(
            [checked(org)?, checked(kind)?, checked(id)?]
                .join("/")
                .into(),
        ))
    }

    /// The canonical spelling.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Key {
    type Err = Fault;

    fn from_str(text: &str) -> Result<Self, Fault> {
        let parts: Vec<&str> = text.split('/').collect();
        Self::new(parts.try_into().map_err(|_| {
            let detail = format!("expected an aggregate name ORG/TYPE/ID, found `{text}`");
            Fault::detailed(Code::BadParameter, detail)
        })?)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let parsed = String::deserialize(deserializer)?.parse();
        parsed.map_err(|fault: Fault| de::Error::custom(fault.text()))
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The org, type and id of a canonical key.
pub(crate) fn segments(key: &str) -> [&str; 3] {
    let mut parts = key.splitn(3, '/');
    [(); 3].map(|()| parts.next().unwrap_or_default())
}

/// Validates one segment and returns its canonical spelling.
pub(crate) fn segment(text: &str) -> Result<Cow<'_, str>, String> {
    if !(1..=EVENT_NAME_LEN_MAX).contains(&text.len()) {
        let len = text.len();
        return Err(format!(
            "an org, type or id must have 1 to {EVENT_NAME_LEN_MAX} bytes, found {len}"
        ));
    }
    if matches!(text, "." | "..") {
        return Err(format!("`{text}` cannot be an org, type or id"));
    }
    if text.contains('*') {
        return Err(format!(
            "`{text}` cannot be an org, type or id; in a scope, a single `*` can stand for a whole \
             segment, and `acme` alone selects all of that org"
        ));
    }
    let is_option = |rest: &&str| {
        ["op=", "latency=", "shard="]
            .iter()
            .any(|it| rest.starts_with(it))
    };
    if let Some(option) = text.split('?').skip(1).find(is_option) {
        return Err(format!(
            "`?{option}` cannot be part of a name; in a scope, write `;{option}`"
        ));
    }
    if text.starts_with(' ') || text.ends_with(' ') {
        return Err(format!("remove the space at the start or end of `{text}`"));
    }
    if let Some(bad) = text
        .chars()
        .find(|c| c.is_control() || matches!(c, '/' | ',' | ';'))
    {
        return Err(format!(
            "{text:?} cannot be an org, type or id: it contains {bad:?}"
        ));
    }
    let is_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    if is_digits && (text.len() > 1 && text.starts_with('0') || number(text).is_none()) {
        return Err(format!(
            "`{text}` is not a 128-bit number without leading zeros; as a name, write `@{text}`"
        ));
    }
    Ok(match uuid(text) {
        Some(_) => text.to_ascii_lowercase().into(),
        None => text.into(),
    })
}

/// What a canonical segment is routed by: the value of a number or UUID, or a name's CRC-32C.
pub(super) fn routing_value(segment: &str) -> u128 {
    let value = number(segment).or_else(|| uuid(segment));
    value.unwrap_or_else(|| crc32c::crc32c(segment.as_bytes()).into())
}

fn number(text: &str) -> Option<u128> {
    text.parse().ok().filter(|_| !text.starts_with('+'))
}

fn uuid(text: &str) -> Option<u128> {
    let digit = |value: u128, (at, c): (usize, char)| match at {
        8 | 13 | 18 | 23 => (c == '-').then_some(value),
        _ => Some(value << 4 | u128::from(c.to_digit(16)?)),
    };
    (text.len() == 36).then(|| text.char_indices().try_fold(0, digit))?
}
