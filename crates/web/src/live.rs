//! What a backend calls: `/v1/live` makes its statement live, and `/v1/commits` follows its write.

use hyper::{Method, StatusCode};
use posted::{LIVE_REQUEST_BYTES_MAX, LiveHandle, LiveRequest};
use schemars::JsonSchema;
use serde::Serialize;
use source::{Code, Fault};
use tidings_http::answer::{self, Answer, JSON};
use tidings_http::route::{Content, Parameter, Reply, Shape};
use tidings_http::upload;

use crate::app::{Call, Route};
use crate::queries::Snapshot;

pub(crate) const ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        template: "/v1/live",
        id: "createLiveQuery",
        summary: "Make a statement live",
        about: "For a backend with a token from `tidings token add --sql`. The statement can read \
            the tables in `live.tables`. To keep the result live, the page watches `live:HANDLE` \
            from the returned cursor.",
        body: Some(Content::of::<LiveRequest>()),
        answers: &[Reply {
            status: 200,
            about: "A handle, and the rows, including every earlier commit.",
            content: &[Content::of::<LiveResponse>()],
            headers: &[],
        }],
        errors: &[
            Code::BadBody,
            Code::BadParameter,
            Code::DatabaseUnavailable,
            Code::NotFound,
            Code::NotPermitted,
            Code::QueryFailed,
            Code::ResultTooLarge,
            Code::SubscriptionLimit,
            Code::TooLarge,
        ],
        handler: |call| Box::pin(create(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/v1/commits",
        id: "reportCommit",
        summary: "Report a backend's commit",
        about: "For a backend with a token from `tidings token add --sql`. Call it after a \
            transaction has committed.",
        parameters: &[Parameter::query(
            "events",
            Shape::Flag,
            "Whether the transaction has written events to the outbox. They are then published at \
         once, and otherwise within seconds.",
        )],
        answers: &[Reply {
            status: 200,
            about: "A position that includes every earlier commit.",
            content: &[Content::of::<Reported>()],
            headers: &[],
        }],
        errors: &[
            Code::DatabaseUnavailable,
            Code::NotFound,
            Code::NotPermitted,
        ],
        handler: |call| Box::pin(report_commit(call)),
        ..Route::BLANK
    },
];

#[derive(Serialize, JsonSchema)]
struct Reported {
    /// `DATABASE:SEQUENCE`, as in the response of a mutation.
    cursor: String,
    /// Messages for the backend's log.
    warnings: Vec<String>,
}

#[derive(JsonSchema)]
#[expect(dead_code, reason = "it describes the object that `posted` encodes")]
struct LiveResponse {
    #[serde(flatten)]
    handle: LiveHandle,
    #[serde(flatten)]
    snapshot: Snapshot,
}

async fn create(mut call: Call) -> Result<Answer, Fault> {
    let posted = call.app.database()?.posted.clone();
    posted.authorize_post(&call.principal.caller, &call.context.access())?;
    let upload = upload::receive(&mut call, LIVE_REQUEST_BYTES_MAX).await;
    let upload = upload.map_err(|mut fault| {
        if let (Code::TooLarge, Some(detail)) = (fault.code, &mut fault.detail) {
            *detail += "; shorten the statement's values, or replace a long list with a join";
        }
        fault
    })?;
    let json = upload
        .bytes
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(&upload.bytes);
    let request = auth::json::from_slice(json)
        .map_err(|error| Fault::detailed(Code::BadBody, error.to_string()))?;
    drop(upload);
    let (handle, result) = posted
        .post(request, &call.principal, &call.context.access())
        .await?;
    let build = || answer::typed(StatusCode::OK, JSON, handle.to_json(&result));
    Ok(call
        .context
        .reserve_then(call.principal.account(), result.expected_len(), build)
        .await?
        .into())
}

async fn report_commit(call: Call) -> Result<Answer, Fault> {
    let database = call.app.database()?;
    let access = call.context.access();
    database
        .posted
        .authorize_post(&call.principal.caller, &access)?;
    let mut warnings = Vec::new();
    if call.query.flag("events")? {
        let (mutator, channels) = (database.mutator.clone(), call.app.channels.clone());
        // In a task, because others wait for it.
        let publish = async move { mutator.publish_committed(channels.as_ref()).await };
        warnings = call
            .context
            .connections
            .spawn(publish)
            .await
            .map_err(|_| Code::Internal)?;
    }
    let cursor = database.rows.core().cursor().await?;
    Ok(answer::json(StatusCode::OK, &Reported { cursor, warnings }).into())
}
