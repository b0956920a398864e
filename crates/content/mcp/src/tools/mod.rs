//! The tools: the verbs of documents and mailboxes, and one for each declared query and mutation.

mod database;
mod denial;
mod documents;
mod edit;
mod links;
mod mailbox;
mod moving;
mod paging;
mod read;

use std::sync::LazyLock;

use bytes::Bytes;
use hyper::header::HeaderValue;
use hyper::http::request::Builder;
use rmcp::model::{CallToolResult, JsonObject, Tool, ToolAnnotations};
use source::{Code, Fault};
use tokio_util::sync::CancellationToken;

use crate::api::{self, Api};

type Result<T = CallToolResult> = std::result::Result<T, Fault>;

pub(crate) fn list(api: &Api) -> Result<Vec<Tool>> {
    let mut tools = documents::readers();
    tools.extend(mailbox::readers());
    if !api.server.is_read_only {
        tools.extend(writers());
    }
    tools.extend(api.queries()?.iter().map(database::query_tool));
    tools.extend(api.mutations()?.iter().map(database::mutation_tool));
    Ok(tools)
}

fn writers() -> Vec<Tool> {
    [documents::writers(), mailbox::writers()].concat()
}

/// True if the tool `name` may change data.
pub(crate) fn is_write(name: &str) -> bool {
    static WRITERS: LazyLock<Vec<Tool>> = LazyLock::new(writers);
    name.starts_with(database::MUTATION_PREFIX) || WRITERS.iter().any(|it| it.name == name)
}

/// Returns `None` if no tool can have this name. `cancelled` ends a call that is waiting.
pub(crate) async fn call(
    api: &Api,
    name: &str,
    arguments: JsonObject,
    cancelled: CancellationToken,
) -> Option<Result> {
    let declared = |prefix| {
        name.strip_prefix(prefix)
            .filter(|it| wire::is_channel_name(it))
    };
    if let Some(name) = declared(database::QUERY_PREFIX) {
        return Some(database::query(api, name, arguments).await);
    }
    if let Some(name) = declared(database::MUTATION_PREFIX) {
        return Some(database::mutate(api, name, arguments).await);
    }
    let result = if name.starts_with(mailbox::PREFIX) {
        Box::pin(mailbox::call(api, name, &arguments, cancelled)).await?
    } else {
        let result = documents::call(api, name, &arguments).await?;
        result.map_err(|fault| mailbox::advise_if_closed(fault, &arguments))
    };
    Some(result.map_err(|fault| denial::advise(api, name, fault)))
}

/// Hints for a host that decides whether to ask the user before a call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Adds,
    Reads,
    /// Repeating the call has no further effect.
    Replaces,
    Unknown,
}

impl From<Effect> for ToolAnnotations {
    fn from(effect: Effect) -> Self {
        Self::new()
            .read_only(effect == Effect::Reads)
            .destructive(matches!(effect, Effect::Replaces | Effect::Unknown))
            .idempotent(matches!(effect, Effect::Reads | Effect::Replaces))
            .open_world(false)
    }
}

async fn get(api: &Api, target: &str) -> Result {
    api.get_json(target).await.map(CallToolResult::structured)
}

async fn write(api: &Api, mut request: Builder, key: Option<&str>, body: Bytes) -> Result {
    if let Some(key) = key {
        let key = HeaderValue::from_str(key).map_err(|_| Code::BadIdempotencyKey)?;
        request = request.header("idempotency-key", key);
    }
    api::json(&api.send(request, body).await?).map(CallToolResult::structured)
}
