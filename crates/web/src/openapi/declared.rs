//! One operation for each declared query and mutation: a copy of the generic one, with types.

use rows::{MutationInfo, ParamInfo, QueryInfo, params_schema};
use serde_json::{Map, Value, json};

use crate::app::Call;

const JSON: &str = "application/json";

/// Adds the operations that the caller may use. There are none until the database is connected.
pub(super) fn add_operations(api: &mut Value, call: &Call) {
    let Ok(rows) = &call.app.rows() else { return };
    let claims = &call.principal.claims;
    let access = call.context.access();
    for query in rows.list(claims, &access).unwrap_or_default() {
        let operation = query_operation(api, &query);
        api["paths"][format!("/v1/queries/{}", query.name)]["get"] = operation;
    }
    for mutation in rows.mutations(claims).unwrap_or_default() {
        let operation = mutation_operation(api, &mutation);
        api["paths"][format!("/v1/mutations/{}", mutation.name)]["post"] = operation;
    }
}

fn query_operation(api: &Value, query: &QueryInfo) -> Value {
    let mut operation = api["paths"]["/v1/queries/{name}"]["get"].clone();
    operation["operationId"] = format!("query_{}", query.name).into();
    operation["summary"] = format!("Read the query {}", query.name).into();
    if let Some(description) = &query.description {
        operation["description"] = json!(description);
    }
    operation["x-open-query"] = false.into();
    operation["parameters"] = query.params.iter().map(query_parameter).collect();
    operation["responses"]["200"]["content"][JSON]["schema"] = snapshot_schema(api, query);
    operation
}

fn query_parameter(param: &ParamInfo) -> Value {
    let mut parameter = json!({ "name": param.name, "in": "query", "required": !param.optional });
    if param.list || matches!(&*param.kind, "array" | "json") {
        parameter["content"][JSON]["schema"] = param.schema();
    } else {
        parameter["schema"] = param.schema();
    }
    parameter
}

fn snapshot_schema(api: &Value, query: &QueryInfo) -> Value {
    let columns = query.columns.iter();
    let properties = columns.map(|column| (column.name.clone(), column.schema.clone()));
    let mut entry = api["components"]["schemas"]["KeyedRow"].clone();
    entry["required"] = json!(["key", "row"]);
    entry["properties"]["row"] = json!({
        "type": "object",
        "properties": Map::from_iter(properties),
        "required": Vec::from_iter(query.columns.iter().map(|column| &column.name)),
    });
    let mut snapshot = api["components"]["schemas"]["Snapshot"].clone();
    snapshot["properties"]["rows"]["items"] = entry;
    snapshot
}

fn mutation_operation(api: &Value, mutation: &MutationInfo) -> Value {
    let mut operation = api["paths"]["/v1/mutations/{name}"]["post"].clone();
    operation["operationId"] = format!("mutate_{}", mutation.name).into();
    operation["summary"] = format!("Run the mutation {}", mutation.name).into();
    if let Some(description) = &mutation.description {
        operation["description"] = json!(description);
    }
    if let Some(parameters) = operation["parameters"].as_array_mut() {
        parameters.retain(|parameter| parameter["in"] != "path");
    }
    let body = &mut operation["requestBody"];
    body["required"] = mutation.params.iter().any(|param| !param.optional).into();
    let mut schema = params_schema(&mutation.params, mutation.accepts_any_params);
    for name in &mutation.ignored_params {
        schema["properties"][name] = json!({ "deprecated": true, "description": "Ignored." });
    }
    body["content"][JSON]["schema"] = schema;
    operation
}
