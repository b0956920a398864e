//! Divides an item that a receiver could reject for its size into items with the same effect.
//!
//! ```text
//! snapshot of a, b, c          snapshot of a, b; patch that sets c at index 2
//! patch: drop a, b; set c      patch that drops a, b; patch that sets c
//! sync of Ada, Bob, Cy         sync of Ada, Bob; join of Cy
//! ```
//!
//! All parts but the last have `"partial":true`. A user is in the part that has their first member.
//! Values stay JSON text, so that numbers keep their precision.

use std::collections::{BTreeMap, HashMap};

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

pub(crate) type Object = BTreeMap<String, Box<RawValue>>;

/// The arrays that can be divided, in the order in which a receiver applies them.
const ARRAYS: [&str; 4] = ["rows", "drop", "set", "members"];

/// What an element can gain: a comma, and the index of a row.
const ELEMENT_OVERHEAD_BYTES: usize = r#","at":4294967295,"#.len();

/// The elements in a part have at most `bytes_max`, or a third more with their users, unless there
/// is only one. Returns `None` for an item that is best sent as it is.
pub(crate) fn split(item: &str, bytes_max: usize) -> Option<Vec<String>> {
    if item.len() <= bytes_max {
        return None;
    }
    let mut emptied: Object = serde_json::from_str(item).ok()?;
    let users: Vec<Box<RawValue>> = match emptied.remove("users") {
        Some(users) => serde_json::from_str(users.get()).ok()?,
        None => Vec::new(),
    };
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
        let users = users_by_member(elements, &users);
        let mut start = 0;
        while start < elements.len() {
            let sizes = elements[start..]
                .iter()
                .map(|element| element.get().len() + ELEMENT_OVERHEAD_BYTES);
            let with_users = sizes.clone().zip(&users[start..]).map(|(size, users)| {
                size + users.iter().map(|user| user.get().len() + 1).sum::<usize>()
            });
            let count_with_users = count_within(with_users, bytes_max + bytes_max / 3);
            let end = start + count_within(sizes, bytes_max).min(count_with_users);
            let mut part = part(&emptied, name, start, &elements[start..end])?;
            let own_users = users[start..end].concat();
            if !own_users.is_empty() {
                part.insert("users".into(), encode(&own_users));
            }
            parts.push(part);
            start = end;
        }
    }
    for part in parts.split_last_mut()?.1 {
        part.insert("partial".into(), encode(&true));
    }
    Some(parts.iter().map(|part| encode(part).to_string()).collect())
}

/// For each of `members`, the `users` whose first member it is. A user can have none, if a member
/// has changed its actor. Those are spread over the members.
fn users_by_member<'a>(
    members: &[Box<RawValue>],
    users: &'a [Box<RawValue>],
) -> Vec<Vec<&'a RawValue>> {
    let mut assigned = vec![Vec::new(); members.len()];
    if users.is_empty() || members.is_empty() {
        return assigned;
    }
    let mut first_members = HashMap::new();
    for (index, member) in members.iter().enumerate() {
        first_members.entry(actor_of(member)).or_insert(index);
    }
    for (index, user) in users.iter().enumerate() {
        let member = first_members.get(&actor_of(user)).copied();
        assigned[member.unwrap_or(index % members.len())].push(&**user);
    }
    assigned
}

fn actor_of(json: &RawValue) -> Option<String> {
    #[derive(Deserialize)]
    struct WithActor {
        actor: String,
    }
    let parsed = serde_json::from_str::<WithActor>(json.get());
    parsed.ok().map(|parsed| parsed.actor)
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
        let kept = ["scope", "cursor", "lagging", "partial", "altered"];
        part.retain(|member, _| kept.contains(&member.as_str()));
        part.insert("op".into(), encode(&"patch"));
        part.insert("drop".into(), empty_array());
        part.insert("set".into(), encode(&entries));
        return Some(part);
    }
    if start > 0 && part.get("kind").map(|kind| kind.get()) == Some(r#""sync""#) {
        part.insert("kind".into(), encode(&"join"));
        part.remove("total");
        part.remove("total_users");
    }
    part.insert(name.into(), encode(&elements));
    Some(part)
}

pub(crate) fn empty_array() -> Box<RawValue> {
    encode(&Vec::<()>::new())
}

pub(crate) fn encode(value: &impl Serialize) -> Box<RawValue> {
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
    fn each_user_is_in_exactly_one_part() {
        let sync = r#"{"kind":"sync","members":[{"actor":"a"},{"actor":"a"},{"actor":"b"}],
            "users":[{"actor":"a"},{"actor":"b"}],"total_users":2}"#;
        let update = r#"{"kind":"update","members":[{"id":"1"}],"users":[{"actor":"a"}]}"#;
        let parts = [sync, update].map(|item| split(item, 1).unwrap()).concat();
        let expected = [
            r#"{"kind":"sync","members":[{"actor":"a"}],"total_users":2,"users":[{"actor":"a"}]}"#,
            r#"{"kind":"join","members":[{"actor":"a"}]}"#,
            r#"{"kind":"join","members":[{"actor":"b"}],"users":[{"actor":"b"}]}"#,
            r#"{"kind":"update","members":[{"id":"1"}],"users":[{"actor":"a"}]}"#,
        ];
        let unmarked = parts
            .iter()
            .map(|part| part.replace(r#","partial":true"#, ""));
        assert_eq!(Vec::from_iter(unmarked), expected);
    }

    #[test]
    fn the_data_of_an_event_stays_whole() {
        assert_eq!(split(r#"{"event":"a","data":{"rows":[1,2]}}"#, 1), None);
    }
}
