//! Divides an item that a receiver could reject for its size into items with the same effect.
//!
//! ```text
//! snapshot of a, b, c          snapshot of a, b; patch that sets c at index 2
//! patch: drop a, b; set c      patch that drops a, b; patch that sets c
//! sync of Ada, Bob, Cy         sync of Ada, Bob; join of Cy
//! ```
//!
//! All parts but the last have `"partial":true`. Values stay JSON text, so that numbers keep their
//! precision.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

type Object = BTreeMap<String, Box<RawValue>>;

/// The arrays that can be divided, in the order in which a receiver applies them.
const ARRAYS: [&str; 5] = ["rows", "drop", "set", "members", "users"];

/// What an element can gain: a comma, and the index of a row.
const ELEMENT_OVERHEAD_BYTES: usize = r#","at":4294967295,"#.len();

/// The elements in a part have at most `bytes_max`, unless there is only one. Returns `None` for
/// an item that is best sent as it is.
pub(crate) fn split(item: &str, bytes_max: usize) -> Option<Vec<String>> {
    if item.len() <= bytes_max {
        return None;
    }
    let mut emptied: Object = serde_json::from_str(item).ok()?;
    let mut arrays = Vec::new();
    for name in ARRAYS {
        let Some(array) = emptied.get_mut(name) else {
            continue;
        };
        let elements: Vec<Box<RawValue>> = serde_json::from_str(array.get()).ok()?;
        arrays.push((name, elements));
        *array = empty_array();
    }
    let mut parts = Vec::new();
    for (name, elements) in &arrays {
        let mut start = 0;
        while start < elements.len() {
            let sizes = elements[start..]
                .iter()
                .map(|element| element.get().len() + ELEMENT_OVERHEAD_BYTES);
            let chunk = &elements[start..start + count_within(sizes, bytes_max)];
            parts.push(part(&emptied, name, start, chunk)?);
            start += chunk.len();
        }
    }
    for part in parts.split_last_mut()?.1 {
        part.insert("partial".into(), encode(&true));
    }
    Some(parts.iter().map(|part| encode(part).to_string()).collect())
}

/// How many of the first `sizes` fit into `total_max`. The first one always counts.
pub(crate) fn count_within(sizes: impl Iterator<Item = usize>, total_max: usize) -> usize {
    let mut total = 0;
    let fitting = sizes.enumerate().take_while(|(index, size)| {
        total += size;
        *index == 0 || total <= total_max
    });
    fitting.count()
}

/// The item for the `elements` that begin at index `start` of the array `name`.
fn part(emptied: &Object, name: &str, start: usize, elements: &[Box<RawValue>]) -> Option<Object> {
    let mut part = emptied.clone();
    if name == "rows" && start > 0 {
        let mut entries = Vec::new();
        for (index, row) in (start..).zip(elements) {
            let mut entry: Object = serde_json::from_str(row.get()).ok()?;
            entry.insert("at".into(), encode(&index));
            entries.push(entry);
        }
        part.retain(|member, _| ["scope", "cursor", "lagging"].contains(&member.as_str()));
        part.insert("op".into(), encode(&"patch"));
        part.insert("drop".into(), empty_array());
        part.insert("set".into(), encode(&entries));
        return Some(part);
    }
    let is_first = start == 0 && name != "users";
    if !is_first && part.get("kind").map(|kind| kind.get()) == Some(r#""sync""#) {
        part.insert("kind".into(), encode(&"join"));
        part.remove("total");
        part.remove("total_users");
    }
    part.insert(name.into(), encode(&elements));
    Some(part)
}

fn empty_array() -> Box<RawValue> {
    encode(&Vec::<()>::new())
}

fn encode(value: &impl Serialize) -> Box<RawValue> {
    to_raw_value(value).expect("all keys are strings")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_parts_add_to_the_first() {
        let snapshot = r#"{"op":"snapshot","plan":"p","rows":[{"key":[1]},{"key":[2.50]}]}"#;
        let patch = r#"{"op":"patch","set":[{"key":[2]}],"drop":[[1]]}"#;
        let sync = r#"{"kind":"sync","members":[{"id":"a"},{"id":"b"}],"total":2}"#;
        let parts = [snapshot, patch, sync].map(|item| split(item, 1).unwrap());
        let expected = [
            r#"{"op":"snapshot","partial":true,"plan":"p","rows":[{"key":[1]}]}"#,
            r#"{"drop":[],"op":"patch","set":[{"at":1,"key":[2.50]}]}"#,
            r#"{"drop":[[1]],"op":"patch","partial":true,"set":[]}"#,
            r#"{"drop":[],"op":"patch","set":[{"key":[2]}]}"#,
            r#"{"kind":"sync","members":[{"id":"a"}],"partial":true,"total":2}"#,
            r#"{"kind":"join","members":[{"id":"b"}]}"#,
        ];
        assert_eq!(parts.concat(), expected);
    }

    #[test]
    fn the_data_of_an_event_stays_whole() {
        assert_eq!(split(r#"{"event":"a","data":{"rows":[1,2]}}"#, 1), None);
    }
}
