//! The users: a minimal WebSocket client that keeps only cursors, or the JavaScript libraries.

use std::net::{Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use jsonwebtoken::{EncodingKey, Header};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;
use tokio::time::sleep;

use super::deliveries::Deliveries;
use crate::clock;
use crate::resuming_socket::ResumingSocket;

pub(super) const JWT_SECRET: &str = "a secret for the benchmark's own server";
pub(super) const ARRIVAL_INTERVAL: Duration = Duration::from_millis(1);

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

/// Runs one user with one connection. Returns only after a permanent error.
pub(super) async fn run_user(
    server: SocketAddr,
    user: u32,
    scopes: Vec<String>,
    deliveries: Deliveries,
) -> anyhow::Result<()> {
    let source = Ipv4Addr::new(127, 0, 0, 1 + (user % 250) as u8);
    let mut socket = ResumingSocket::new(vec![server], source, &scopes);
    socket.hello["token"] = token(user)?.into();
    sleep(ARRIVAL_INTERVAL * user).await;
    loop {
        let frame = socket.next().await?;
        let query = query_name(frame["scope"].as_str().unwrap_or_default());
        if frame["t"] == "error" {
            deliveries
                .lock()
                .subscribed
                .remove(&(user, query.to_owned()));
        }
        if frame["t"] == "snapshot" || frame["resumed"] == true {
            deliveries
                .lock()
                .subscribed
                .insert((user, query.to_owned()));
        }
        let now = clock::now();
        let entries = frame["rows"].as_array().or_else(|| frame["set"].as_array());
        for entry in entries.into_iter().flatten() {
            deliveries.receive(user, query, &entry["row"], now);
        }
    }
}

pub(super) fn query_name(scope: &str) -> &str {
    let query = scope.trim_start_matches("query:");
    query.split_once('?').map_or(query, |(name, _)| name)
}
