//! `/v1/recordings`: the statements of an application's request (`docs/protocol/recordings.md`).

use hyper::{HeaderMap, Method, StatusCode};
use recordings::{
    NewRecording, RECORDING_BYTES_MAX, RecordingRequest, Recordings, StartedRecording,
};
use source::{Code, Fault};
use tidings_http::answer::{self, Answer};
use tidings_http::route::{Content, Parameter, Reply};
use tidings_http::upload;

use crate::app::{Call, Route};

/// Room for the longest `name`, with every character escaped.
const START_BYTES_MAX: usize = 8 << 10;

const ERRORS: &[Code] = &[
    Code::BadBody,
    Code::NotFound,
    Code::NotPermitted,
    Code::TooLarge,
];

pub(crate) const ROUTES: &[Route] = &[START, FINISH];

const START: Route = Route {
    method: Method::POST,
    template: "/v1/recordings",
    id: "startRecording",
    summary: "Start a recording",
    about: "For a backend with a token from `tidings token add --record`. Call it before the \
            request's first statement or transaction. The body can be empty.",
    body: Some(Content::of::<NewRecording>()),
    answers: &[Reply {
        status: 201,
        about: "The recording's ID.",
        content: &[Content::of::<StartedRecording>()],
        headers: &[],
    }],
    errors: ERRORS,
    handler: |call| Box::pin(start(call)),
    ..Route::BLANK
};

const FINISH: Route = Route {
    method: Method::PUT,
    template: "/v1/recordings/{id}",
    id: "finishRecording",
    summary: "Send the statements of a recording",
    about: "Call it after the request's last statement. The page watches `recording:ID`, and \
            receives `refetch` when one of their results changes.",
    parameters: &[Parameter::path("id", "The recording's ID.")],
    body: Some(Content::of::<RecordingRequest>()),
    answers: &[Reply {
        status: 204,
        about: "The statements are kept for a page to subscribe to.",
        content: &[],
        headers: &[],
    }],
    errors: ERRORS,
    handler: |call| Box::pin(finish(call)),
    ..Route::BLANK
};

async fn start(mut call: Call) -> Result<Answer, Fault> {
    let recordings = authorize(&call)?;
    let upload = upload::receive(&mut call, START_BYTES_MAX).await?;
    let request = NewRecording::parse(&upload.bytes)?;
    let started = recordings.start_recording(&request).await?;
    Ok(answer::json(StatusCode::CREATED, &started).into())
}

async fn finish(mut call: Call) -> Result<Answer, Fault> {
    let recordings = authorize(&call)?;
    let upload = upload::receive(&mut call, RECORDING_BYTES_MAX).await;
    let upload = upload.map_err(advise_on_size)?;
    upload::admit_json(&call.context, &call.principal.account(), &upload.bytes)
        .map_err(advise_on_size)?;
    recordings.finish_recording(call.param("id"), &upload.bytes)?;
    Ok(answer::bare(StatusCode::NO_CONTENT, HeaderMap::new()).into())
}

fn authorize(call: &Call) -> Result<Recordings, Fault> {
    let recordings = &call.app.database()?.recordings;
    recordings.require_recordings()?;
    let access = call.context.access();
    let caller = &call.principal.caller;
    if !access.grants.allows_recording(caller, access.now) {
        let code = if access.grants.knows(caller, access.now) {
            Code::NotPermitted
        } else {
            Code::Unauthorized
        };
        let detail = "recording needs a token from `tidings token add --record`";
        return Err(Fault::detailed(code, detail));
    }
    Ok(recordings.clone())
}

/// Counts a recorder whose token is refused.
pub(crate) fn note_fault(recordings: &Recordings, route: &Route, fault: &Fault) {
    if route.id == START.id && matches!(fault.code, Code::Unauthorized | Code::NotPermitted) {
        recordings.count_refused_recorder();
    }
}

fn advise_on_size(mut fault: Fault) -> Fault {
    if let (Code::TooLarge, Some(detail)) = (fault.code, &mut fault.detail) {
        *detail += "; send the largest statements without `params`";
    }
    fault
}
