//! Decides what takes the place of a request that the receiver will not accept.
//!
//! A request that is too large is halved until its parts are accepted, or one item is left:
//!
//! ```text
//! events a, B, c     413
//! event a            accepted
//! events B, c        413
//! event B            413, five times
//! gap                accepted
//! event c            accepted
//! ```
//!
//! On a query, a new snapshot follows each gap. It has the same row again, so there the row loses
//! its largest columns instead. It keeps its key and its place, and later patches still apply.
//!
//! After the operator has skipped a query's request, that snapshot is halved in the same way, and
//! omits the rows that fail as the request did.

use std::time::Duration;

use jiff::Timestamp;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::checkpoint::Message;
use crate::error::Error;
use crate::split::{Object, empty_array, encode, split};

/// How often a single item is rejected before it is given up, which takes about 1.5 s.
const ATTEMPTS_MAX: u32 = 5;

/// A receiver that rejects a body of this size rejects gaps too, so dropping items would not help.
const SMALL_BODY_BYTES: usize = 512;

/// Why the receiver does not get some items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Loss {
    TooLarge,
    /// The receiver's handler has rejected them for as long as their format allows.
    Rejected,
    /// The operator has skipped a request that failed with this [cause](Error::cause).
    Skipped(String),
}

impl Loss {
    /// The `reason` of its gap.
    pub(crate) const fn reason(&self) -> &'static str {
        match self {
            Self::TooLarge => "too-large",
            Self::Rejected => "rejected",
            Self::Skipped(_) => "skipped",
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Remedy {
    /// Send two requests with the same effect.
    Divide([Vec<String>; 2]),
    /// Send this item, which lacks something. The receiver already has a gap.
    Shorten(String),
    /// Send a gap.
    Abandon(Loss),
}

/// Returns `None` if `message` is to be retried after this many `attempts`. `snapshot_after` is the
/// loss that has caused the snapshot, if the message is part of one.
pub(crate) fn remedy(
    message: &Message,
    error: &Error,
    attempts: u32,
    snapshot_after: Option<&Loss>,
) -> Option<Remedy> {
    let is_skipped = matches!(snapshot_after, Some(Loss::Skipped(cause)) if cause == error.cause());
    if !error.is_too_large() && !is_skipped {
        return None;
    }
    let items = message.items();
    let item = items.first()?;
    let parts = match items.len() {
        1 => split(item, item.len() / 2).unwrap_or_default(),
        _ => items.clone(),
    };
    if parts.len() > 1 {
        let (first, second) = parts.split_at(parts.len() / 2);
        return Some(Remedy::Divide([first.to_vec(), second.to_vec()]));
    }
    if is_gap(item) || (error.is_too_large() && message.body.len() <= SMALL_BODY_BYTES) {
        return None;
    }
    match snapshot_after {
        Some(_) if error.is_too_large() => without_largest_column(item)
            .or_else(|| without_row(item))
            .map(Remedy::Shorten),
        _ if attempts < ATTEMPTS_MAX => None,
        Some(_) => without_row(item).map(Remedy::Shorten),
        None => Some(Remedy::Abandon(Loss::TooLarge)),
    }
}

/// Isolates and gives up the items that the handler has rejected for their `rejection_time`.
///
/// A gap is never given up, so a receiver that rejects everything loses at most one item.
pub(crate) fn give_up(
    message: &Message,
    now: Timestamp,
    rejection_time: impl Fn(&str) -> Option<Duration>,
) -> Option<Remedy> {
    let age_ms = now.as_millisecond().saturating_sub(message.created_ms);
    let age = Duration::from_millis(age_ms.try_into().unwrap_or(0));
    let mut items = message.items();
    let is_overdue = |item: &String| rejection_time(item).is_some_and(|time| age >= time);
    if !items.iter().any(is_overdue) {
        return None;
    }
    if items.len() == 1 {
        return Some(Remedy::Abandon(Loss::Rejected));
    }
    let second = items.split_off(items.len() / 2);
    Some(Remedy::Divide([items, second]))
}

/// The members by which items are told apart.
#[derive(Default, Deserialize)]
struct Outline {
    op: Option<String>,
    kind: Option<String>,
    members: Option<IgnoredAny>,
}

fn outline(item: &str) -> Outline {
    serde_json::from_str(item).unwrap_or_default()
}

pub(crate) fn is_gap(item: &str) -> bool {
    outline(item).op.as_deref() == Some("gap")
}

/// True for a join, an update or a leave.
pub(crate) fn changes_members(item: &str) -> bool {
    let outline = outline(item);
    outline.members.is_some() && outline.kind.as_deref() != Some("sync")
}

/// For an item with one row: its members, the name of its array, and that row's entry.
fn sole_row(item: &str) -> Option<(Object, &'static str, Object)> {
    let members: Object = serde_json::from_str(item).ok()?;
    let mut names = ["rows", "set"].into_iter();
    let name = names.find(|name| members.contains_key(*name))?;
    let [entry] = serde_json::from_str(members[name].get()).ok()?;
    Some((members, name, entry))
}

fn without_largest_column(item: &str) -> Option<String> {
    let (mut members, name, mut entry) = sole_row(item)?;
    let mut row: Object = serde_json::from_str(entry.get("row")?.get()).ok()?;
    let (largest, _) = row.iter().max_by_key(|(_, value)| value.get().len())?;
    let largest = largest.clone();
    row.remove(&largest);
    let mut omitted: Vec<String> = match entry.get("omitted") {
        Some(names) => serde_json::from_str(names.get()).ok()?,
        None => Vec::new(),
    };
    omitted.push(largest);
    entry.insert("row".into(), encode(&row));
    entry.insert("omitted".into(), encode(&omitted));
    members.insert(name.into(), encode(&[entry]));
    members.insert("altered".into(), encode(&true));
    Some(encode(&members).to_string())
}

fn without_row(item: &str) -> Option<String> {
    let (mut members, name, _) = sole_row(item)?;
    members.insert(name.into(), empty_array());
    members.insert("altered".into(), encode(&true));
    Some(encode(&members).to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn response(status: u16, retry_after: Option<Duration>) -> Error {
        Error::Response {
            status: status.try_into().unwrap(),
            retry_after,
            request_bytes: 0,
        }
    }

    fn message(item: &Value) -> Message {
        Message::new("notes", &[item.to_string()], Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn a_rejected_item_is_isolated_and_given_up_after_its_time() {
        let time = |item: &str| item.parse().ok().map(Duration::from_secs);
        let after = |seconds, items: &[&str]| {
            let items = Vec::from_iter(items.iter().map(ToString::to_string));
            let message = Message::new("notes", &items, Timestamp::UNIX_EPOCH);
            give_up(&message, Timestamp::from_second(seconds).unwrap(), time)
        };
        assert_eq!(after(299, &["300"]), None);
        assert_eq!(after(300, &["300"]), Some(Remedy::Abandon(Loss::Rejected)));
        assert!(matches!(after(0, &["300", "0"]), Some(Remedy::Divide(_))));
        assert_eq!(after(999, &["null"]), None);
    }

    #[test]
    fn an_item_is_abandoned_only_if_it_is_large_and_is_rejected_for_that_repeatedly() {
        let large = message(&json!({ "data": "x".repeat(SMALL_BODY_BYTES) }));
        let small = message(&json!({ "data": "x" }));
        let gap = message(&json!({ "op": "gap", "scope": "x".repeat(SMALL_BODY_BYTES) }));
        let too_large = response(413, None);
        let abandoned = remedy(&large, &too_large, ATTEMPTS_MAX, None);
        assert_eq!(abandoned, Some(Remedy::Abandon(Loss::TooLarge)));
        assert_eq!(remedy(&large, &too_large, ATTEMPTS_MAX - 1, None), None);
        for (message, error) in [
            (&small, &too_large),
            (&gap, &too_large),
            (&large, &response(413, Some(Duration::from_secs(1)))),
            (&large, &response(400, None)),
        ] {
            assert_eq!(remedy(message, error, u32::MAX, None), None);
        }
    }

    #[test]
    fn the_parts_of_a_partial_snapshot_are_all_partial() {
        let row = |key: u8| json!({ "key": [key], "row": { "text": "x".repeat(100) } });
        let item = json!({ "op": "snapshot", "partial": true, "rows": [row(1), row(2)] });
        let divided = remedy(&message(&item), &response(413, None), 1, None);
        let Some(Remedy::Divide(halves)) = divided else {
            panic!("{divided:?}");
        };
        for half in halves {
            assert!(half[0].contains(r#""partial":true"#), "{half:?}");
        }
    }

    #[test]
    fn a_row_whose_key_is_too_large_is_omitted_after_its_columns() {
        let key = "x".repeat(SMALL_BODY_BYTES);
        let mut item =
            json!({ "op": "snapshot", "rows": [{ "key": [key], "row": { "id": key } }] });
        let without_id = json!([{ "key": [key], "row": {}, "omitted": ["id"] }]);
        for rows in [without_id, json!([])] {
            let error = response(413, None);
            let shortened = remedy(&message(&item), &error, 1, Some(&Loss::TooLarge));
            item = json!({ "op": "snapshot", "altered": true, "rows": rows });
            let Some(Remedy::Shorten(text)) = shortened else {
                panic!("{shortened:?}");
            };
            assert_eq!(serde_json::from_str::<Value>(&text).unwrap(), item);
        }
    }
}
