//! Bounds a result that consists of lists, such as the rows of a query.
//!
//! `next` is `COUNT:DIGEST`: the number of items that were returned so far, and their hash. A later
//! call computes the whole result again, and fails if those items are no longer its first ones.
//! The pages of a result that changes therefore neither skip nor repeat an item.

use rmcp::model::{CallToolResult, JsonObject};
use serde::Deserialize;
use serde_json::{Value, json};
use source::{Code, Fault};
use wire::ContentHash;

use super::Result;
use super::documents::parse;
use crate::limits::PART_BYTES_DEFAULT;

/// The names of the arguments.
pub(super) const ARGUMENTS: [&str; 2] = ["max_bytes", "next"];

pub(super) const MAX_BYTES_DESCRIPTION: &str = "Return about this many bytes at most, and `next` \
    if more remains. 20000 is a good size. Without it, the result can be very long.";

pub(super) const NEXT_DESCRIPTION: &str =
    "The value of `next` in the previous result, to continue.";

/// The hexadecimal digits of the hash in `next`.
const DIGEST_LEN: usize = 12;

#[derive(Default, Deserialize)]
pub(super) struct Paging {
    max_bytes: Option<usize>,
    next: Option<String>,
}

impl Paging {
    pub(super) fn new(max_bytes: Option<usize>, next: Option<String>) -> Self {
        let next = next.filter(|next| !next.is_empty());
        Self { max_bytes, next }
    }

    /// Adds the arguments to a tool's schema.
    pub(super) fn declare(schema: &mut Value) {
        let properties = &mut schema["properties"];
        properties["max_bytes"] =
            json!({ "type": "integer", "description": MAX_BYTES_DESCRIPTION });
        properties["next"] = json!({ "type": "string", "description": NEXT_DESCRIPTION });
    }

    /// Removes the arguments from those of a call.
    pub(super) fn take(arguments: &mut JsonObject) -> Result<Self> {
        let taken = ARGUMENTS
            .iter()
            .filter_map(|name| arguments.remove_entry(*name));
        let Self { max_bytes, next } = parse(&taken.collect())?;
        Ok(Self::new(max_bytes, next))
    }

    /// Cuts the members `lists` of `result`, which count as one list. A page has at least one item.
    pub(super) fn apply(self, mut result: Value, lists: &[&str]) -> Result {
        let default = self.next.is_some().then_some(PART_BYTES_DEFAULT);
        let Some(bytes_max) = self.max_bytes.or(default) else {
            return Ok(CallToolResult::structured(result));
        };
        let mut items = Vec::new();
        for name in lists {
            let list = result[*name].as_array_mut().map(std::mem::take);
            items.extend(list.into_iter().flatten().map(|item| (*name, item)));
        }
        let start = self.next.map_or(Ok(0), |next| resume(&items, &next))?;
        let mut bytes = result.to_string().len();
        let fitting = items[start..].iter().take_while(|(_, item)| {
            bytes += item.to_string().len() + 1;
            bytes <= bytes_max
        });
        let end = items.len().min(start + fitting.count().max(1));
        result["next"] = (end < items.len())
            .then(|| next_after(&items[..end]))
            .into();
        for (name, item) in items.drain(start..end) {
            if let Some(list) = result[name].as_array_mut() {
                list.push(item);
            }
        }
        Ok(CallToolResult::structured(result))
    }
}

fn next_after(returned: &[(&str, Value)]) -> String {
    let hash = ContentHash::of(json!(returned).to_string().as_bytes()).to_string();
    format!("{}:{}", returned.len(), &hash[hash.len() - DIGEST_LEN..])
}

/// Returns the number of items that precede `next`.
fn resume(items: &[(&str, Value)], next: &str) -> Result<usize> {
    let count = next
        .split_once(':')
        .and_then(|(count, _)| count.parse::<usize>().ok());
    let count = count.ok_or_else(invalid_next)?;
    if items
        .get(..count)
        .is_none_or(|returned| next_after(returned) != next)
    {
        let detail =
            "the result no longer starts with the items before `next`; call again without it";
        return Err(Fault::detailed(Code::BadParameter, detail));
    }
    Ok(count)
}

pub(super) fn invalid_next() -> Fault {
    let detail = "`next` is not from an earlier result of this call; pass it unchanged, or omit it";
    Fault::detailed(Code::BadParameter, detail)
}
