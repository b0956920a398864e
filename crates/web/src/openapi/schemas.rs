//! Hand-written schemas of the document routes. Only [`Content::json`] depends on this module.

use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use crate::route::Content;

impl Content {
    /// A JSON body with a schema from this module.
    pub(crate) const fn json(name: &'static str) -> Self {
        Self {
            kind: "application/json",
            schema: Some(match name.as_bytes() {
                b"Matches" => |generator| define(generator, "Matches", matches()),
                b"Reading" => reading,
                b"Written" => |generator| define(generator, "Written", written()),
                _ => panic!("unknown schema"),
            }),
        }
    }
}

fn define(generator: &mut SchemaGenerator, name: &str, schema: Value) -> Schema {
    generator.definitions_mut().insert(name.into(), schema);
    Schema::new_ref(format!("#/components/schemas/{name}"))
}

fn reading(generator: &mut SchemaGenerator) -> Schema {
    let listing = define(generator, "Listing", listing());
    let history = define(generator, "History", history());
    define(generator, "Reading", json!({ "anyOf": [listing, history] }))
}

fn object(required: &[&str], properties: &Value) -> Value {
    json!({ "type": "object", "required": required, "properties": properties })
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

fn time() -> Value {
    json!({ "type": "string", "format": "date-time" })
}

fn version() -> Value {
    json!({ "type": "integer", "minimum": 1 })
}

fn history() -> Value {
    let version_of = object(
        &["version", "modified", "hash"],
        &json!({ "version": version(), "modified": time(), "hash": reference("Hash") }),
    );
    object(
        &[
            "path",
            "current",
            "total",
            "chain_valid",
            "archived",
            "versions",
            "cursor",
        ],
        &json!({
            "path": { "type": "string" },
            "current": version(),
            "total": version(),
            "chain_valid": { "type": "boolean" },
            "archived": { "type": "boolean" },
            "versions": { "type": "array", "items": version_of },
            "next": { "type": ["string", "null"] },
            "cursor": reference("Cursor"),
        }),
    )
}

fn listing() -> Value {
    let entry = object(
        &["name", "kind"],
        &json!({
            "name": { "type": "string" },
            "kind": { "enum": ["directory", "document"] },
            "version": version(),
            "hash": reference("Hash"),
            "archived": { "type": "boolean" },
        }),
    );
    object(
        &["path", "entries", "cursor"],
        &json!({
            "path": { "type": "string" },
            "entries": { "type": "array", "items": entry },
            "next": {
                "type": ["string", "null"],
                "description": "`cursor` of the next page.",
            },
            "cursor": reference("Cursor"),
        }),
    )
}

fn matches() -> Value {
    let row = object(
        &["path", "title", "tags", "importance"],
        &json!({
            "path": { "type": "string" },
            "title": { "type": "string" },
            "tags": { "type": "array", "items": { "type": "string" } },
            "importance": { "type": "string" },
        }),
    );
    object(
        &["path", "matches", "cursor"],
        &json!({
            "path": { "type": "string" },
            "matches": { "type": "array", "items": row },
            "cursor": reference("Cursor"),
        }),
    )
}

fn written() -> Value {
    object(
        &["path", "outcome", "version", "hash", "modified", "cursor"],
        &json!({
            "path": { "type": "string" },
            "outcome": { "enum": ["archived", "created", "unarchived", "unchanged"] },
            "version": version(),
            "hash": reference("Hash"),
            "modified": time(),
            "cursor": reference("Cursor"),
        }),
    )
}
