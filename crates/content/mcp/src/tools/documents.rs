//! The document verbs as tools. The comments on the arguments are written for the model.

use std::collections::BTreeMap;

use bytes::Bytes;
use hyper::header::{HeaderName, HeaderValue};
use hyper::{Method, Request};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rmcp::model::{JsonObject, Tool};
use schemars::{JsonSchema, schema_for};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use source::{Code, Fault};
use tidings_http::query;

use super::{Effect, Result, edit, links, read};
use crate::api::Api;
use crate::uri::{document_target, folder, query_string};

pub(super) const META_PREFIX: &str = "tidings-meta-";

/// The HTTP API's 1,000 entries would take a large part of a model's context.
const PAGE_SIZE: &str = "100";

pub(super) fn readers() -> Vec<Tool> {
    let tools = [
        tool::<Search>(
            "search_documents",
            "Searches the text, titles, tags and aliases of documents. Returns the best matches \
             first, each with an excerpt and its `section`, `offset` and `version`. To read from \
             there, pass the last two to read_document. If `indexing` is true, call it again in a \
             moment.",
        ),
        tool::<List>(
            "list_documents",
            "Lists the documents and folders directly inside a folder.",
        ),
        tool::<read::Read>(
            "read_document",
            "Returns a document's version and metadata as JSON, and then its Markdown body. A \
             document can have 1 MiB, so pass `max_bytes`, such as 20000, and continue with `next` \
             while the result has one. To find a part, ask for the `outline`, or pass the `offset` \
             and `version` of a search match.",
        ),
        tool::<links::Resolve>(
            "resolve_link",
            "Returns the path of the document that a wiki link such as [[Tea]] leads to.",
        ),
        tool::<links::List>(
            "list_links",
            "Lists the documents that a document links to, and those that link to it.",
        ),
        tool::<Versions>(
            "list_versions",
            "Lists a document's versions and their times, newest first.",
        ),
    ];
    tools.map(|it| it.annotate(Effect::Reads.into())).into()
}

pub(super) fn writers() -> Vec<Tool> {
    vec![
        tool::<Publish>(
            "publish_document",
            "Creates a document, or replaces its whole body. Earlier versions are kept, and \
             missing folders are created. To replace, call read_document first, and pass its \
             version with the new body. An omitted title, tags or metadata is kept; an empty one \
             clears it. For a small change, or if you read only a part, use edit_document.",
        )
        .annotate(Effect::Replaces.into()),
        tool::<edit::Edit>(
            "edit_document",
            "Replaces one exact passage of a document, and keeps the rest and the metadata. \
             Changes nothing unless the passage occurs exactly once.",
        )
        .annotate(Effect::Unknown.into()),
        tool::<Append>(
            "append_document",
            "Adds text to the end of an existing document, without the need to read it first.",
        )
        .annotate(Effect::Adds.into()),
        tool::<super::moving::Move>(
            "move_document",
            "Moves or renames a note with its metadata and history, and repairs the links to it \
             and in it. `unrepaired` lists the notes whose links could not be repaired. If the \
             call is interrupted or fails with `busy`, repeat it.",
        )
        .annotate(Effect::Replaces.into()),
        tool::<Select>(
            "archive_document",
            "Removes a document from listings and searches. restore_document undoes this.",
        )
        .annotate(Effect::Replaces.into()),
        tool::<Select>("restore_document", "Restores an archived document.")
            .annotate(Effect::Adds.into()),
    ]
}

pub(super) async fn call(api: &Api, name: &str, arguments: &JsonObject) -> Option<Result> {
    Some(match name {
        "append_document" => append(api, arguments).await,
        "archive_document" => select(api, Method::DELETE, None, arguments).await,
        "edit_document" => edit::edit(api, arguments).await,
        "list_documents" => list(api, arguments).await,
        "list_links" => links::list(api, arguments).await,
        "list_versions" => versions(api, arguments).await,
        "move_document" => super::moving::move_document(api, arguments).await,
        "publish_document" => publish(api, arguments).await,
        "read_document" => read::read(api, arguments).await,
        "resolve_link" => links::resolve(api, arguments).await,
        "restore_document" => select(api, Method::POST, Some(String::new()), arguments).await,
        "search_documents" => search(api, arguments).await,
        _ => return None,
    })
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Search {
    /// Words or a question. Rare words count most, and a "quoted phrase" must occur. Omit it to
    /// match every document.
    query: Option<String>,
    /// Only documents with all of these tags, which include the #tags in their text.
    tags: Option<Vec<String>>,
    /// Only documents below this folder, such as /notes/.
    folder: Option<String>,
    /// Conditions on metadata, such as `type=task,modified-after=2026-11-01`.
    filter: Option<String>,
    /// The maximum number of matches: 10 by default, and at most 1000.
    limit: Option<u64>,
}

async fn search(api: &Api, arguments: &JsonObject) -> Result {
    let it: Search = parse(arguments)?;
    let tags = it.tags.into_iter().flatten().map(|tag| ("tag", Some(tag)));
    let params = [
        ("q", it.query.filter(|it| !it.trim().is_empty())),
        ("in", it.folder.as_deref().map(folder)),
        ("filter", it.filter),
        ("limit", number(it.limit)),
    ];
    let params = present(params.into_iter().chain(tags));
    super::get(api, &format!("/v1/search{params}")).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct List {
    /// The folder, such as /notes/. Omit it for the root.
    folder: Option<String>,
    /// Also list archived documents.
    archived: Option<bool>,
    /// The value of `next` in the previous result, to continue the list.
    next: Option<String>,
}

async fn list(api: &Api, arguments: &JsonObject) -> Result {
    let it: List = parse(arguments)?;
    let params = present([
        (
            "archived",
            it.archived.filter(|it| *it).map(|_| String::new()),
        ),
        ("cursor", it.next),
        ("page_size", Some(PAGE_SIZE.to_owned())),
    ]);
    let target = document_target(&folder(&it.folder.unwrap_or_default()));
    super::get(api, &(target + &params)).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Versions {
    /// The document's path, such as /notes/plan.md.
    path: String,
    /// The value of `next` in the previous result, to continue the list.
    next: Option<String>,
}

async fn versions(api: &Api, arguments: &JsonObject) -> Result {
    let it: Versions = parse(arguments)?;
    let params = present([
        ("versions", Some(String::new())),
        ("cursor", it.next),
        ("page_size", Some(PAGE_SIZE.to_owned())),
    ]);
    super::get(api, &(document(&it.path)? + &params)).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Publish {
    /// The document's path, such as /notes/plan.md.
    path: String,
    /// The complete Markdown text, at most 1 MiB.
    body: String,
    /// The version that you read, or 0 to create the document. If it is out of date, the call
    /// fails and changes nothing.
    expected_version: u64,
    /// The title for searches. By default, it is taken from the body.
    title: Option<String>,
    /// Tags for searches, without commas.
    tags: Option<Vec<String>>,
    #[schemars(description = describe_metadata())]
    metadata: Option<BTreeMap<String, String>>,
    /// A unique string for this change. Repeating a call with it returns the first result.
    idempotency_key: Option<String>,
}

fn describe_metadata() -> String {
    format!(
        "Further metadata. Keys consist of lowercase letters, digits and hyphens. These keys are \
         reserved, so choose other names: {}, retention.",
        ::documents::RESERVED_KEYS.join(", ")
    )
}

async fn publish(api: &Api, arguments: &JsonObject) -> Result {
    let it: Publish = parse(arguments)?;
    if it.body.is_empty() {
        let detail = "`body` is empty; to remove the document, call archive_document";
        return Err(Fault::detailed(Code::BadDocument, detail));
    }
    let kept = kept_metadata(api, &it).await?;
    let tags = it.tags.into_iter().flatten().map(|tag| ("tag", Some(tag)));
    let params = [
        ("expect", number(Some(it.expected_version))),
        ("title", it.title.filter(|title| !title.is_empty())),
    ];
    let target = document(&it.path)? + &present(params.into_iter().chain(tags));
    let mut request = Request::put(target);
    for (name, value) in kept {
        request = request.header(name, value);
    }
    for (key, value) in it.metadata.into_iter().flatten() {
        if key.eq_ignore_ascii_case("retention") {
            let detail = "the metadata key `retention` would permanently delete earlier versions; \
                          use another key";
            return Err(Fault::detailed(Code::BadDocument, detail));
        }
        let invalid =
            |_| Fault::detailed(Code::BadDocument, format!("invalid metadata key {key:?}"));
        let name = HeaderName::try_from(format!("{META_PREFIX}{key}")).map_err(invalid)?;
        request = request.header(
            name,
            utf8_percent_encode(&value, NON_ALPHANUMERIC).to_string(),
        );
    }
    super::write(api, request, it.idempotency_key.as_deref(), it.body.into()).await
}

/// The metadata headers of the version being replaced that no argument replaces.
async fn kept_metadata(api: &Api, publish: &Publish) -> Result<Vec<(HeaderName, HeaderValue)>> {
    let is_complete =
        publish.title.is_some() && publish.tags.is_some() && publish.metadata.is_some();
    if publish.expected_version == 0 || is_complete {
        return Ok(Vec::new());
    }
    // A version never changes, so a repeated call sends the same request.
    let version = present([("version", number(Some(publish.expected_version)))]);
    let previous = match api.get(&(document(&publish.path)? + &version)).await {
        Ok(previous) => previous,
        // The write reports the conflict.
        Err(fault) if fault.code == Code::NotFound => return Ok(Vec::new()),
        Err(fault) => return Err(fault.within("keeping the title, tags and metadata")),
    };
    let is_kept = |key: &str| {
        let mut given = publish.metadata.iter().flat_map(BTreeMap::keys);
        let is_omitted = match key {
            "title" => publish.title.is_none(),
            "tags" => publish.tags.is_none(),
            _ => publish.metadata.is_none(),
        };
        is_omitted && !given.any(|given| given.eq_ignore_ascii_case(key))
    };
    let headers = previous.headers().iter();
    let kept =
        headers.filter(|(name, _)| name.as_str().strip_prefix(META_PREFIX).is_some_and(is_kept));
    Ok(kept
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect())
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Append {
    /// The document's path, such as /notes/log.md.
    path: String,
    /// The Markdown text to add.
    text: String,
    /// Append only if the document is at this version.
    expected_version: Option<u64>,
    /// A unique string for this change. Repeating a call with it does not append again.
    idempotency_key: Option<String>,
}

async fn append(api: &Api, arguments: &JsonObject) -> Result {
    let it: Append = parse(arguments)?;
    let params = present([
        ("append", Some(String::new())),
        ("expect", number(it.expected_version)),
    ]);
    let request = Request::post(document(&it.path)? + &params);
    super::write(api, request, it.idempotency_key.as_deref(), it.text.into()).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Select {
    /// The document's path, such as /notes/plan.md.
    path: String,
    /// Proceed only if the document is at this version.
    expected_version: Option<u64>,
    /// A unique string for this change. Repeating a call with it returns the first result.
    idempotency_key: Option<String>,
}

/// Archives a document, or with `unarchive` restores it.
async fn select(
    api: &Api,
    method: Method,
    unarchive: Option<String>,
    arguments: &JsonObject,
) -> Result {
    let it: Select = parse(arguments)?;
    let params = present([
        ("unarchive", unarchive),
        ("expect", number(it.expected_version)),
    ]);
    let target = document(&it.path)? + &params;
    super::write(
        api,
        Request::builder().method(method).uri(target),
        it.idempotency_key.as_deref(),
        Bytes::new(),
    )
    .await
}

pub(super) fn parse<T: DeserializeOwned>(arguments: &JsonObject) -> Result<T> {
    T::deserialize(arguments).map_err(|error| {
        // A type error does not name its field, so this finds the one that causes it alone.
        let fault = Fault::detailed(Code::BadParameter, error.to_string());
        let is_cause = |(name, value): &(&String, &Value)| {
            let alone = T::deserialize(json!({ *name: value })).err();
            alone.is_some_and(|it| it.to_string() == error.to_string())
        };
        let cause = arguments.iter().find(is_cause);
        match cause.filter(|_| error.to_string().starts_with("invalid")) {
            Some((name, _)) => fault.within(&format!("`{name}`")),
            None => fault,
        }
    })
}

pub(super) fn document(path: &str) -> Result<String> {
    if path.is_empty() || path.ends_with('/') {
        let detail = "`path` is a folder; list_documents shows the documents in it";
        return Err(Fault::detailed(Code::BadParameter, detail));
    }
    // Models pass on the URIs of resources that they have seen.
    match path.strip_prefix(crate::uri::DOCUMENTS) {
        Some(encoded) => Ok(document_target(&query::decode(encoded)?)),
        None => Ok(document_target(path)),
    }
}

pub(super) fn number(number: Option<u64>) -> Option<String> {
    number.map(|it| it.to_string())
}

/// The query string of the parameters that have a value.
pub(super) fn present<'a>(params: impl IntoIterator<Item = (&'a str, Option<String>)>) -> String {
    let params = params.into_iter();
    query_string(params.filter_map(|(name, value)| Some((name, value?))))
}

/// Keeps the schema plain, because model APIs reject type unions and formats such as `uint64`.
pub(super) fn tool<T: JsonSchema>(name: &'static str, description: &'static str) -> Tool {
    let mut schema = rmcp::model::object(schema_for!(T).to_value());
    schema.retain(|key, _| !matches!(key.as_str(), "$schema" | "title"));
    let properties = schema.get_mut("properties").and_then(Value::as_object_mut);
    let properties = properties.into_iter().flat_map(JsonObject::values_mut);
    for property in properties.filter_map(Value::as_object_mut) {
        property.remove("format");
        if let Some(kind) = property.get_mut("type").filter(|it| it.is_array()) {
            *kind = kind[0].take();
        }
    }
    Tool::new(name, description, schema)
}
