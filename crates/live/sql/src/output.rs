//! The columns of a result, as clients receive them.

use std::collections::BTreeSet;

use database::Type;
use serde_json::{Map, Value as Json, json};

use crate::bind::Field;
use crate::convert::declared_type;
use crate::error::{PlanError, suggest};
use crate::planner::{Planner, Prepared};
use crate::value_type::{Structure, ValueType};

/// The form of the values for which a database has a text form of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Values {
    /// As the database prints them.
    #[default]
    Text,
    /// JSON arrays, RFC 3339 timestamps, and SQLite's computed JSON and booleans as such.
    Json,
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputColumn {
    /// Its name, which is unique in the result.
    pub name: String,
    /// Its type.
    pub kind: Type,
    /// False if it is known never to be NULL.
    pub is_nullable: bool,
    /// How the database's text is converted.
    pub encoding: Encoding,
    /// The JSON Schema of the values that are sent.
    pub schema: Json,
}

/// A conversion of the text that Postgres prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// None.
    Plain,
    /// A timestamp becomes RFC 3339.
    Rfc3339,
    /// An array becomes a JSON array of this type.
    Array(Type),
}

impl Planner<'_> {
    pub(crate) fn output_columns(
        &self,
        prepared: &Prepared,
    ) -> Result<Vec<OutputColumn>, PlanError> {
        let count = prepared.description.columns.len();
        let mut fields = Vec::from_iter((0..count).map(|index| self.output(prepared, index)));
        make_unique(&mut fields);
        for (name, declared) in self.options.types.into_iter().flatten() {
            let names = Vec::from_iter(fields.iter().map(|field| &*field.name));
            let index = position(name, &names).map_err(|error| error.at("types"))?;
            let ty = &mut fields[index].ty;
            let kind =
                declared_type(declared).map_err(|error| PlanError::Malformed("types", error))?;
            let is_convertible = matches!(
                (ty.kind, kind),
                (Type::Any, _)
                    | (Type::Text, Type::Json)
                    | (Type::Json, Type::Text)
                    | (Type::Int, Type::Bool | Type::Float)
                    | (Type::Float, Type::Int)
            );
            if kind != ty.kind && !is_convertible {
                let message = format!("`{name}` has another type; cast it in the SQL");
                return Err(PlanError::Invalid("types", message));
            }
            ty.kind = kind;
        }
        Ok(fields.into_iter().map(|field| self.encode(field)).collect())
    }

    /// Combines the database's description of a column with the binder's.
    fn output(&self, prepared: &Prepared, index: usize) -> Field {
        let (name, kind) = prepared.description.columns[index].clone();
        let bound = prepared.fields().get(index);
        if !self.catalog.dialect.has_dynamic_types() {
            let base_type = prepared.description.column_base_types.get(index);
            let ty = ValueType::described(self.catalog, kind, base_type.map_or("", String::as_str));
            let unknown = ValueType::UNKNOWN;
            return Field {
                name,
                ty: ty.refined(bound.map_or(&unknown, |field| &field.ty)),
            };
        }
        let Some(mut field) = bound.cloned() else {
            // SQLite reports the declared type of only one branch.
            let kind = if prepared.text.has_keyword("union") {
                Type::Any
            } else {
                kind
            };
            return Field {
                name,
                ty: ValueType::of(kind).or_null_if(true),
            };
        };
        // SQLite names an expression by its text. The parser's print does not depend on spacing.
        let is_expression =
            field.name.contains([' ', '(']) || ["NULL", "true", "false"].contains(&&*field.name);
        if !is_expression || name.contains('?') {
            field.name = name;
        }
        if field.ty.kind != kind && self.options.values == Values::Text {
            field.ty.kind = match field.ty.kind {
                Type::Json => Type::Any,
                Type::Bool => Type::Int,
                computed => computed,
            };
        }
        field
    }

    fn encode(&self, Field { name, ty }: Field) -> OutputColumn {
        let is_converted = self.options.values == Values::Json;
        let encoding = match (ty.kind, &ty.structure) {
            (Type::Array, Structure::Array(element)) if is_converted => {
                Encoding::Array(element.kind)
            }
            (Type::Time, _) if is_converted => Encoding::Rfc3339,
            _ => Encoding::Plain,
        };
        let schema = self.column_schema(&ty);
        OutputColumn {
            name,
            kind: ty.kind,
            is_nullable: ty.is_nullable,
            encoding,
            schema,
        }
    }

    fn column_schema(&self, ty: &ValueType) -> Json {
        let schema = match (ty.kind, &ty.structure) {
            (Type::Array, Structure::Array(element)) if self.options.values == Values::Json => {
                json!({"type": "array", "items": self.column_schema(element)})
            }
            (Type::Any, Structure::Unknown) if self.catalog.dialect.has_dynamic_types() => {
                json!({"type": ["string", "number"]})
            }
            (Type::Any | Type::Array | Type::Other | Type::Text, _) => json!({"type": "string"}),
            _ => return nested_schema(ty),
        };
        or_null(schema, ty.is_nullable)
    }
}

/// The index of the result's column with this name.
pub(crate) fn position(name: &str, names: &[&str]) -> Result<usize, PlanError> {
    let position = names
        .iter()
        .position(|other| other.eq_ignore_ascii_case(name));
    position.ok_or_else(|| {
        let hint = suggest(name, names.iter().copied());
        format!("the result has no column `{name}`; {hint}").into()
    })
}

/// Renames the second `id` to `id_2`, or to the next name of that form that is free.
fn make_unique(fields: &mut [Field]) {
    let written = BTreeSet::from_iter(fields.iter().map(|field| field.name.clone()));
    let mut taken = BTreeSet::new();
    for field in fields {
        if !taken.insert(field.name.clone()) {
            let mut names = (2..).map(|number| format!("{}_{number}", field.name));
            let free = names.find(|name| !written.contains(name) && taken.insert(name.clone()));
            field.name = free.unwrap_or_default();
        }
    }
}

/// The schema of a value inside JSON that the database has built.
fn nested_schema(ty: &ValueType) -> Json {
    let schema = match (ty.kind, &ty.structure) {
        (Type::Bool, _) => json!({"type": "boolean"}),
        (Type::Int, _) => json!({"type": "integer"}),
        (Type::Float, _) | (_, Structure::Number) => json!({"type": "number"}),
        (Type::Text | Type::Time | Type::Uuid, _) => json!({"type": "string"}),
        (_, Structure::Labels(labels)) => json!({"type": "string", "enum": labels}),
        (_, Structure::Encoded(inner)) => nested_schema(inner),
        (_, Structure::Array(element)) => json!({"type": "array", "items": nested_schema(element)}),
        (_, Structure::Object(members)) => {
            let property = |member: &Field| (member.name.clone(), nested_schema(&member.ty));
            let named = members
                .iter()
                .filter(|member| member.name != Field::UNNAMED);
            let properties = Map::from_iter(named.map(property));
            let required = Vec::from_iter(properties.keys());
            json!({"type": "object", "properties": properties, "required": required})
        }
        _ => json!({}),
    };
    or_null(schema, ty.is_nullable)
}

fn or_null(mut schema: Json, is_nullable: bool) -> Json {
    for (keyword, choice) in [("type", json!("null")), ("enum", Json::Null)] {
        match schema.get_mut(keyword).filter(|_| is_nullable) {
            Some(Json::Array(choices)) if !choices.contains(&choice) => choices.push(choice),
            Some(only @ Json::String(_)) => *only = json!([only, choice]),
            _ => {}
        }
    }
    schema
}
