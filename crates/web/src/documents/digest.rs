//! The encoding of a write's preconditions in its idempotency digest.
//!
//! Digests are stored, so every byte here is part of format 1 of the idempotency records, including
//! the two sentences. They must not follow changes to type names or error messages.

use super::condition::{Conditions, InvalidTag, Tags};

const WEAK: &str = "\"a weak tag never matches; send the ETag as it came\"";
const UNKNOWN: &str =
    "\"a tag is not the content hash of a body in quotes; send the ETag as it came\"";

pub(super) fn encode_conditions(conditions: &Conditions) -> String {
    let Conditions {
        expect,
        matches,
        none_matches,
    } = conditions;
    format!(
        "Conditions {{ expect: {}, matches: {}, none_matches: {} }}",
        encode_option(*expect),
        encode_option(matches.as_ref().map(encode_tags)),
        encode_option(none_matches.as_ref().map(encode_tags)),
    )
}

fn encode_tags(tags: &Tags) -> String {
    let Tags::Listed { hashes, odd } = tags else {
        return "Any".to_owned();
    };
    let hashes: Vec<String> = hashes.iter().map(ToString::to_string).collect();
    let invalid = encode_option(odd.map(|tag| match tag {
        InvalidTag::Unknown => UNKNOWN,
        InvalidTag::Weak => WEAK,
    }));
    format!(
        "Listed {{ hashes: [{}], odd: {invalid} }}",
        hashes.join(", ")
    )
}

fn encode_option(value: Option<impl std::fmt::Display>) -> String {
    value.map_or_else(|| "None".to_owned(), |value| format!("Some({value})"))
}
