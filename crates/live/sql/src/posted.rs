//! Statements that a backend posts at run time.
//!
//! Such a statement must mean what it means on the application's own connection. Its parameters
//! are therefore positional, and reach the database as a driver would send them. It is not trusted
//! like a declared query: everything that it reads must be known.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use database::{Catalog, Dialect, Reads, Session, TableId, Type, Value, quote};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use sqlparser::tokenizer::Token;

use crate::bind::bind;
use crate::form::Substitution;
use crate::gate::is_name;
use crate::input::{Input, Inputs, Params, Source};
use crate::planner::Planner;
use crate::text::{Text, hex};
use crate::{convert, mysql};

/// What planning needs to know about a posted statement, besides its SQL.
#[derive(Clone, Copy, Debug)]
pub struct Posted<'a> {
    /// The class of each parameter.
    pub params: &'a [ParamClass],
    /// See [`Form::substitutions`](crate::Form::substitutions).
    pub substitutions: &'a [Substitution],
    /// The schemas in which the application finds its tables. If empty, they are ours.
    pub search_path: &'a [String],
    /// How the application's connection differs from ours.
    pub session: &'a Session,
    /// The role of that connection, if it is known. It may be exempt from row policies.
    pub stated_role: Option<&'a str>,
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
            _ if auth::json::as_f64(json).is_some() => Self::Real,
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
        let mut edits = Vec::new();
        for (position, param) in placeholders(&text, self.params.len())? {
            let class = self.params[param];
            let replacement = if class == ParamClass::Zero && text.is_offset(position) {
                "0".to_owned()
            } else {
                let index = inputs.add(Source::Param(format!("${}", param + 1)));
                let substitution = self.substitutions.get(param).copied();
                inputs.all[index].substitution = substitution.unwrap_or_default();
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
        text.apply(edits);
        Ok(text)
    }

    /// Adds the schema to each table that the application's search path resolves differently, so
    /// that the binder finds the table which the database does. Returns the tables that the path
    /// has resolved.
    pub(crate) fn qualify(
        &self,
        text: &mut Text,
        catalog: &Catalog,
    ) -> Result<BTreeSet<String>, String> {
        let mut resolved = BTreeSet::new();
        match catalog.dialect {
            Dialect::Postgres => {}
            Dialect::Mysql | Dialect::Sqlite => return Ok(resolved),
        }
        let mut edits = Vec::new();
        for (position, name) in bind(text, catalog, &[])?.unqualified_tables {
            let Some(id) = self.find_table(&name, catalog)? else {
                continue;
            };
            let table = &catalog.tables[id];
            if table.is_visible {
                resolved.insert(table.sql_name());
            } else {
                // A new tenant can get the name of a dropped one's schema.
                resolved.insert(format!("{} {}", table.sql_name(), table.schema_id));
                edits.push(text.edit(position..position + 1, &table.sql_name())?);
            }
        }
        text.apply(edits);
        Ok(resolved)
    }

    /// Returns `None` if our own search path applies and lacks it, which the binder reports.
    fn find_table(&self, name: &str, catalog: &Catalog) -> Result<Option<TableId>, String> {
        let tables = || catalog.tables.iter();
        if self.search_path.is_empty() {
            return Ok(tables().position(|table| table.is_visible && table.name == name));
        }
        let found = self.search_path.iter().find_map(|schema| {
            tables().position(|table| table.schema == *schema && table.name == name)
        });
        found.map(Some).ok_or_else(|| {
            let schemas = Vec::from_iter(self.search_path.iter().map(|schema| quote(schema)));
            let schemas = schemas.join(", ");
            format!("unknown table `{name}` in the schemas {schemas}")
        })
    }
}

impl Planner<'_> {
    /// Notes the functions that a posted statement calls, like the tables that it names.
    pub(crate) fn note_functions(&mut self, text: &Text, reads: &Reads) {
        let is_called = |name: &str| {
            (0..text.len())
                .any(|position| is_name(text, position, name) && text.is(position + 1, "("))
        };
        for (schema, name) in reads.functions.iter().filter(|(_, name)| is_called(name)) {
            let function = format!("{}.{}()", quote(schema), quote(name));
            if reads.overloaded_names.contains(name) {
                self.resolved_overloads.insert(function.clone());
            }
            self.resolved_objects.insert(function);
        }
    }
}

/// Casts the input `index` to text if it is a posted string or NULL. False if nothing changes.
///
/// psycopg2 and Django write values into the SQL, and Postgres takes the literal of
/// `concat(a, ' ', b)` as text. It refuses a parameter in that place.
pub(crate) fn cast_to_text(text: &mut Text, inputs: &Inputs, index: usize) -> Result<bool, String> {
    let class = inputs.all.get(index).and_then(|input| input.class);
    if !matches!(class, Some(ParamClass::Null | ParamClass::Text)) {
        return Ok(false);
    }
    let is_uncast =
        |position: &usize| text.input(*position) == Some(index) && !text.is(position + 1, "::");
    let cast = |position: usize| text.edit(position + 1..position + 1, "::text");
    let edits: Result<Vec<_>, _> = (0..text.len()).filter(is_uncast).map(cast).collect();
    let edits = edits?;
    let is_changed = !edits.is_empty();
    text.apply(edits);
    Ok(is_changed)
}

/// The index of the parameter at each position that has one, of a statement that has `count`.
pub(crate) fn placeholders(text: &Text, count: usize) -> Result<BTreeMap<usize, usize>, String> {
    let mut found = BTreeMap::new();
    let mut highest = 0;
    for position in 0..text.len() {
        let name = match text.token(position) {
            Token::Placeholder(name) => name,
            Token::Colon | Token::AtSign => match text.dialect {
                Dialect::Mysql | Dialect::Postgres => continue,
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
        found.insert(position, number - 1);
    }
    if highest < count {
        return Err(format!(
            "`params` has {count} values, but the statement uses {highest}; placeholders are \
             `$1` on Postgres and `?` on SQLite"
        ));
    }
    Ok(found)
}

/// The values of a posted statement, under the names of its inputs.
pub fn by_name(params: &[Json]) -> Params {
    let names = (1..).map(|number| format!("${number}"));
    names.zip(params.iter().cloned()).collect()
}

/// Converts a parameter, or returns what was expected.
pub(crate) fn to_value(
    json: &Json,
    input: &Input,
    dialect: Dialect,
) -> Result<Value, &'static str> {
    match dialect {
        Dialect::Mysql | Dialect::Sqlite if let Some(encoded) = tagged(json, "$bytes") => {
            let bytes = STANDARD.decode(encoded).map_err(|_| "base64")?;
            return Ok(Value::Blob(bytes.into()));
        }
        Dialect::Sqlite
            if tagged(json, "$int").is_some_and(|int| int.parse::<i64>().is_err())
                || input.max.is_none() && convert::is_rounded_id(json) =>
        {
            return Err("an integer of at most 64 bits");
        }
        Dialect::Mysql | Dialect::Postgres | Dialect::Sqlite => {}
    }
    let json = &untag(json)?;
    let kind = match (input.kind, json) {
        // Some drivers bind every number as a real.
        _ if input.max.is_some()
            && let Some(count) = auth::json::as_f64(json) =>
        {
            return Ok(Value::Int(count as i64));
        }
        _ if input.max.is_some() => Type::Int,
        (kind, _) if matches!(dialect, Dialect::Mysql) => return mysql::to_value(json, kind),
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
        Ok(format!("\\x{}", hex(&bytes)).into())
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
