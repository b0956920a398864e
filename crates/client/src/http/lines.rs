//! One NDJSON response of `/v1/watch`, read line by line.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::Request;
use hyper::body::Incoming;
use hyper::header::ACCEPT;
use tokio::time::{Instant, timeout, timeout_at};
use wire::Cursor;

use super::api::{ApiError, HttpClient, escaped};

/// The longest event or roster.
const LINE_LEN_MAX: usize = 4 << 20;

/// The longest query result, which is sent as one line.
pub(super) const RESULT_LEN_MAX: usize = 1 << 30;

/// Four heartbeats at the server's default interval.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// The lines of a stream.
#[derive(Debug)]
pub struct Lines {
    body: Incoming,
    buffer: BytesMut,
    len_max: usize,
    deadline: Instant,
}

impl HttpClient {
    /// Opens a stream of the changes after `since`. It does not reconnect.
    pub async fn lines(
        &self,
        scopes: &[String],
        since: Option<&Cursor>,
    ) -> Result<Lines, ApiError> {
        self.lines_with(scopes, since, &[]).await
    }

    /// Like [`lines`](Self::lines), with further query parameters, such as a channel's `last`.
    pub async fn lines_with(
        &self,
        scopes: &[String],
        since: Option<&Cursor>,
        options: &[(&str, String)],
    ) -> Result<Lines, ApiError> {
        let mut params: Vec<_> = scopes
            .iter()
            .map(|it| format!("scope={}", escaped(it)))
            .collect();
        params.extend(since.map(|since| format!("since={}", escaped(&since.to_string()))));
        params.extend(
            options
                .iter()
                .map(|(name, value)| format!("{name}={}", escaped(value))),
        );
        let path = format!("/v1/watch?{}", params.join("&"));
        let request = Request::get("/").header(ACCEPT, "application/x-ndjson");
        let response = timeout(SILENCE_MAX, self.send(&path, request, Bytes::new())).await;
        let is_query = scopes.iter().any(|scope| wire::is_result_scope(scope));
        let len_max = match is_query {
            true => RESULT_LEN_MAX,
            false => LINE_LEN_MAX,
        };
        let body = response.map_err(|_| ApiError::Disconnected)??.into_body();
        Ok(Lines::new(body, len_max))
    }
}

impl Lines {
    pub(super) fn new(body: Incoming, len_max: usize) -> Self {
        Self {
            body,
            buffer: BytesMut::new(),
            len_max,
            deadline: Instant::now() + SILENCE_MAX,
        }
    }

    /// The next line, or `None` if the stream has ended, failed or timed out. Cancel-safe.
    pub async fn next(&mut self) -> Option<BytesMut> {
        let mut searched = 0;
        loop {
            let found = self.buffer[searched..].iter().position(|it| *it == b'\n');
            if let Some(at) = found {
                let mut line = self.buffer.split_to(searched + at + 1);
                line.truncate(searched + at);
                return Some(line);
            }
            searched = self.buffer.len();
            if searched > self.len_max {
                return None;
            }
            let frame = timeout_at(self.deadline, self.body.frame()).await.ok()??;
            self.deadline = Instant::now() + SILENCE_MAX;
            if let Ok(piece) = frame.ok()?.into_data() {
                self.buffer.extend_from_slice(&piece);
            }
        }
    }
}
