//! The users: a minimal WebSocket client that keeps only cursors, or the JavaScript libraries.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout_at};

use super::deliveries::Deliveries;
use crate::clock;
use crate::herd::link::{Dialled, Link};
use crate::queries::subscriber::{BACKOFF_MAX, BACKOFF_MIN};

pub(super) const JWT_SECRET: &str = "a secret for the benchmark's own server";
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(1);

pub(super) fn token(user: u32) -> anyhow::Result<String> {
    auth::jwt::install_crypto();
    let expires = jiff::Timestamp::now().as_second() + 3_600;
    let claims = json!({"sub": user.to_string(), "exp": expires});
    let key = EncodingKey::from_secret(JWT_SECRET.as_bytes())?;
    Ok(jsonwebtoken::encode(&Header::default(), &claims, &key)?)
}

/// Runs `bench/clients/tracker.mjs`, and records its output.
pub(super) async fn run_script(mut command: Command, deliveries: Deliveries) -> anyhow::Result<()> {
    let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(process.stdout.take().context("no stdout")?).lines();
    while let Some(line) = lines.next_line().await? {
        let (user, query, micros, rows): (u32, String, u64, Vec<Value>) =
            serde_json::from_str(&line).context(line)?;
        for row in &rows {
            deliveries.receive(user, &query, row, Duration::from_micros(micros));
        }
        deliveries.lock().subscribed.insert((user, query));
    }
    bail!("the client process exited")
}

/// One user with one connection.
pub(super) struct Client {
    user: u32,
    subscriptions: Vec<Subscription>,
    deliveries: Deliveries,
    backoff: Duration,
}

struct Subscription {
    scope: String,
    cursor: Value,
    /// When to send `subscribe`, unless it has been sent.
    due: Option<Instant>,
}

impl Client {
    pub(super) fn new(user: u32, scopes: Vec<String>, deliveries: Deliveries) -> Self {
        let subscription = |scope| Subscription {
            scope,
            cursor: Value::Null,
            due: None,
        };
        Self {
            user,
            subscriptions: scopes.into_iter().map(subscription).collect(),
            deliveries,
            backoff: BACKOFF_MIN,
        }
    }

    /// Reconnects as needed, and returns only after a permanent error.
    pub(super) async fn run(mut self, server: SocketAddr) -> anyhow::Result<()> {
        let hello = json!({"t": "hello", "v": 1, "token": token(self.user)?});
        sleep(ARRIVAL_INTERVAL * self.user).await;
        loop {
            if let Ok(mut link) = self.connect(server, &hello).await {
                while let Ok(frame) = self.next_frame(&mut link).await {
                    self.apply(&frame).with_context(|| frame.to_string())?;
                }
            }
            sleep(self.retry_delay()).await;
        }
    }

    async fn connect(&mut self, server: SocketAddr, hello: &Value) -> anyhow::Result<Link> {
        let source = Ipv4Addr::new(127, 0, 0, 1 + (self.user % 250) as u8);
        let mut link = loop {
            match Link::dial(server, source).await? {
                Dialled::Open(link) => break link,
                Dialled::Shed(delay) => sleep(delay).await,
            }
        };
        link.say(hello).await?;
        self.backoff = BACKOFF_MIN;
        for subscription in &mut self.subscriptions {
            subscription.due = Some(Instant::now());
        }
        Ok(link)
    }

    fn retry_delay(&mut self) -> Duration {
        let jitter = f64::from(self.user) * std::f64::consts::GOLDEN_RATIO % 1.0;
        let delay = self.backoff.mul_f64(0.5 + jitter / 2.0);
        self.backoff = BACKOFF_MAX.min(2 * self.backoff);
        delay
    }

    /// Sends the `subscribe` requests that become due while it waits.
    async fn next_frame(&mut self, link: &mut Link) -> anyhow::Result<Value> {
        loop {
            for Subscription { scope, cursor, due } in &mut self.subscriptions {
                if due.take_if(|due| *due <= Instant::now()).is_some() {
                    let id = query_name(scope);
                    let frame =
                        json!({"t": "subscribe", "id": id, "scope": scope, "since": cursor});
                    link.say(&frame).await?;
                }
            }
            let retries = self
                .subscriptions
                .iter()
                .filter_map(|subscription| subscription.due);
            let Some(due) = retries.min() else {
                return link.hear().await;
            };
            if let Ok(frame) = timeout_at(due, link.hear()).await {
                return frame;
            }
        }
    }

    fn apply(&mut self, frame: &Value) -> anyhow::Result<()> {
        let scope = frame["scope"].as_str().or_else(|| frame["id"].as_str());
        let query = query_name(scope.unwrap_or_default());
        if frame["t"] == "error" {
            ensure!(frame["retry"] == true, "permanent error");
            self.deliveries
                .lock()
                .subscribed
                .remove(&(self.user, query.to_owned()));
            self.subscription(query)?.due = Some(Instant::now() + self.retry_delay());
        }
        if frame["t"] == "snapshot" || frame["resumed"] == true {
            self.deliveries
                .lock()
                .subscribed
                .insert((self.user, query.to_owned()));
        }
        if let Some(entries) = frame["rows"].as_array().or_else(|| frame["set"].as_array()) {
            let now = clock::now();
            for entry in entries {
                self.deliveries
                    .receive(self.user, query, &entry["row"], now);
            }
            self.subscription(query)?.cursor = frame["cursor"].clone();
        }
        for (scope, cursor) in frame["cursors"].as_object().into_iter().flatten() {
            self.subscription(query_name(scope))?.cursor = cursor.clone();
        }
        Ok(())
    }

    fn subscription(&mut self, query: &str) -> anyhow::Result<&mut Subscription> {
        self.subscriptions
            .iter_mut()
            .find(|subscription| query_name(&subscription.scope) == query)
            .context("unknown subscription")
    }
}

fn query_name(scope: &str) -> &str {
    let query = scope.trim_start_matches("query:");
    query.split_once('?').map_or(query, |(name, _)| name)
}
