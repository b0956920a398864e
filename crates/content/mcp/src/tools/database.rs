//! Declared queries and mutations as tools.

use hyper::Request;
use rmcp::model::{JsonObject, Tool, ToolAnnotations};
use rows::{MutationInfo, QueryInfo, params_schema};
use serde_json::{Value, json};
use source::Code;

use super::paging::{self, Paging};
use super::{Effect, Result};
use crate::api::Api;
use crate::{resources, uri};

pub(super) const MUTATION_PREFIX: &str = "mutate_";
pub(super) const QUERY_PREFIX: &str = "query_";
const KEY: &str = "idempotency_key";

pub(super) fn query_tool(query: &QueryInfo) -> Tool {
    let name = format!("{QUERY_PREFIX}{}", query.name);
    let mut schema = params_schema(&query.params, false);
    if !declares_paging(query) {
        Paging::declare(&mut schema);
    }
    Tool::new(
        name,
        resources::describe(query),
        rmcp::model::object(schema),
    )
    .with_annotations(Effect::Reads.into())
}

pub(super) fn mutation_tool(mutation: &MutationInfo) -> Tool {
    let name = &mutation.name;
    let mut schema = params_schema(&mutation.params, mutation.accepts_any_params);
    if !declares_key(mutation) {
        schema["properties"][KEY] = json!({
            "type": "string",
            "description": "A unique string for this change. If a call fails without a clear \
                            result, repeat it with the same key: it is applied at most once.",
        });
    }
    let description = match mutation.action {
        true => format!("Runs the application's action `{name}`, and returns its result."),
        false => format!(
            "Runs the database mutation `{name}` in one transaction, and returns the changed \
             records."
        ),
    };
    let description = resources::with_description(mutation.description.as_deref(), description);
    let annotations = ToolAnnotations::from(Effect::Unknown).open_world(mutation.action);
    let name = format!("{MUTATION_PREFIX}{name}");
    Tool::new(name, description, rmcp::model::object(schema)).with_annotations(annotations)
}

pub(super) async fn query(api: &Api, name: &str, mut arguments: JsonObject) -> Result {
    let mut paging = Paging::default();
    if paging::ARGUMENTS
        .iter()
        .any(|key| arguments.contains_key(*key))
    {
        let queries = api.queries()?;
        if !queries
            .iter()
            .any(|query| query.name == name && declares_paging(query))
        {
            paging = Paging::take(&mut arguments)?;
        }
    }
    let params = arguments.iter().filter_map(|(name, value)| match value {
        Value::Null => None,
        Value::String(text) => Some((&**name, text.clone())),
        other => Some((&**name, auth::json::to_string(other))),
    });
    let target = format!("/v1/queries/{name}{}", uri::query_string(params));
    paging.apply(api.get_json(&target).await?, &["rows"])
}

pub(super) async fn mutate(api: &Api, name: &str, mut arguments: JsonObject) -> Result {
    let mutations = api.mutations()?;
    let is_parameter = mutations
        .iter()
        .any(|it| it.name == name && declares_key(it));
    let key = match (!is_parameter).then(|| arguments.remove(KEY)).flatten() {
        None | Some(Value::Null) => None,
        Some(Value::String(key)) => Some(key),
        Some(_) => return Err(Code::BadIdempotencyKey.into()),
    };
    let request = Request::post(format!("/v1/mutations/{name}"));
    let body = Value::Object(arguments).to_string();
    super::write(api, request, key.as_deref(), body.into()).await
}

/// True if a parameter of the query has the name of a paging argument, which it then keeps.
fn declares_paging(query: &QueryInfo) -> bool {
    query
        .params
        .iter()
        .any(|param| paging::ARGUMENTS.contains(&&*param.name))
}

fn declares_key(mutation: &MutationInfo) -> bool {
    mutation.params.iter().any(|it| it.name == KEY)
}
