//! `tidings mcp`: MCP on stdin and stdout, forwarded to a server's `/mcp`.
//!
//! The bridge keeps no session with the server, so a restart or another node of a cluster makes no
//! difference to the host. It serves the subscriptions of older revisions with
//! `subscriptions/listen` requests of its own.

mod listen;
mod stdio;

use std::collections::HashMap;
use std::time::Duration;

use clap::Args;
use client::http::{ApiError, HttpClient};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use self::listen::Listener;
use super::connect::Connection;
use super::failure::Failure;

/// Requests in progress. The bridge reads no further message until one completes.
const REQUESTS_MAX: usize = 64;

/// Subscriptions at once. Each has a connection to the server.
const LISTENERS_MAX: usize = 256;

/// How long a request waits for a server that was running before, and is probably restarting.
const RESTART_WAIT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Arguments of `tidings mcp`.
#[derive(Args, Debug)]
pub struct McpArgs {
    #[command(flatten)]
    connection: Connection,
}

pub(super) async fn run(args: &McpArgs) -> Result<(), Failure> {
    let mut bridge = Bridge {
        server: Server {
            client: args.connection.web().await?,
            version: None,
            has_responded: false,
        },
        gaps: watch::Sender::new(()),
        listeners: HashMap::new(),
        requests: JoinSet::new(),
        cancellable: HashMap::new(),
    };
    let mut messages = stdio::read_messages();
    while let Some(message) = messages.recv().await {
        bridge.handle(message).await;
    }
    while bridge.requests.join_next().await.is_some() {}
    Ok(())
}

struct Bridge {
    server: Server,
    gaps: watch::Sender<()>,
    listeners: HashMap<Key, AbortOnDropHandle<()>>,
    requests: JoinSet<()>,
    /// The requests by their ID. Aborting one closes its connection, which ends a waiting claim.
    cancellable: HashMap<Value, AbortHandle>,
}

/// How the host refers to a listener.
#[derive(PartialEq, Eq, Hash)]
enum Key {
    Lists,
    Request(Value),
    Uri(Value),
}

impl Bridge {
    /// Waits for the messages that affect later ones, and forwards the others concurrently.
    async fn handle(&mut self, message: Value) {
        let params = &message["params"];
        let method = message["method"].as_str().unwrap_or_default();
        let Some(id) = message.get("id") else {
            if method == "notifications/cancelled" {
                self.listeners
                    .remove(&Key::Request(params["requestId"].clone()));
                if let Some(request) = self.cancellable.remove(&params["requestId"]) {
                    request.abort();
                }
            }
            return;
        };
        let (uri, has_session) = (
            Key::Uri(params["uri"].clone()),
            self.server.version.is_some(),
        );
        let result = match method {
            "initialize" => self.initialize(&message).await,
            "ping" if has_session => Ok(json!({})),
            "resources/subscribe" if self.listeners.contains_key(&uri) => Ok(json!({})),
            "resources/subscribe" if has_session => {
                let listener = Listener::own(json!({ "resourceSubscriptions": [params["uri"]] }));
                self.listen(uri, listener).await.map(|()| json!({}))
            }
            "resources/unsubscribe" if has_session => {
                self.listeners.remove(&uri);
                Ok(json!({}))
            }
            "server/discover" => self.handshake(&message).await,
            "subscriptions/listen" => {
                let listener = Listener::of_host(message.clone());
                match self.listen(Key::Request(id.clone()), listener).await {
                    Ok(()) => return,
                    Err(error) => Err(error),
                }
            }
            _ => return self.forward(message).await,
        };
        stdio::respond(id, result);
    }

    async fn initialize(&mut self, request: &Value) -> Result<Value, ApiError> {
        self.server.version = None;
        let result = self.handshake(request).await?;
        self.server.version = result["protocolVersion"].as_str().map(str::to_owned);
        let lists = json!({ "resourcesListChanged": true, "toolsListChanged": true });
        self.listen(Key::Lists, Listener::own(lists)).await?;
        Ok(result)
    }

    async fn handshake(&mut self, request: &Value) -> Result<Value, ApiError> {
        let result = self.server.call(request).await?;
        self.server.has_responded = true;
        Ok(result)
    }

    async fn listen(&mut self, key: Key, mut listener: Listener) -> Result<(), ApiError> {
        self.listeners.retain(|_, task| !task.is_finished());
        if self.listeners.len() >= LISTENERS_MAX {
            let message = format!("subscription limit reached: {LISTENERS_MAX}; unsubscribe first");
            return Err(ApiError::Request(message));
        }
        let stream = listener.start(&self.server).await?;
        let (client, gaps) = (self.server.client.clone(), self.gaps.clone());
        let task = tokio::spawn(listener.follow(client, stream, gaps));
        self.listeners.insert(key, AbortOnDropHandle::new(task));
        Ok(())
    }

    async fn forward(&mut self, request: Value) {
        while self.requests.try_join_next().is_some() {}
        if self.requests.len() >= REQUESTS_MAX {
            self.requests.join_next().await;
        }
        let server = self.server.clone();
        let id = request["id"].clone();
        let task = self.requests.spawn(async move {
            stdio::respond(&request["id"], server.call(&request).await);
        });
        self.cancellable.retain(|_, task| !task.is_finished());
        self.cancellable.insert(id, task);
    }
}

#[derive(Clone)]
struct Server {
    client: HttpClient,
    /// The revision that `initialize` returned.
    version: Option<String>,
    has_responded: bool,
}

impl Server {
    async fn call(&self, request: &Value) -> Result<Value, ApiError> {
        self.retry(|| self.client.mcp_call(request, self.version.as_deref()))
            .await
    }

    /// Repeats only a request that the server has certainly not run.
    async fn retry<T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, ApiError> {
        let deadline = Instant::now() + RESTART_WAIT;
        loop {
            let result = attempt().await;
            let is_down = |error: &ApiError| error.is_unsent() || error.code() == Some("draining");
            let is_restarting = self.has_responded && result.as_ref().is_err_and(is_down);
            if !is_restarting || Instant::now() >= deadline {
                return result;
            }
            sleep(RETRY_DELAY).await;
        }
    }
}
