//! Steady, numbered writes to the active topics of one source.

use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, ensure};
use http_body_util::BodyExt;
use hyper::Request;
use serde_json::json;
use tokio::time::{sleep_until, timeout};

use super::connection::Connection;
use super::{ACTIVE_TOPICS, Run, Source, Topic};
use crate::queries::fixture::{LIST_ROWS, TIMEOUT};

/// Concurrent writers per source. It divides `REUSED_TOPICS`, so that a topic has one writer.
pub(super) const LANES: u64 = 4;

/// The rows of a query's result. The writes update them in turn.
pub(super) const RESULT_ROWS: u64 = 50;

const PAYLOAD_BYTES: usize = 2048;
const DOCUMENT_VERSIONS: u32 = 4;

pub(super) async fn write(run: Rc<Run>, source: Source, lane: u64) -> anyhow::Result<()> {
    let mut connection = run.connector.connect(run.server.http(), false).await?;
    // Enough for a document checkpoint, and to fill each other log, within ten minutes.
    let per_second = if source == Source::Documents { 60 } else { 30 };
    for step in 0..per_second * run.duration.as_secs() as u32 {
        let offset = Duration::from_secs(step.into()) / per_second;
        let topic = source.topic(offset.as_secs() + u64::from(step) % ACTIVE_TOPICS);
        if topic.id % LANES != lane {
            continue;
        }
        sleep_until(run.start + offset).await;
        let mut writes = run.writes(topic);
        writes.started += 1;
        run.writes.borrow_mut().insert(topic, writes);
        let writing = write_one(&run, &mut connection, topic, writes.started);
        let outcome = timeout(TIMEOUT, writing).await;
        outcome.with_context(|| format!("a write to {} timed out", topic.scope()))??;
        writes.acknowledged += 1;
        run.writes.borrow_mut().insert(topic, writes);
    }
    Ok(())
}

async fn write_one(
    run: &Run,
    connection: &mut Connection,
    Topic { source, id }: Topic,
    number: u64,
) -> anyhow::Result<()> {
    let text = format!("{number} {}", "x".repeat(PAYLOAD_BYTES));
    let event = || json!({"event": "word", "data": text}).to_string();
    let request = match source {
        Source::Queries => {
            // One row of the result, and three beyond its limit.
            let (first, row) = (id * u64::from(LIST_ROWS), number % RESULT_ROWS);
            let update = format!(
                "update todos set title = '{number} '
                 where list = {id} and id - {first} in ({row}, 97, 98, 99)"
            );
            return run.fixture.execute(&update).await;
        }
        Source::Events => {
            if let (1, Some(old)) = (number, id.checked_sub(2 * ACTIVE_TOPICS)) {
                let delete = Request::delete(format!("/v1/events/acme/orders/{old}"));
                send(connection, delete.body(String::new())?).await?;
            }
            let events = json!([{"type": "noted", "data": text}]).to_string();
            Request::post(format!("/v1/events/acme/orders/{id}")).body(events)
        }
        Source::Channels => Request::post(format!("/v1/channels/room?id={id}")).body(event()),
        Source::Holds => Request::post(format!("/v1/holds/{id}")).body(event()),
        Source::Documents => Request::put(format!("/v1/documents/notes/{id}.md"))
            .header("tidings-meta-retention", DOCUMENT_VERSIONS)
            .body(text),
    };
    send(connection, request?).await
}

async fn send(connection: &mut Connection, request: Request<String>) -> anyhow::Result<()> {
    let uri = request.uri().clone();
    let (head, body) = connection.send(request).await?.into_parts();
    let (status, body) = (head.status, body.collect().await?.to_bytes());
    ensure!(status.is_success(), "{uri}: {status} {body:?}");
    Ok(())
}
