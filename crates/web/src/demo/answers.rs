//! The demo's assistant: it publishes a summary of the tasks to a finite stream, word by word.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use holds::finite::{Framing, Next, Reader, Start};
use holds::{Channel, Meta};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response, StatusCode};
use serde_json::json;
use source::{Code, Fault};
use tidings_http::answer::{self, Answer, Cut};

use super::api::Api;
use super::{recorder, tasks};
use crate::app::{Call, Demo};

/// Slow enough that a visitor can reload the page before the answer ends.
const WORD_INTERVAL: Duration = Duration::from_millis(120);

/// Creates the stream, and starts its producer.
pub(super) async fn ask(call: &Call, demo: &Demo) -> Result<Answer, Fault> {
    let path = format!("/v1/holds/{}", stream_name(call)?);
    let summary = recorder::connect(demo.database.clone(), tasks::summarise).await?;
    let api = Api::new(call);
    let status = api.send(Request::put(&path), &json!({})).await?;
    let stopping = call.context.stopping.clone();
    tokio::spawn(async move {
        // A publication fails once a reader has stopped the answer, and that ends the producer.
        let producing = produce(&api, &path, &summary);
        stopping.run_until_cancelled(producing).await;
    });
    Ok(answer::json(StatusCode::OK, &status).into())
}

async fn produce(api: &Api, path: &str, text: &str) -> Result<(), Fault> {
    for (index, word) in text.split_whitespace().enumerate() {
        let event = json!({"id": index.to_string(), "data": word});
        api.send(Request::post(path), &event).await?;
        tokio::time::sleep(WORD_INTERVAL).await;
    }
    let end = json!({"event": "done", "data": "finished", "close": true});
    api.send(Request::post(path), &end).await.map(drop)
}

/// Responds with the stream from its start. For a real backend, the proxy does this.
pub(super) fn read(call: &Call) -> Result<Answer, Fault> {
    let name = Channel::new(&stream_name(call)?).map_err(|_| Code::NotFound)?;
    let hub = call.app.holds.as_ref().ok_or(Code::NotFound)?;
    let reader = hub
        .finite()?
        .read(&name, Start::Beginning, Framing::WithIds, Meta::default());
    let mut response = Response::new(Events(reader.ok_or(Code::NotFound)?).boxed_unsync());
    let content_type = HeaderValue::from_static("text/event-stream");
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    Ok(response.into())
}

fn stream_name(call: &Call) -> Result<String, Fault> {
    let number: u64 = call.param("number").parse().map_err(|_| Code::NotFound)?;
    Ok(format!("answer-{number}"))
}

struct Events(Reader);

impl Body for Events {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        self.0.poll_next(cx).map(|next| match next {
            Next::Data(bytes) => Some(Ok(Frame::data(bytes))),
            Next::Close => None,
            Next::Abort => Some(Err(Cut::Broken("the answer has failed".into()))),
        })
    }
}
