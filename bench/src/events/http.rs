//! A minimal HTTP/1.1 client, so that the load generator leaves the cores to the server.

use std::io::Write as _;
use std::net::SocketAddr;

use anyhow::ensure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::PAYLOAD;

pub(super) struct Appender {
    socket: TcpStream,
    body: String,
    buffer: Vec<u8>,
}

impl Appender {
    pub(super) async fn connect(server: SocketAddr) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(server).await?;
        socket.set_nodelay(true)?;
        let body = format!(r#"[{{"type":"noted","data":{}}}]"#, *PAYLOAD);
        Ok(Self {
            socket,
            body,
            buffer: Vec::new(),
        })
    }

    /// Appends one event to the order `id`, which must be at version `expect`.
    pub(super) async fn append(&mut self, id: u64, expect: u64) -> anyhow::Result<()> {
        let Self {
            socket,
            body,
            buffer,
        } = self;
        buffer.clear();
        write!(
            buffer,
            "POST /v1/events/acme/orders/{id}?expect={expect} HTTP/1.1\r\nhost: localhost\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        )?;
        socket.write_all(buffer).await?;
        buffer.clear();
        // Only the JSON body has a brace.
        while !buffer.ends_with(b"}") {
            ensure!(
                socket.read_buf(buffer).await? > 0,
                "the server closed the connection"
            );
        }
        ensure!(
            buffer.starts_with(b"HTTP/1.1 200"),
            "{}",
            String::from_utf8_lossy(buffer)
        );
        Ok(())
    }
}
