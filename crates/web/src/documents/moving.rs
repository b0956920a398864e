//! Moving a note. A move that has started runs to completion even if the client disconnects.

use auth::Operation;
use documents::{ServiceError, Written};
use idempotency::StoredResponse;
use schemars::JsonSchema;
use serde::Serialize;
use source::{Code, Fault};
use tidings_http::answer::Answer;
use tidings_http::blocking;
use tidings_http::route::{Content, Parameter, Reply, Shape};
use wire::{Cursor, DocPath, Target};

use super::read::CURSOR;
use super::write::{reply, report_key_use};
use super::{KEY, WRITE_ERRORS, fault, parse_target};
use crate::app::{Call, Route};
use crate::{idempotency_key, schema};

pub(crate) const ROUTES: &[Route] = &[Route {
    method: hyper::Method::POST,
    template: "/v1/move",
    id: "moveDocument",
    summary: "Move a note, and repair its links",
    about: "Publishes every version at `to`, rewrites the links to and in the note, and archives \
            `from`. Requires read and publish permission on both paths. Repeating the request \
            finishes an interrupted move.",
    parameters: &[
        Parameter::query("from", Shape::Matching("^/"), "The note's path.").required(),
        Parameter::query(
            "to",
            Shape::Matching("^/"),
            "Its new path, or a directory with a trailing slash.",
        )
        .required(),
        Parameter::query(
            "expect",
            Shape::Integer(1, None),
            "Move only if the note is at this version.",
        ),
        KEY,
    ],
    answers: &[Reply {
        status: 200,
        about: "The note is at its new path.",
        content: &[Content::of::<MovedDocument>()],
        headers: &["Tidings-Cursor"],
    }],
    errors: WRITE_ERRORS,
    handler: |call| Box::pin(super::handle(call, move_document)),
    ..Route::BLANK
}];

#[derive(Serialize, JsonSchema)]
struct MovedDocument {
    #[schemars(with = "schema::Cursor")]
    cursor: Cursor,
    from: String,
    /// The new path.
    path: String,
    /// The notes whose links this request has rewritten.
    repaired: Vec<String>,
    /// The readable notes with a link that no longer leads where it did.
    unrepaired: Vec<String>,
    #[schemars(range(min = 1))]
    version: u64,
}

async fn move_document(call: Call) -> Result<Answer, Fault> {
    let from = required_target(&call, "from")?.path;
    let mut to = required_target(&call, "to")?;
    if to.trailing_slash {
        to = parse_target(&format!("{}{}", to.path.with_slash(), from.name()))?;
    }
    let expected = call.query.number("expect", 1..=u64::MAX)?;
    let key = idempotency_key::read_with_request(&call, &[]);
    let account = call.principal.account();
    let turn = call.turn().await?;
    let context = call.context.clone();
    let moving = blocking::run("move a document", move || {
        let _turn = turn;
        let service = &call.app.documents;
        service.authorize(&call.principal.caller, Operation::Publish, &from)?;
        let run = || run_move(&call, &from, &to.path, expected);
        let render_replay = |written: Written| {
            render(&MovedDocument {
                cursor: written.cursor,
                from: from.to_string(),
                path: to.path.to_string(),
                repaired: Vec::new(),
                unrepaired: Vec::new(),
                version: written.version,
            })
        };
        match key {
            Some(key) => service.move_once(
                &call.principal.caller,
                &call.app.keys,
                key,
                run,
                render_replay,
            ),
            None => run().map(|(_, response)| (response, false)),
        }
    });
    let result = moving.await?;
    report_key_use(&context, &result);
    let (response, is_replay) = result.map_err(fault)?;
    Ok(context
        .reserve(account, reply(response, is_replay))
        .await?
        .into())
}

/// Returns the stored spelling of `to`, and the response.
fn run_move(
    call: &Call,
    from: &DocPath,
    to: &DocPath,
    expected: Option<u64>,
) -> Result<(DocPath, StoredResponse), ServiceError> {
    let library = &call.app.library;
    let report = library.move_document(&call.principal.caller, from, to, expected)?;
    let report = report.ok_or(ServiceError::LinksNotIndexed)?;
    let response = render(&MovedDocument {
        cursor: call.app.documents.feed().head(),
        from: report.from.to_string(),
        path: report.to.to_string(),
        repaired: report.repaired.iter().map(DocPath::to_string).collect(),
        unrepaired: report.unrepaired.iter().map(DocPath::to_string).collect(),
        version: report.version,
    });
    Ok((report.to, response))
}

fn render(moved: &MovedDocument) -> StoredResponse {
    StoredResponse {
        status: 200,
        headers: vec![(CURSOR.to_string(), moved.cursor.to_string())],
        body: serde_json::to_string(moved).expect("all keys are strings"),
    }
}

fn required_target(call: &Call, name: &str) -> Result<Target, Fault> {
    let missing = || Fault::detailed(Code::BadParameter, format!("`{name}` is required"));
    parse_target(call.query.one(name)?.ok_or_else(missing)?)
}
