//! The tools for links. The comments on the arguments are written for the model.

use rmcp::model::{CallToolResult, JsonObject};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use source::{Code, Fault};
use tidings_http::query;

use super::Result;
use super::documents::{parse, present};
use super::paging::{MAX_BYTES_DESCRIPTION, NEXT_DESCRIPTION, Paging};
use crate::api::Api;
use crate::uri::DOCUMENTS;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct List {
    /// The document's path, such as /notes/plan.md.
    path: String,
    #[schemars(description = MAX_BYTES_DESCRIPTION)]
    max_bytes: Option<usize>,
    #[schemars(description = NEXT_DESCRIPTION)]
    next: Option<String>,
}

pub(super) async fn list(api: &Api, arguments: &JsonObject) -> Result {
    let list: List = parse(arguments)?;
    let params = present([("path", Some(absolute(&list.path)?))]);
    let links = api.get_json(&format!("/v1/links{params}")).await?;
    Paging::new(list.max_bytes, list.next).apply(links, &["outgoing", "backlinks"])
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Resolve {
    /// The link, with or without its brackets, such as `[[Tea#Brewing|how to brew]]`.
    name: String,
    /// The path of the document that contains the link. Of several documents with the name, the
    /// nearest is chosen.
    from: Option<String>,
}

/// Where a wiki link leads.
#[derive(Deserialize, Serialize)]
pub(super) struct Target {
    pub(super) path: String,
    pub(super) heading: Option<String>,
}

pub(super) async fn resolve(api: &Api, arguments: &JsonObject) -> Result {
    let link: Resolve = parse(arguments)?;
    let target = target(api, &link.name, link.from.as_deref()).await?;
    Ok(CallToolResult::structured(json!(target)))
}

pub(super) async fn target(api: &Api, name: &str, from: Option<&str>) -> Result<Target> {
    let from = from.map(absolute).transpose()?;
    let params = present([("name", Some(name.to_owned())), ("path", from)]);
    let target = api.get_json(&format!("/v1/links{params}")).await;
    target.map_err(|fault| match fault.code {
        Code::NotFound => {
            let detail = format!("no document is called {name:?}; search_documents finds aliases");
            Fault::detailed(Code::NotFound, detail)
        }
        _ => fault,
    })
}

/// Accepts the same spellings of a path as the other tools.
pub(super) fn absolute(path: &str) -> Result<String> {
    match path.strip_prefix(DOCUMENTS) {
        Some(encoded) => query::decode(encoded),
        None => Ok(format!("/{}", path.trim_start_matches('/'))),
    }
}
