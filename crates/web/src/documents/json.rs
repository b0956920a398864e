//! JSON response bodies. Members are sent in declaration order, which is alphabetical.

use schemars::JsonSchema;
use serde::Serialize;
use wire::{ContentHash, Cursor};

use crate::schema;

schema::component!(Reading, |generator| {
    "anyOf": [generator.subschema_for::<Listing>(), generator.subschema_for::<History>()],
});

#[derive(Serialize, JsonSchema)]
pub(super) struct Listing {
    #[schemars(with = "schema::Cursor")]
    pub(super) cursor: Cursor,
    pub(super) entries: Vec<Entry>,
    /// The `cursor` parameter for the next page.
    pub(super) next: Option<String>,
    pub(super) path: String,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(super) struct Entry {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "bool")]
    pub(super) archived: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "schema::Hash")]
    pub(super) hash: Option<ContentHash>,
    #[schemars(extend("enum" = ["attachment", "directory", "document"]))]
    pub(super) kind: &'static str,
    pub(super) name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u64", range(min = 1))]
    pub(super) version: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct History {
    pub(super) archived: bool,
    pub(super) chain_valid: bool,
    #[schemars(range(min = 1))]
    pub(super) current: u64,
    #[schemars(with = "schema::Cursor")]
    pub(super) cursor: Cursor,
    /// The `cursor` parameter for the next page.
    pub(super) next: Option<String>,
    pub(super) path: String,
    #[schemars(range(min = 1))]
    pub(super) total: u64,
    pub(super) versions: Vec<Version>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(super) struct Version {
    #[schemars(with = "schema::Hash")]
    pub(super) hash: ContentHash,
    #[schemars(extend("format" = "date-time"))]
    pub(super) modified: String,
    #[schemars(range(min = 1))]
    pub(super) version: u64,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Matches {
    /// False if `limit` cut off further matches.
    pub(super) complete: bool,
    #[schemars(with = "schema::Cursor")]
    pub(super) cursor: Cursor,
    pub(super) matches: Vec<Match>,
    pub(super) path: String,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub(super) struct Match {
    pub(super) importance: String,
    pub(super) path: String,
    pub(super) tags: Vec<String>,
    pub(super) title: String,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Written {
    #[schemars(with = "schema::Cursor")]
    pub(super) cursor: Cursor,
    #[schemars(with = "schema::Hash")]
    pub(super) hash: ContentHash,
    #[schemars(extend("format" = "date-time"))]
    pub(super) modified: String,
    #[schemars(extend("enum" = ["archived", "created", "unarchived", "unchanged"]))]
    pub(super) outcome: &'static str,
    pub(super) path: String,
    #[schemars(range(min = 1))]
    pub(super) version: u64,
}
