//! `edit_document`: replaces one passage. The comments on the arguments are written for the model.

use hyper::Request;
use rmcp::model::JsonObject;
use schemars::JsonSchema;
use serde::Deserialize;
use source::{Code, Fault};

use super::Result;
use super::documents::{META_PREFIX, document, parse};
use crate::api::Api;

/// How often an edit without `expected_version` is applied to the newest text, if others write too.
const ATTEMPTS_MAX: usize = 16;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Edit {
    /// The document's path, such as /notes/plan.md.
    path: String,
    /// The passage to replace, exactly as read_document returned it. Include enough of the text
    /// around it that it occurs only once.
    old: String,
    /// The text that takes its place. An empty string deletes the passage.
    new: String,
    /// Edit only if the document is at this version.
    expected_version: Option<u64>,
}

pub(super) async fn edit(api: &Api, arguments: &JsonObject) -> Result {
    let edit: Edit = parse(arguments)?;
    for _ in 1..ATTEMPTS_MAX {
        match attempt(api, &edit).await {
            Err(fault)
                if fault.code == Code::ConditionFailed && edit.expected_version.is_none() => {}
            result => return result,
        }
    }
    attempt(api, &edit).await
}

async fn attempt(api: &Api, edit: &Edit) -> Result {
    let target = document(&edit.path)?;
    let current = api.get(&target).await?;
    let header = current.headers().get("tidings-version");
    let version = header.and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    let version = version.ok_or_else(|| refusal("`path` is a folder"))?;
    if edit
        .expected_version
        .is_some_and(|expected| expected != version)
    {
        let detail = format!("the document is at version {version}");
        let conflict = Fault::detailed(Code::ConditionFailed, detail);
        return Err(conflict.member("current_version", version));
    }
    let body = str::from_utf8(current.body())
        .map_err(|_| refusal("`path` is not UTF-8 text; replace it with publish_document"))?;
    let body = replace(body, &edit.old, &edit.new)?;

    let mut request = Request::put(format!("{target}?expect={version}"));
    for (name, value) in current.headers() {
        if name.as_str().starts_with(META_PREFIX) {
            request = request.header(name, value);
        }
    }
    super::write(api, request, None, body.into()).await
}

fn replace(body: &str, old: &str, new: &str) -> Result<String> {
    let Some(first) = old.chars().next() else {
        return Err(refusal(
            "`old` is empty; to add text at the end, call append_document",
        ));
    };
    // Models drop carriage returns, and the document should keep its one kind of line ending.
    let is_crlf =
        body.contains("\r\n") && body.matches('\n').count() == body.matches("\r\n").count();
    let [old, new] = [old, new].map(|text| {
        if is_crlf {
            text.replace("\r\n", "\n").replace('\n', "\r\n")
        } else {
            text.to_owned()
        }
    });
    let Some(start) = body.find(&old) else {
        return Err(refusal(
            "`old` does not occur in the document; copy it from read_document, with its spaces",
        ));
    };
    // Occurrences may overlap, as those of `aa` in `aaa` do.
    if body[start + first.len_utf8()..].contains(&old) {
        return Err(refusal(
            "`old` occurs more than once; include more of the text around it",
        ));
    }
    let edited = [&body[..start], &new, &body[start + old.len()..]].concat();
    if edited.is_empty() {
        return Err(refusal(
            "`new` would leave the document empty; call archive_document instead",
        ));
    }
    Ok(edited)
}

fn refusal(detail: &str) -> Fault {
    Fault::detailed(Code::BadParameter, detail)
}
