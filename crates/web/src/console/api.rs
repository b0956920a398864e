//! The data behind the console. These routes only read, and are not a stable interface.
//!
//! Each needs development mode or a token with `console = true`. A loopback address is not enough:
//! behind a proxy every request has one, and a page in the operator's browser can reach one. In
//! development mode, the router has already refused other origins and rebound host names.

use channels::ParamKind;
use hyper::header::{CACHE_CONTROL, HeaderValue};
use serde_json::{Value, json};
use source::{Code, Fault};
use tidings_http::answer::Answer;
use tidings_http::compression;
use tidings_http::route::{Parameter, Shape};

use crate::app::{Call, Route};

pub(crate) const ROUTES: &[Route] = &[Route {
    template: "/v1/console/{report}",
    id: "consoleReport",
    parameters: &[Parameter::query(
        "name",
        Shape::Text,
        "A query, a route or a channel.",
    )],
    handler: |call| Box::pin(serve(call)),
    ..Route::BLANK
}];

async fn serve(call: Call) -> Result<Answer, Fault> {
    authorize(&call)?;
    let name = call.query.one("name")?.unwrap_or_default();
    let report = match call.param("report") {
        "activity" => activity(&call),
        "declarations" => declarations(&call),
        "holds" => super::holds::report(&call),
        "indexes" => match call.app.rows().ok() {
            Some(rows) => json!(rows.missing_indexes().await?),
            None => json!({}),
        },
        "plan" => json!(call.app.rows()?.database_plan(name).await?),
        "query" => json!(call.app.rows()?.report(name)?),
        "route" => json!(call.app.database()?.recordings.route_report(name)?),
        "topics" => super::topics::report(&call, name).await?,
        _ => return Err(Code::NotFound.into()),
    };
    let body = report.to_string().into();
    let mut response = compression::json(body, call.headers(), &call.context.compressor);
    let no_store = HeaderValue::from_static("no-store");
    response.headers_mut().insert(CACHE_CONTROL, no_store);
    Ok(response.into())
}

fn authorize(call: &Call) -> Result<(), Fault> {
    let grants = call.context.authority.current();
    if grants.allows_console(&call.principal.caller, call.context.now()) {
        return Ok(());
    }
    let code = if call.principal.token.is_some() {
        Code::NotPermitted
    } else {
        Code::Unauthorized
    };
    let detail = "the console needs a token from `tidings token add --console`";
    Err(Fault::detailed(code, detail))
}

fn activity(call: &Call) -> Value {
    let readiness = call.context.deployment.readiness.as_ref();
    let rows = call.app.rows().ok();
    let mut activity = json!({
        "health": readiness.map(|readiness| readiness.details()),
        "disabled": rows.map(rows::Rows::declaration_problems).unwrap_or_default(),
        "pusher": call.app.pusher.as_ref().map(pusher::Pusher::report).unwrap_or_default(),
        "queries": rows.map(rows::Rows::activity).unwrap_or_default(),
        "webhooks": call.app.webhooks.report(),
    });
    if let Some(database) = &call.app.database {
        for (name, value) in database.recordings.activity() {
            activity[name] = value;
        }
    }
    activity
}

fn declarations(call: &Call) -> Value {
    let rows = call.app.rows().ok();
    let mut report = json!(rows.map(rows::Rows::declarations).unwrap_or_default());
    let source = call.app.channels.as_ref();
    let declared = source.map(|source| source.hub.declarations());
    let channels = declared.iter().flat_map(|channels| channels.iter());
    report["channels"] = channels.map(channel).collect();
    report
}

fn channel(declaration: &channels::Declaration) -> Value {
    let params = declaration.params().map(|(name, kind)| {
        let kind = if kind == ParamKind::Int {
            "int"
        } else {
            "text"
        };
        json!({ "name": name, "type": kind, "list": false, "optional": false })
    });
    json!({
        "name": declaration.name(),
        "params": Vec::from_iter(params),
        "events": Vec::from_iter(declaration.events()),
        "history": declaration.history(),
        "presence": declaration.has_presence(),
    })
}
