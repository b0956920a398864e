//! JSON response bodies. Members are sent in declaration order, which is alphabetical.

use serde::Serialize;
use wire::{ContentHash, Cursor};

#[derive(Serialize)]
pub(crate) struct Listing {
    pub(super) cursor: Cursor,
    pub(super) entries: Vec<Entry>,
    /// The `cursor` parameter for the next page.
    pub(super) next: Option<String>,
    pub(super) path: String,
}

#[derive(Serialize)]
pub(super) struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) archived: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) hash: Option<ContentHash>,
    pub(super) kind: &'static str,
    pub(super) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) version: Option<u64>,
}

#[derive(Serialize)]
pub(crate) struct History {
    pub(super) archived: bool,
    pub(super) chain_valid: bool,
    pub(super) current: u64,
    pub(super) cursor: Cursor,
    /// The `cursor` parameter for the next page.
    pub(super) next: Option<String>,
    pub(super) path: String,
    pub(super) total: u64,
    pub(super) versions: Vec<Version>,
}

#[derive(Serialize)]
pub(super) struct Version {
    pub(super) hash: ContentHash,
    pub(super) modified: String,
    pub(super) version: u64,
}

#[derive(Serialize)]
pub(crate) struct Matches {
    pub(super) cursor: Cursor,
    pub(super) matches: Vec<Match>,
    pub(super) path: String,
}

#[derive(Serialize)]
pub(super) struct Match {
    pub(super) importance: String,
    pub(super) path: String,
    pub(super) tags: Vec<String>,
    pub(super) title: String,
}

#[derive(Serialize)]
pub(crate) struct Written {
    pub(super) cursor: Cursor,
    pub(super) hash: ContentHash,
    pub(super) modified: String,
    pub(super) outcome: &'static str,
    pub(super) path: String,
    pub(super) version: u64,
}
