//! JSON Schemas of values that `wire` encodes, for use in `#[schemars(with = "...")]`.
//!
//! Other bodies derive `JsonSchema`. The type's name becomes the OpenAPI component name, and its
//! doc comments become descriptions. `#[schemars(inline)]` keeps a type out of the components.

/// Declares a marker type that stands for a hand-written OpenAPI component.
macro_rules! component {
    ($name:ident, |$generator:pat_param| $schema:tt) => {
        pub(crate) enum $name {}

        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema($generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!($schema)
            }
        }
    };
}
pub(crate) use component;

component!(Anything, |_| {});

component!(Cursor, |_| {
    "type": "string",
    "description": "A position in a feed, `EPOCH:SEQ`. A watch resumes with the next event.",
});

component!(Hash, |_| { "type": "string", "pattern": "^sha256-[0-9a-f]{64}$" });

component!(Change, |generator| {
    "type": "object",
    "required": ["cursor", "scope", "op", "name", "version"],
    "properties": {
        "cursor": generator.subschema_for::<Cursor>(),
        "scope": { "type": "string" },
        "op": { "enum": ["append", "archive", "publish"] },
        "name": { "type": "string" },
        "version": { "type": "integer", "minimum": 1 },
        "hash": generator.subschema_for::<Hash>(),
        "agent": { "type": "string" },
        "at": { "type": "string", "format": "date-time" },
        "data": {},
    },
});
