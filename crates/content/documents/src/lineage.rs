//! Distinguishes the copies that a move makes from unrelated notes with the same time and content.
//!
//! The *lineage* of a version is a digest of the path at which it was first written. A copy records
//! it in its metadata, with a digest of its own path:
//!
//! ```text
//! version                          move-lineage  lineage
//!
//! written at /a.md                 none          A
//! moved to /b.md                   A:B           A
//! moved on to /c.md                A:C           A
//! read, and published at /d.md     A:C           D, because the key is about another path
//! ```
//!
//! The paths themselves are not stored, because they can be protected, or too long.

use wire::{ContentHash, DocPath};

use crate::PublisherMetadata;

const KEY: &str = "move-lineage";

/// Hexadecimal digits per digest.
const DIGEST_LEN: usize = 16;

/// Returns the lineage of a version at `path`.
pub(crate) fn of(path: &DocPath, metadata: &PublisherMetadata) -> String {
    let own = digest(path);
    match metadata.get(KEY).and_then(|value| parse(value)) {
        Some((lineage, place)) if place == own => lineage.to_owned(),
        _ => own,
    }
}

/// Turns the metadata of a version at `from` into that of its copy at `to`.
pub(crate) fn pass_on(from: &DocPath, to: &DocPath, metadata: &mut PublisherMetadata) {
    let value = format!("{}:{}", of(from, metadata), digest(to));
    metadata.insert(KEY.to_owned(), value);
}

/// Returns true for the entry that a move adds.
pub(crate) fn is_entry(key: &str, value: &str) -> bool {
    key == KEY && parse(value).is_some()
}

fn parse(value: &str) -> Option<(&str, &str)> {
    let (lineage, place) = value.split_once(':')?;
    (lineage.len() == DIGEST_LEN && place.len() == DIGEST_LEN).then_some((lineage, place))
}

fn digest(path: &DocPath) -> String {
    ContentHash::of(path.as_str().as_bytes()).hex()[..DIGEST_LEN].to_owned()
}
