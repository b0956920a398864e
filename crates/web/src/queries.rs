//! `/v1/queries`: listing queries and reading them once.

use hyper::{Method, StatusCode};
use rows::{KeyedRow, QueryInfo, RecordOrigin};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::route::{Content, Parameter, Reply, Shape};
use tidings_http::{compression, upload};

use crate::app::{Call, Route};
use crate::schema;

const SQL_BYTES_MAX: usize = 64 << 10;

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: "/v1/queries",
        id: "listQueries",
        summary: "List live queries",
        about: "Omits the queries that the caller can never use.",
        answers: &[Reply {
            status: 200,
            about: "The queries.",
            content: &[Content::of::<Queries>()],
            headers: &[],
        }],
        errors: &[Code::DatabaseUnavailable],
        handler: |call| Box::pin(async move { list(&call) }),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/v1/queries",
        id: "declareQuery",
        summary: "Declare a temporary query",
        about: "Only in development mode. The query lasts until the server stops.",
        body: Some(Content::of::<Declaration>()),
        answers: &[Reply {
            status: 200,
            about: "The query.",
            content: &[Content::of::<QueryInfo>()],
            headers: &[],
        }],
        errors: &[
            Code::BadBody,
            Code::DatabaseUnavailable,
            Code::NotFound,
            Code::NotPermitted,
            Code::TooLarge,
        ],
        handler: |call| Box::pin(declare(call)),
        ..Route::BLANK
    },
    Route {
        template: "/v1/queries/{name}",
        id: "readQuery",
        summary: "Read a query once",
        about: "Pass its parameters in the query string. To keep the result live, watch \
                `query:NAME?…` from the returned cursor.",
        parameters: &[Parameter::path("name", "The query name.")],
        open_query: true,
        answers: &[Reply {
            status: 200,
            about: "The rows, including every earlier commit.",
            content: &[Content::of::<Snapshot>()],
            headers: &[],
        }],
        errors: &[
            Code::BadParameter,
            Code::DatabaseUnavailable,
            Code::NotFound,
            Code::NotPermitted,
            Code::QueryFailed,
            Code::ResultTooLarge,
            Code::SubscriptionLimit,
        ],
        handler: |call| Box::pin(read(call)),
        ..Route::BLANK
    },
    Route {
        template: "/v1/cursor",
        id: "readCursor",
        summary: "Read the database's position",
        about: "Call it after a write. A live query includes that write once the number after the \
                colon in its cursor reaches that of this one.",
        parameters: &[Parameter::query(
            "scope",
            Shape::Text,
            "Any `query:` or `live:` scope that the caller can watch.",
        )
        .required()],
        answers: &[Reply {
            status: 200,
            about: "A position that includes every earlier commit.",
            content: &[Content::of::<DatabasePosition>()],
            headers: &[],
        }],
        errors: &[
            Code::BadParameter,
            Code::BadScope,
            Code::DatabaseUnavailable,
            Code::HandleExpired,
            Code::NotFound,
            Code::NotPermitted,
            Code::QueryFailed,
            Code::SubscriptionLimit,
        ],
        handler: |call| Box::pin(cursor(call)),
        ..Route::BLANK
    },
];

#[derive(Serialize, JsonSchema)]
struct Queries {
    queries: Vec<QueryInfo>,
}

#[derive(Deserialize, JsonSchema)]
struct Declaration {
    /// One SELECT.
    sql: String,
}

#[derive(JsonSchema)]
#[expect(dead_code, reason = "it describes the frame that `rows` encodes")]
pub(crate) struct Snapshot {
    cursor: schema::Cursor,
    /// In a cluster, a cursor that resumes on any node with the same rows, in that node's epoch.
    portable_cursor: Option<schema::Cursor>,
    /// The entity of the rows, or `query:NAME`.
    r#type: String,
    /// `incremental` or `re-executed`.
    plan: String,
    /// True while the result is polled, slowed or behind by more than a few seconds.
    lagging: Option<bool>,
    /// Where the rows contain columns of records, unless they are records themselves.
    origins: Option<Vec<RecordOrigin>>,
    rows: Vec<KeyedRow>,
}

#[derive(Serialize, JsonSchema)]
struct DatabasePosition {
    /// `DATABASE:SEQUENCE`, as in the response of a mutation.
    cursor: String,
}

fn list(call: &Call) -> Result<Answer, Fault> {
    let queries = match call.app.rows().ok() {
        Some(rows) => rows.list(&call.principal.claims, &call.context.access())?,
        None => Vec::new(),
    };
    Ok(answer::json(StatusCode::OK, &Queries { queries }).into())
}

async fn declare(mut call: Call) -> Result<Answer, Fault> {
    if !call.context.access().grants.is_dev() {
        let detail = "only a development server accepts SQL; declare it under [queries.NAME]";
        return Err(Fault::detailed(Code::NotPermitted, detail));
    }
    let upload = upload::receive(&mut call, SQL_BYTES_MAX).await?;
    let Declaration { sql } = serde_json::from_slice(&upload.bytes)
        .map_err(|error| Fault::detailed(Code::BadBody, error.to_string()))?;
    Ok(answer::json(StatusCode::OK, &call.app.rows()?.declare(&sql).await?).into())
}

async fn read(call: Call) -> Result<Answer, Fault> {
    let (params, access): (Vec<_>, _) = (call.query.pairs().collect(), call.context.access());
    let result = call
        .app
        .rows()?
        .get(call.param("name"), &params, &call.principal, &access)
        .await?;
    let build = || compression::json(result.to_json(), call.headers(), &call.context.compressor);
    Ok(call
        .context
        .reserve_then(call.principal.account(), result.expected_len(), build)
        .await?
        .into())
}

async fn cursor(call: Call) -> Result<Answer, Fault> {
    let scope = call.query.one("scope")?.unwrap_or_default();
    let access = call.context.access();
    let database = call.app.database()?;
    let cursor = if scope.starts_with(posted::PREFIX) {
        database
            .posted
            .cursor(scope, &call.principal, &access)
            .await?
    } else {
        database
            .rows
            .cursor(scope, &call.principal, &access)
            .await?
    };
    Ok(answer::json(StatusCode::OK, &DatabasePosition { cursor }).into())
}
