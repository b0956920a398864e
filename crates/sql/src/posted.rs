//! Statements that a backend posts at run time.
//!
//! Such a statement must mean what it means on the application's own connection. Its parameters
//! are therefore positional, and reach the database as a driver would send them. It is not trusted
//! like a declared query: everything that it reads must be known.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use database::{Catalog, Dialect, TableId, Type, Value, quote};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use sqlparser::tokenizer::Token;

use crate::bind::bind;
use crate::convert;
use crate::input::{Input, Inputs, Source};
use crate::text::Text;

/// What planning needs to know about a posted statement, besides its SQL.
#[derive(Clone, Copy, Debug)]
pub struct Posted<'a> {
    /// The class of each parameter.
    pub params: &'a [ParamClass],
    /// The schemas in which the application finds its tables. If empty, they are ours.
    pub search_path: &'a [String],
    /// The tables that the statement may read.
    pub allowed_tables: &'a BTreeSet<TableId>,
}

/// As much of a parameter's value as a plan can depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ParamClass {
    /// NULL.
    Null,
    /// 0, which some ORMs pass as the OFFSET of every statement.
    Zero,
    /// Another integer, or a boolean.
    Integer,
    /// Another number.
    Real,
    /// Text, or what is sent as text.
    Text,
    /// Binary data.
    Bytes,
}

impl ParamClass {
    /// Classifies a value.
    pub fn of(json: &Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(_) => Self::Integer,
            Json::Number(number) if number.as_f64() == Some(0.0) => Self::Zero,
            Json::Number(number) if number.is_i64() => Self::Integer,
            Json::Number(_) => Self::Real,
            _ if tagged(json, "$int").is_some() => Self::Integer,
            _ if tagged(json, "$bytes").is_some() => Self::Bytes,
            _ => Self::Text,
        }
    }

    /// The type of a SQLite parameter whose use suggests `inferred`. Where the two differ, the
    /// database alone evaluates its conditions.
    pub(crate) const fn sqlite_type(self, inferred: Type) -> Type {
        match (self, inferred) {
            (Self::Bytes, _) => Type::Other,
            (Self::Null, _)
            | (_, Type::Any)
            | (Self::Zero | Self::Integer | Self::Real, Type::Bool | Type::Float | Type::Int) => {
                inferred
            }
            (Self::Zero | Self::Integer, _) => Type::Int,
            (Self::Real, _) => Type::Float,
            (Self::Text, _) => Type::Text,
        }
    }
}

impl Posted<'_> {
    /// Replaces `$1`, `?1` and `?` with inputs, whose names are `$1` and so on.
    pub(crate) fn substitute(
        &self,
        sql: &str,
        dialect: Dialect,
        inputs: &mut Inputs,
    ) -> Result<Text, String> {
        let mut text = Text::statement(sql.trim_start_matches('\u{feff}'), dialect)?;
        let count = self.params.len();
        let mut edits = Vec::new();
        let mut highest = 0;
        for position in 0..text.len() {
            let name = match text.token(position) {
                Token::Placeholder(name) => name,
                Token::Colon | Token::AtSign => match dialect {
                    Dialect::Postgres => continue,
                    Dialect::Sqlite => {
                        return Err("parameters are positional; write `?` for each".to_owned());
                    }
                },
                _ => continue,
            };
            let number = if name == "?" {
                Ok(highest + 1)
            } else {
                name[1..].parse()
            };
            let Some(number) = number.ok().filter(|number| (1..=count).contains(number)) else {
                return Err(format!(
                    "`{name}` has no value among the {count} in `params`"
                ));
            };
            highest = highest.max(number);
            let class = self.params[number - 1];
            let replacement = if class == ParamClass::Zero && text.follows(position, "offset") {
                "0".to_owned()
            } else {
                let index = inputs.add(Source::Param(format!("${number}")));
                inputs.all[index].class = Some(class);
                inputs.all[index].is_optional = class == ParamClass::Null;
                format!("${index}")
            };
            let has_cast = replacement == "0" && text.is(position + 1, ":: integer|bigint");
            edits.push(text.edit(
                position..position + if has_cast { 3 } else { 1 },
                &replacement,
            )?);
        }
        if highest < count {
            return Err(format!(
                "`params` has {count} values, but the statement uses {highest}; placeholders are \
                 `$1` on Postgres and `?` on SQLite"
            ));
        }
        text.apply(edits);
        Ok(text)
    }

    /// Adds the schema to each table that the application's search path resolves differently.
    pub(crate) fn qualify(&self, text: &mut Text, catalog: &Catalog) -> Result<(), String> {
        let has_search_path = match catalog.dialect {
            Dialect::Postgres => !self.search_path.is_empty(),
            Dialect::Sqlite => false,
        };
        if !has_search_path {
            return Ok(());
        }
        let mut edits = Vec::new();
        for (position, name) in bind(text, catalog, &[])?.unqualified_tables {
            let table = self.search_path.iter().find_map(|schema| {
                let mut tables = catalog.tables.iter();
                tables.find(|table| table.schema == *schema && table.name == name)
            });
            let table = table.ok_or_else(|| {
                let schemas = Vec::from_iter(self.search_path.iter().map(|schema| quote(schema)));
                format!(
                    "unknown table `{name}` in the schemas {}",
                    schemas.join(", ")
                )
            })?;
            if !table.is_visible {
                edits.push(text.edit(position..position + 1, &table.sql_name())?);
            }
        }
        let own_function = (0..text.len()).find_map(|position| {
            let Token::Word(word) = text.token(position) else {
                return None;
            };
            let is_call = text.is(position + 1, "(") && !text.follows(position, ".");
            let name = word.value.to_ascii_lowercase();
            (is_call && catalog.definitions.contains_key(&name)).then_some(name)
        });
        if let Some(name) = own_function.filter(|_| !edits.is_empty()) {
            return Err(format!(
                "`schema` applies only to tables; write `SCHEMA.{name}(…)`"
            ));
        }
        text.apply(edits);
        Ok(())
    }
}

/// Converts a parameter, or returns what was expected.
pub(crate) fn to_value(
    json: &Json,
    input: &Input,
    dialect: Dialect,
) -> Result<Value, &'static str> {
    match dialect {
        Dialect::Sqlite if let Some(encoded) = tagged(json, "$bytes") => {
            let bytes = STANDARD.decode(encoded).map_err(|_| "base64")?;
            return Ok(Value::Blob(bytes.into()));
        }
        Dialect::Sqlite if tagged(json, "$int").is_some_and(|int| int.parse::<i64>().is_err()) => {
            return Err("an integer of at most 64 bits");
        }
        Dialect::Postgres | Dialect::Sqlite => {}
    }
    let json = &untag(json)?;
    let kind = match (input.kind, json) {
        // Some drivers bind every number as a real.
        _ if input.max.is_some()
            && let Some(count) = json.as_f64() =>
        {
            return Ok(Value::Int(count as i64));
        }
        _ if input.max.is_some() => Type::Int,
        _ if dialect.has_dynamic_types() => Type::Any,
        (Type::Bool, Json::String(letter)) if letter == "t" || letter == "f" => {
            return Ok(Value::Int((letter == "t").into()));
        }
        (Type::Float, Json::String(text))
            if !input.is_list
                && let Ok(float) = text.parse() =>
        {
            return Ok(Value::Float(float));
        }
        (kind @ (Type::Array | Type::Bool | Type::Float | Type::Int | Type::Uuid), _) => kind,
        (_, Json::String(_)) => Type::Text,
        // Any other value is printed, and Postgres parses that.
        _ => Type::Json,
    };
    convert::to_value(json, kind, dialect)
}

/// Replaces `$bytes` and `$int` with their Postgres forms, also in arrays.
fn untag(json: &Json) -> Result<Json, &'static str> {
    if let Some(encoded) = tagged(json, "$bytes") {
        let bytes = STANDARD.decode(encoded).map_err(|_| "base64")?;
        let digits = String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
        Ok(format!("\\x{digits}").into())
    } else if let Some(digits) = tagged(json, "$int") {
        Ok(digits
            .parse::<i64>()
            .map_or_else(|_| digits.into(), Json::from))
    } else if let Json::Array(items) = json {
        items.iter().map(untag).collect()
    } else {
        Ok(json.clone())
    }
}

/// The text in `{"TAG": "text"}`.
fn tagged<'a>(json: &'a Json, tag: &str) -> Option<&'a str> {
    json.as_object()
        .filter(|members| members.len() == 1)?
        .get(tag)?
        .as_str()
}
