//! JSON-RPC messages on stdin and stdout, one per line.

use std::io::{self, BufRead, Read, Write};

use client::http::ApiError;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::failure::Failure;
use crate::stderr::say;

/// The server's limit for one message.
const LINE_BYTES_MAX: u64 = 8 << 20;

const NO_ENDPOINT: &str = "the server has no MCP endpoint at this URL; give --url or TIDINGS_URL \
                           without /mcp, and check that the server is recent enough to serve MCP";

const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const INTERNAL_ERROR: i32 = -32603;

/// Yields the requests and notifications until stdin ends, and responds to invalid lines itself.
pub(super) fn read_messages() -> mpsc::Receiver<Value> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || -> io::Result<()> {
        let (mut stdin, mut line) = (io::stdin().lock(), Vec::new());
        while (&mut stdin)
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut line)?
            > 0
        {
            if line.len() as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
                stdin.skip_until(b'\n')?;
                reject(
                    INVALID_REQUEST,
                    &format!("the message exceeds {LINE_BYTES_MAX} bytes"),
                );
            } else if parse(&line).is_some_and(|it| sender.blocking_send(it).is_err()) {
                break;
            }
            line.clear();
        }
        Ok(())
    });
    receiver
}

fn parse(line: &[u8]) -> Option<Value> {
    let line = line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line);
    match serde_json::from_slice::<Value>(line) {
        Ok(message) if message["method"].is_string() => return Some(message),
        Ok(_) => reject(INVALID_REQUEST, "expected an object with a `method`"),
        Err(_) if line.trim_ascii().is_empty() => {}
        Err(error) => reject(
            PARSE_ERROR,
            &format!("expected one JSON object per line: {error}"),
        ),
    }
    None
}

fn reject(code: i32, message: &str) {
    write(&json!({ "jsonrpc": "2.0", "id": null, "error": { "code": code, "message": message } }));
}

pub(super) fn respond(id: &Value, result: Result<Value, ApiError>) {
    let (member, value) = match result {
        Ok(result) => ("result", result),
        Err(ApiError::Rpc(error)) => ("error", error),
        Err(error) => {
            // Hosts show the error to the model, and stderr in their log.
            let message = match error.code() {
                // The bridge uses no sessions, so only the route can be missing.
                Some("not-found") => NO_ENDPOINT.to_owned(),
                _ => Failure::from(error).with_fix(),
            };
            say!("tidings: {message}");
            (
                "error",
                json!({ "code": INTERNAL_ERROR, "message": message }),
            )
        }
    };
    write(&json!({ "jsonrpc": "2.0", "id": id, member: value }));
}

/// Blocks while the host does not read. If the host has gone, the end of stdin stops the bridge.
pub(super) fn write(message: &Value) {
    let _ = io::stdout().write_all(format!("{message}\n").as_bytes());
}
