//! A JetStream server that syncs every message, and a minimal publisher for it.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::process::free_tcp_port;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::PAYLOAD;
use crate::peers::servers::Running;

pub(super) const NAME: &str = "JetStream 2.15";

pub(super) async fn start(scratch: &Path) -> anyhow::Result<(Running, SocketAddr)> {
    let program = tools::catalog::find("nats").map_err(anyhow::Error::msg)?;
    let (address, config) = (free_tcp_port(), scratch.join("nats.conf"));
    let store = scratch.join("jetstream");
    let settings =
        format!("listen: {address}\njetstream {{ store_dir: {store:?}, sync_interval: always }}\n");
    std::fs::write(&config, settings)?;
    let mut command = Command::new(program);
    command.arg("-c").arg(config);
    let running = Running::start(vec![command], &scratch.join("nats.log"), address, address)?;
    create_stream(address, 1).await?;
    Ok((running, address))
}

/// Creates the stream that a [`Publisher`] appends to.
pub(super) async fn create_stream(server: SocketAddr, replicas: usize) -> anyhow::Result<()> {
    let stream = json!({
        "name": "orders", "subjects": ["orders.*"], "storage": "file", "num_replicas": replicas,
    });
    let mut admin = Publisher::connect(server, "admin").await?;
    admin
        .request("$JS.API.STREAM.CREATE.orders", "", &stream.to_string())
        .await?;
    Ok(())
}

pub(crate) struct Publisher {
    socket: BufReader<TcpStream>,
    inbox: String,
}

impl Publisher {
    pub(crate) async fn connect(server: SocketAddr, name: &str) -> anyhow::Result<Self> {
        let (mut socket, inbox) = (TcpStream::connect(server).await?, format!("inbox.{name}"));
        socket.set_nodelay(true)?;
        let greeting =
            format!("CONNECT {{\"verbose\":false,\"headers\":true}}\r\nSUB {inbox} 1\r\n");
        socket.write_all(greeting.as_bytes()).await?;
        Ok(Self {
            socket: BufReader::new(socket),
            inbox,
        })
    }

    /// Publishes to the order `id`, whose last message must be `expect`. Returns the new one.
    pub(super) async fn append(&mut self, id: u64, expect: u64) -> anyhow::Result<u64> {
        let header = format!("Nats-Expected-Last-Subject-Sequence: {expect}\r\n");
        let ack = self
            .request(&format!("orders.{id}"), &header, &PAYLOAD)
            .await?;
        ack["seq"].as_u64().context("no sequence number")
    }

    pub(crate) async fn request(
        &mut self,
        subject: &str,
        header: &str,
        body: &str,
    ) -> anyhow::Result<Value> {
        let (headers, inbox) = (format!("NATS/1.0\r\n{header}\r\n"), &self.inbox);
        let (len, total) = (headers.len(), headers.len() + body.len());
        let message = format!("HPUB {subject} {inbox} {len} {total}\r\n{headers}{body}\r\n");
        self.socket.write_all(message.as_bytes()).await?;
        let mut line = String::new();
        while !line.starts_with('{') {
            line.clear();
            ensure!(
                self.socket.read_line(&mut line).await? > 0,
                "NATS closed the connection"
            );
            if line.starts_with("PING") {
                self.socket.write_all(b"PONG\r\n").await?;
            }
        }
        let response: Value = serde_json::from_str(&line)?;
        ensure!(response["error"].is_null(), "{response}");
        Ok(response)
    }
}
