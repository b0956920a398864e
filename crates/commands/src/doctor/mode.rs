//! Subscribes to a page's recording, to learn whether the server lets that page refetch.

use std::time::Duration;

use anyhow::anyhow;
use client::http::HttpClient;
use serde_json::Value;
use tokio::time::timeout;
use url::Url;

use super::finding::Finding;

const SUBJECT: &str = "mode";
/// The server sends no mode for a live page. Any other follows the acknowledgement at once.
const MODE_WAIT: Duration = Duration::from_secs(1);

/// `socket` is the WebSocket's public URL. Another mode can be intended, so it is only a warning.
pub(super) async fn check_mode(socket: &Url, recording: &str) -> Finding {
    match Box::pin(read_mode(socket, recording)).await.as_deref() {
        Ok("live") => Finding::ok(SUBJECT, "the page may refetch"),
        Ok("notify") => Finding::warn(
            SUBJECT,
            "the page shows a notice instead of refetching",
            "add its writes to `recordings.allow_writes`, as the server's log advises, or change \
             its mode in `recordings.routes`",
        ),
        Ok(mode) => Finding::warn(
            SUBJECT,
            format!("the page does not update, because its route is {mode:?}"),
            "change its mode in `recordings.routes`, and reload the server",
        ),
        Err(error) => Finding::warn(
            SUBJECT,
            format!("it could not be checked: {error}"),
            "see whether the page refetches in the console",
        ),
    }
}

async fn read_mode(socket: &Url, recording: &str) -> anyhow::Result<String> {
    let client = HttpClient::new(socket.join("..")?.as_str().parse()?);
    let scopes = [format!("recording:{recording}")];
    let mut lines = client.lines(&scopes, None).await?;
    let first_mode = async {
        while let Some(line) = lines.next().await {
            let item: Value = serde_json::from_slice(&line)?;
            if let Some(mode) = item.get("mode").and_then(Value::as_str) {
                return Ok(mode.to_owned());
            }
            // A mode precedes any signal.
            if item["op"] == "refetch" {
                return Ok("live".to_owned());
            }
        }
        Err(anyhow!("the subscription ended early"))
    };
    let mode = timeout(MODE_WAIT, first_mode).await;
    mode.unwrap_or_else(|_elapsed| Ok("live".to_owned()))
}
