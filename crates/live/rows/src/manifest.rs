//! Describes the declarations to clients and tools.

use database::Type;
use matcher::Query;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use sql::Inputs;

use crate::schema::mutation::Mutation;
use crate::schema::{RecordTypes, Schema};

/// The interface that clients are written against.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// The queries.
    pub queries: Vec<QueryInfo>,
    /// The mutations.
    pub mutations: Vec<MutationInfo>,
    /// The record types.
    #[serde(skip)]
    pub records: RecordTypes,
}

/// A declared query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueryInfo {
    /// Its name.
    pub name: String,
    /// The `description` in its declaration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// The entity of its rows, or `query:NAME` if they are not records of one table.
    #[serde(rename = "type")]
    pub kind: String,
    /// `incremental` or `re-executed`.
    pub plan: String,
    /// Its parameters.
    pub params: Vec<ParamInfo>,
    /// The columns of a row.
    pub columns: Vec<ColumnInfo>,
    /// The columns of a row's key.
    pub key: Vec<String>,
}

/// A declared mutation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MutationInfo {
    /// Its name.
    pub name: String,
    /// The `description` in its declaration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Its parameters.
    pub params: Vec<ParamInfo>,
    /// True for an HTTP action.
    pub action: bool,
    /// True for an action that does not declare its parameters.
    pub accepts_any_params: bool,
    /// The parameters of earlier deployments, which it accepts and drops.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored_params: Vec<String>,
}

/// A parameter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ParamInfo {
    /// Its name.
    pub name: String,
    /// Its type, as for a column.
    #[serde(rename = "type")]
    pub kind: String,
    /// True if it is a list of that type.
    pub list: bool,
    /// True if it can be omitted.
    pub optional: bool,
    /// True if a mutation stores it in a column that allows NULL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nullable: bool,
    /// The valid values of an enum.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// The value that a mutation uses if it is omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default: Option<Value>,
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ColumnInfo {
    /// Its name.
    pub name: String,
    /// `bool`, `int`, `float`, `json`, `text`, `uuid`, `enum`, `time`, `array`, `other` or `any`.
    #[serde(rename = "type")]
    pub kind: String,
    /// False if it is never NULL.
    pub nullable: bool,
    /// The JSON Schema of the value as it is sent.
    #[serde(default)]
    pub schema: Value,
}

impl Schema {
    /// Describes every query and mutation that could be planned.
    pub fn manifest(&self) -> Manifest {
        let queries = self.queries.values().filter(|it| !it.is_channel());
        let mutations = self.mutations.iter();
        let mutations = mutations.map(|(name, it)| MutationInfo::of(name, it));
        Manifest {
            queries: queries.map(|it| QueryInfo::of(it)).collect(),
            mutations: mutations.collect(),
            records: self.record_types(),
        }
    }
}

impl QueryInfo {
    pub(crate) fn of(query: &Query) -> Self {
        let plan = &query.plan;
        let names: Vec<_> = plan
            .columns
            .iter()
            .map(|it| &it.name)
            .chain(&plan.hidden)
            .collect();
        let columns = plan.columns.iter().map(|it| ColumnInfo {
            name: it.name.clone(),
            kind: type_name(it.kind),
            nullable: it.is_nullable,
            schema: it.schema.clone(),
        });
        Self {
            name: query.name.clone(),
            description: query.description.clone(),
            kind: query.record_type.clone(),
            plan: query.plan_name().to_owned(),
            params: params(&plan.inputs),
            columns: columns.collect(),
            key: plan.key.iter().map(|it| names[*it].clone()).collect(),
        }
    }
}

impl MutationInfo {
    pub(crate) fn of(name: &str, mutation: &Mutation) -> Self {
        let mut params = params(&mutation.plan.inputs);
        for param in &mut params {
            if let Some(default) = mutation.defaults.get(&param.name) {
                param.default = Some(default.clone());
                param.nullable |= param.optional;
                param.optional = true;
            }
        }
        Self {
            name: name.to_owned(),
            description: mutation.description.clone(),
            params,
            action: mutation.action.is_some(),
            accepts_any_params: mutation.accepts_any_params,
            ignored_params: mutation.ignored_params.clone(),
        }
    }
}

impl ParamInfo {
    /// The JSON Schema of its value.
    pub fn schema(&self) -> Value {
        let mut schema = match &*self.kind {
            "any" => json!({ "description": "A string, number or boolean." }),
            "array" => json!({ "type": "array", "items": {} }),
            "bool" => json!({ "type": "boolean" }),
            "enum" if !self.labels.is_empty() => json!({ "type": "string", "enum": self.labels }),
            "float" => json!({ "type": "number" }),
            "int" => json!({ "type": "integer" }),
            "json" => json!({ "description": "Any JSON value." }),
            "time" => json!({ "type": "string", "description": "An ISO 8601 date or time." }),
            "uuid" => json!({ "type": "string", "format": "uuid" }),
            _ => json!({ "type": "string" }),
        };
        if self.list {
            schema = json!({ "type": "array", "items": schema });
        }
        if let Some(kind) = schema.get_mut("type").filter(|_| self.nullable) {
            *kind = json!([kind.take(), "null"]);
        }
        if self.nullable
            && let Some(Value::Array(labels)) = schema.get_mut("enum")
        {
            labels.push(Value::Null);
        }
        if let Some(default) = &self.default {
            schema["default"] = default.clone();
        }
        schema
    }
}

/// The JSON Schema of an object whose members are `params`.
pub fn params_schema(params: &[ParamInfo], accepts_others: bool) -> Value {
    let properties = params
        .iter()
        .map(|param| (param.name.clone(), param.schema()));
    let required = params.iter().filter(|param| !param.optional);
    json!({
        "type": "object",
        "properties": Map::from_iter(properties),
        "required": Vec::from_iter(required.map(|param| &param.name)),
        "additionalProperties": accepts_others,
    })
}

fn params(inputs: &Inputs) -> Vec<ParamInfo> {
    let params = inputs.params().map(|it| ParamInfo {
        name: it.name.to_owned(),
        kind: type_name(it.kind),
        list: it.is_list,
        optional: it.is_optional,
        nullable: it.is_nullable,
        labels: it.labels.to_vec(),
        default: None,
    });
    params.collect()
}

/// The name of `kind` in [`ColumnInfo::kind`].
pub fn type_name(kind: Type) -> String {
    let name = match kind {
        Type::Bool => "bool",
        Type::Int => "int",
        Type::Float => "float",
        Type::Text => "text",
        Type::Json => "json",
        Type::Uuid => "uuid",
        Type::Enum => "enum",
        Type::Time => "time",
        Type::Array => "array",
        Type::Other => "other",
        Type::Any => "any",
    };
    name.to_owned()
}
