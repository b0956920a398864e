//! A minimal subscriber: an NDJSON stream, and the rows that a live query's frames describe.

use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;
use wire::Cursor;

/// A watch of one scope.
pub(crate) struct Ndjson {
    reader: BufReader<TcpStream>,
    line: Vec<u8>,
}

impl Ndjson {
    pub(crate) fn open(node: SocketAddr, scope: &str, since: Option<&Cursor>) -> io::Result<Self> {
        Self::open_as(None, node, scope, since)
    }

    pub(crate) fn open_as(
        token: Option<&str>,
        node: SocketAddr,
        scope: &str,
        since: Option<&Cursor>,
    ) -> io::Result<Self> {
        let bearer = token.map(|token| format!("authorization: Bearer {token}\r\n"));
        let bearer = bearer.unwrap_or_default();
        let mut stream = TcpStream::connect(node)?;
        stream.set_read_timeout(Some(Duration::from_millis(100)))?;
        let scope = scope.replace('?', "%3F").replace('=', "%3D");
        let since = since.map(|it| format!("&since={it}")).unwrap_or_default();
        let request = format!(
            "GET /v1/watch?scope={scope}{since} HTTP/1.1\r\nhost: localhost\r\n{bearer}\
             connection: close\r\naccept: application/x-ndjson\r\n\r\n"
        );
        stream.write_all(request.as_bytes())?;
        Ok(Self {
            reader: BufReader::new(stream),
            line: Vec::new(),
        })
    }

    /// The next frame or error body, or `None` if nothing arrives for a moment. Fails at the end.
    pub(crate) fn poll(&mut self) -> io::Result<Option<Value>> {
        loop {
            match self.reader.read_until(b'\n', &mut self.line) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
                Err(error) => return Err(error),
            }
            let line = std::mem::take(&mut self.line);
            if line.starts_with(b"HTTP/1.1 503") {
                return Err(io::Error::other("the node is unavailable"));
            }
            // Other lines are the response's headers.
            if line.starts_with(b"{") {
                return Ok(Some(serde_json::from_slice(&line)?));
            }
        }
    }
}

pub(crate) fn cursor_of(frame: &Value) -> Option<Cursor> {
    Some(frame["cursor"].as_str()?.parse().unwrap())
}

/// The keys and rows of a result, in order.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueryRows(Vec<(Value, Value)>);

impl QueryRows {
    /// Applies a snapshot or a patch. Panics if a patch does not fit the rows.
    pub(crate) fn apply(&mut self, frame: &Value) {
        let list = |name: &str| frame[name].as_array().cloned().unwrap_or_default();
        if frame["op"] == "snapshot" {
            let entry = |it: Value| (it["key"].clone(), it["row"].clone());
            self.0 = list("rows").into_iter().map(entry).collect();
        }
        for key in list("drop") {
            self.take(&key).expect("a dropped row exists");
        }
        for entry in list("set") {
            let (index, mut row) = self.take(&entry["key"]).unzip();
            for (column, value) in entry["row"].as_object().unwrap() {
                row.get_or_insert_default()[column] = value.clone();
            }
            let index = entry["at"].as_u64().map(|it| it as usize).or(index);
            let index = index.expect("a new row has a position");
            self.0.insert(index, (entry["key"].clone(), row.unwrap()));
        }
    }

    pub(crate) fn rows(&self) -> Vec<Value> {
        self.0.iter().map(|it| it.1.clone()).collect()
    }

    fn take(&mut self, key: &Value) -> Option<(usize, Value)> {
        let index = self.0.iter().position(|it| it.0 == *key)?;
        Some((index, self.0.remove(index).1))
    }
}
