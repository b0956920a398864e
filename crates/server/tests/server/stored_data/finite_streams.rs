//! Reads stored finite streams through the proxy, which is the only way to their events.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::thread;

use serde::Deserialize;
use testkit::process::{ask, free_tcp_port};

use super::fixture;

/// One line of a fixture: what a release sent to the reader of a stream.
#[derive(Debug, Deserialize)]
struct Read {
    stream: String,
    last_id: String,
    status: u16,
    /// The fields of its events.
    lines: Vec<String>,
}

/// A backend that lets every request read the stream that its path names.
pub(crate) struct Backend {
    address: SocketAddr,
    proxy: SocketAddr,
}

impl Backend {
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            for mut socket in listener.incoming().map(Result::unwrap) {
                let lines = BufReader::new(&socket).lines().map(Result::unwrap);
                let request = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
                let name = &request[0].split(' ').nth(1).unwrap()[1..];
                let response = format!(
                    "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 0\r\n\
                     m0-hold: finite\r\nm0-channel: {name}\r\n\r\n"
                );
                socket.write_all(response.as_bytes()).unwrap();
            }
        });
        let proxy = free_tcp_port();
        Self { address, proxy }
    }

    /// The variables that put a server's proxy in front of it.
    pub(crate) fn environment(&self) -> Vec<(String, String)> {
        vec![
            ("TIDINGS_PROXY_LISTEN".into(), self.proxy.to_string()),
            (
                "TIDINGS_PROXY_TO".into(),
                format!("http://{}", self.address),
            ),
        ]
    }

    /// Repeats the reads of the fixture `name`. Each stream must have ended.
    pub(crate) fn assert_reads(&self, name: &str) {
        let reads = fixture(name);
        assert!(!reads.is_empty());
        for line in reads.lines() {
            let read: Read = serde_json::from_str(line).unwrap();
            let path = format!("/{}", read.stream);
            let header = format!("last-event-id: {}\r\n", read.last_id);
            let (status, body) = ask(self.proxy, "GET", &path, &header, "").unwrap();
            let is_field =
                |line: &&str| matches!(line.split(':').next(), Some("id" | "event" | "data"));
            assert_eq!(status, read.status, "{line}");
            assert_eq!(Vec::from_iter(body.lines().filter(is_field)), read.lines);
        }
    }
}
