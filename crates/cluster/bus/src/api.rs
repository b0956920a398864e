//! Requests to the JetStream API.
//!
//! A stream's leader responds to them, but so does a replica that knows of no leader. After damage
//! to its files, a replica can stay in that state while the others have elected one:
//!
//! ```text
//! n2, damaged   "no leader"        after 0.1 ms
//! n0, leader    the stream's end   after 0.3 ms
//! ```
//!
//! A request takes the first response. If that is "no leader", it is repeated, and then takes all.

use std::time::Duration;

use async_nats::Client;
use async_nats::connection::State;
use async_nats::jetstream::response::Response;
use async_nats::jetstream::stream::Info;
use async_nats::jetstream::{self, ErrorCode};
use futures_util::StreamExt;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;

use crate::connection::JetStream;
use crate::error::Error;

/// As long as NATS delays its own errors, so that a leader can respond first.
const LEADER_WAIT: Duration = Duration::from_millis(500);

/// "JetStream system temporarily unavailable".
const CLUSTER_NOT_AVAILABLE: u64 = 10008;

/// The outer error is a failed request, and the inner one JetStream's response.
pub(crate) type ApiResult<T> = Result<Result<T, jetstream::Error>, Error>;

/// Calls the JetStream API. The request can be sent twice.
pub(crate) async fn call<T: DeserializeOwned>(
    jetstream: &JetStream,
    subject: String,
    body: &(impl Serialize + Sync),
) -> ApiResult<T> {
    if jetstream.client().connection_state() != State::Connected {
        return Err(Error::unavailable("not connected"));
    }
    let full_subject = format!("$JS.API.{subject}");
    let explain = |error| jetstream.denials.explain(&full_subject, error);
    let mut response: Value = jetstream.request(subject, body).await.map_err(explain)?;
    if lacks_leader(&response) {
        let found = leaders_response(jetstream.client(), full_subject, body);
        if let Ok(Some(found)) = timeout(LEADER_WAIT, found).await {
            response = found;
        }
    }
    let response = serde_json::from_value(response).map_err(Error::unavailable)?;
    Ok(match response {
        Response::Ok(value) => Ok(value),
        Response::Err { error } => Err(error),
    })
}

/// True if `response` comes from a server that knows of no leader.
fn lacks_leader(response: &Value) -> bool {
    let is_replicated = response["config"]["num_replicas"].as_u64() > Some(1);
    let cluster = &response["cluster"];
    response["error"]["err_code"] == CLUSTER_NOT_AVAILABLE
        || is_replicated && cluster.is_object() && cluster["leader"].is_null()
}

/// Sends a request, and waits for a response that does not [lack a leader](lacks_leader).
async fn leaders_response(
    client: Client,
    subject: String,
    body: &(impl Serialize + Sync),
) -> Option<Value> {
    let inbox = client.new_inbox();
    let mut responses = client.subscribe(inbox.clone()).await.ok()?;
    let body = serde_json::to_vec(body).ok()?;
    let sent = client.publish_with_reply(subject, inbox, body.into());
    sent.await.ok()?;
    loop {
        let response = serde_json::from_slice(&responses.next().await?.payload).ok()?;
        if !lacks_leader(&response) {
            return Some(response);
        }
    }
}

/// Describes a stream.
pub(crate) async fn stream_info(jetstream: &JetStream, name: &str) -> ApiResult<Info> {
    let none = serde_json::Map::new();
    call(jetstream, format!("STREAM.INFO.{name}"), &none).await
}

/// Describes a stream, and creates it first if it does not exist.
pub(crate) async fn open_stream(
    jetstream: &JetStream,
    config: &jetstream::stream::Config,
) -> ApiResult<Info> {
    let name = &config.name;
    match stream_info(jetstream, name).await? {
        Err(error) if error.error_code() == ErrorCode::STREAM_NOT_FOUND => {}
        found => return Ok(found),
    }
    match call(jetstream, format!("STREAM.CREATE.{name}"), config).await? {
        Err(error) if error.error_code() == ErrorCode::STREAM_NAME_EXIST => {
            stream_info(jetstream, name).await
        }
        created => Ok(created),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use testkit::nats::Nats;

    use super::*;
    use crate::{Bus, Config};

    #[tokio::test]
    async fn a_replica_that_responds_first_without_a_leader_is_ignored() {
        testkit::needs!("nats");
        let nats = Nats::shared();
        let config = Config {
            url: nats.url(),
            name: "leaderless".to_owned(),
            ..Config::default()
        };
        let bus = Bus::connect(&config).await.unwrap();
        let client = bus.jetstream().client();
        let mut requests = client.subscribe("$JS.API.IMITATED").await.unwrap();
        let described = |cluster| json!({ "config": { "num_replicas": 3 }, "cluster": cluster });
        let from_leader = described(json!({ "leader": "n0" }));
        let unavailable = json!({ "error": { "code": 503, "err_code": CLUSTER_NOT_AVAILABLE } });
        for from_replica in [described(json!({})), unavailable] {
            let respond = async {
                while let Some(request) = requests.next().await {
                    for response in [&from_replica, &from_leader] {
                        let reply = request.reply.clone().unwrap();
                        let sent = client.publish(reply, response.to_string().into());
                        sent.await.unwrap();
                    }
                }
            };
            let response = tokio::select! {
                response = call::<Value>(bus.jetstream(), "IMITATED".into(), &()) => response,
                () = respond => unreachable!("the connection stays open"),
            };
            assert_eq!(response.unwrap().unwrap(), from_leader);
        }
    }
}
