//! A `subscriptions/listen` request that outlives its connection.
//!
//! MCP cannot resume a stream, so each new one announces everything that it subscribes to.

use std::time::Duration;

use client::Backoff;
use client::http::mcp::{Notifications, VERSION_KEY};
use client::http::{ApiError, HttpClient};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;

use super::{RETRY_DELAY, Server, stdio};

const GAP_KEY: &str = "tidings/gap";
const RETRY_DELAY_MAX: Duration = Duration::from_secs(2);

pub(super) struct Listener {
    request: Value,
    /// False if the host uses an older revision, and knows nothing of the request.
    is_from_host: bool,
    /// The filter that the server first acknowledged.
    accepted: Value,
}

impl Listener {
    pub(super) const fn of_host(request: Value) -> Self {
        Self {
            request,
            is_from_host: true,
            accepted: Value::Null,
        }
    }

    pub(super) fn own(filter: Value) -> Self {
        let meta = json!({
            VERSION_KEY: "2026-07-28",
            "io.modelcontextprotocol/clientCapabilities": {},
        });
        let mut request = json!({
            "jsonrpc": "2.0", "id": 0, "method": "subscriptions/listen", "params": {"_meta": meta},
        });
        request["params"]["notifications"] = filter;
        Self {
            is_from_host: false,
            ..Self::of_host(request)
        }
    }

    /// Returns once the server has acknowledged the request.
    pub(super) async fn start(&mut self, server: &Server) -> Result<Notifications, ApiError> {
        let (acknowledgement, stream) = server.retry(|| self.open(&server.client)).await?;
        self.accepted = acknowledgement["params"]["notifications"].clone();
        if self.is_from_host {
            stdio::write(&acknowledgement);
        }
        Ok(stream)
    }

    /// A host of an older revision has a listener per resource. They report each other's `gaps`.
    pub(super) async fn follow(
        self,
        client: HttpClient,
        mut stream: Notifications,
        gaps: watch::Sender<()>,
    ) {
        let mut gap = gaps.subscribe();
        loop {
            let notification = tokio::select! {
                notification = stream.next() => notification,
                _ = gap.changed(), if !self.is_from_host => {
                    self.announce_all();
                    continue;
                }
            };
            if let Some(notification) = notification {
                let params = &notification["params"];
                let is_gap = params["_meta"][GAP_KEY] == true;
                match notification["method"].as_str() {
                    _ if is_gap && !self.is_from_host => gaps.send_replace(()),
                    method => self.notify(method.unwrap_or_default(), params.get("uri"), is_gap),
                }
                continue;
            }
            match self.reconnect(&client).await {
                Ok(next) => stream = next,
                Err(error) => return stdio::respond(&self.request["id"], Err(error)),
            }
        }
    }

    /// Fails if the server refuses the host's request. Older revisions cannot report that, so the
    /// host is made to read the resource, which fails with the reason, and the attempts continue.
    async fn reconnect(&self, client: &HttpClient) -> Result<Notifications, ApiError> {
        let (mut backoff, mut is_refused) = (Backoff::new(RETRY_DELAY, RETRY_DELAY_MAX), false);
        loop {
            sleep(backoff.pause()).await;
            match self.open(client).await {
                Ok((_, stream)) => {
                    self.announce_all();
                    return Ok(stream);
                }
                Err(error) if error.is_transient() || is_refused => {}
                Err(error) => {
                    self.announce_all();
                    is_refused = true;
                    if self.is_from_host {
                        return Err(error);
                    }
                }
            }
        }
    }

    async fn open(&self, client: &HttpClient) -> Result<(Value, Notifications), ApiError> {
        let mut request = self.request.clone();
        if !self.accepted.is_null() {
            request["params"]["notifications"] = self.accepted.clone();
        }
        let mut stream = client.mcp_listen(&request).await?;
        let acknowledgement = stream.next().await.ok_or(ApiError::Disconnected)?;
        let granted = uris(&acknowledgement["params"]["notifications"]);
        match uris(&self.accepted).iter().find(|it| !granted.contains(it)) {
            Some(uri) => Err(ApiError::Request(format!("{uri} can no longer be read"))),
            None => Ok((acknowledgement, stream)),
        }
    }

    fn announce_all(&self) {
        for uri in uris(&self.accepted) {
            self.notify("notifications/resources/updated", Some(uri), true);
        }
        for list in ["resources", "tools"] {
            if self.accepted[format!("{list}ListChanged")] == true {
                self.notify(&format!("notifications/{list}/list_changed"), None, true);
            }
        }
    }

    fn notify(&self, method: &str, uri: Option<&Value>, is_gap: bool) {
        let mut params = uri.map_or_else(|| json!({}), |uri| json!({ "uri": uri }));
        if self.is_from_host {
            params["_meta"] = json!({"io.modelcontextprotocol/subscriptionId": self.request["id"]});
        }
        if is_gap {
            params["_meta"][GAP_KEY] = true.into();
        }
        stdio::write(&json!({ "jsonrpc": "2.0", "method": method, "params": params }));
    }
}

fn uris(filter: &Value) -> &[Value] {
    let uris = filter["resourceSubscriptions"].as_array();
    uris.map(Vec::as_slice).unwrap_or_default()
}
