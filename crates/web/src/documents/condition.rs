//! Parsing of `If-Match` and `If-None-Match`.
//!
//! An entity tag is the content hash in quotes. `If-Match` compares strongly and `If-None-Match`
//! weakly. An invalid tag matches nothing; it is never treated as absent.

use documents::{ETags, InvalidETag};
use hyper::header::{HeaderMap, HeaderName, IF_MATCH};
use wire::ContentHash;

/// Parses all headers called `name`.
pub(super) fn etags(headers: &HeaderMap, name: &HeaderName) -> Option<ETags> {
    headers.get(name)?;
    let (mut hashes, mut invalid) = (Vec::new(), None);
    for value in headers.get_all(name) {
        let text = value.to_str().unwrap_or("?");
        for tag in text.split(',').map(str::trim).filter(|tag| !tag.is_empty()) {
            let weak = tag.strip_prefix("W/");
            match hash(weak.unwrap_or(tag)) {
                _ if tag == "*" => return Some(ETags::Any),
                _ if weak.is_some() && name == IF_MATCH => invalid = Some(InvalidETag::Weak),
                Some(hash) => hashes.push(hash),
                None => invalid = invalid.or(Some(InvalidETag::Malformed)),
            }
        }
    }
    Some(ETags::List(hashes, invalid))
}

fn hash(tag: &str) -> Option<ContentHash> {
    let text = tag.strip_prefix('"')?.strip_suffix('"')?;
    ContentHash::parse(text).ok()
}
