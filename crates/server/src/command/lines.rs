//! `tidings watch` over HTTP: any scope, as lines of JSON.
//!
//! It comes back by itself with the last position it was told, after the server's delay where it
//! gives one, and prints a gap where something was missed. What the server refuses ends it; what
//! may be over in a while does not, unless it is the very first answer.

use std::time::Duration;

use client::Backoff;
use client::http::HttpClient;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::sleep;
use wire::Cursor;

use super::failure::Failure;
use super::output::Output;
use crate::stderr::say;

/// The pauses before a dial, where the server named none.
const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// What is watched, and until when.
#[derive(Debug)]
pub(super) struct Wanted<'a> {
    pub(super) scopes: &'a [String],
    pub(super) since: Option<&'a Cursor>,
    /// Further query parameters.
    pub(super) options: Vec<(&'static str, String)>,
    pub(super) exit_after: Option<u64>,
    pub(super) until_caught_up: bool,
    pub(super) fail_on_gap: bool,
    pub(super) json: bool,
}

/// One line of a stream.
#[derive(Debug, Deserialize)]
struct Line<'a> {
    cursor: Option<String>,
    op: Option<String>,
    scope: Option<String>,
    #[serde(default)]
    name: String,
    version: Option<u64>,
    hash: Option<String>,
    agent: Option<String>,
    reason: Option<String>,
    retry_after_ms: Option<u64>,
    /// Of an event.
    event: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
    /// Of presence.
    kind: Option<String>,
    #[serde(borrow)]
    members: Option<&'a RawValue>,
    /// Of a snapshot, a patch or a channel's records.
    #[serde(rename = "type", default)]
    entity: String,
}

/// How a stream ended.
enum End {
    /// Everything that was asked for was printed.
    Done,
    /// It is to be opened again, after the server's delay if it gave one.
    Again(Option<Duration>),
}

/// Follows until what was asked for is printed, or the server refuses. Cancel-safe.
pub(super) async fn run(server: &HttpClient, wanted: &Wanted<'_>) -> Result<(), Failure> {
    let head = match wanted.until_caught_up {
        true => Some(head(server, wanted).await?),
        false => None,
    };
    let mut follower = Follower {
        wanted,
        output: Output::new(wanted.json),
        position: wanted.since.cloned(),
        head,
        changes_left: wanted.exit_after,
        is_greeted: false,
    };
    let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
    loop {
        let position = follower.position.clone();
        match follower.follow(server).await? {
            End::Done => return Ok(()),
            End::Again(delay) => {
                if follower.position != position {
                    backoff.reset();
                }
                sleep(delay.unwrap_or_else(|| backoff.pause())).await;
            }
        }
    }
}

struct Follower<'a> {
    wanted: &'a Wanted<'a>,
    output: Output,
    /// Everything up to here was told.
    position: Option<Cursor>,
    /// Where it ends, if it ends there.
    head: Option<Cursor>,
    changes_left: Option<u64>,
    /// A server took the watch once.
    is_greeted: bool,
}

impl Follower<'_> {
    /// Follows one stream to its end.
    async fn follow(&mut self, server: &HttpClient) -> Result<End, Failure> {
        let mut stream = match server
            .lines_with(
                self.wanted.scopes,
                self.position.as_ref(),
                &self.wanted.options,
            )
            .await
        {
            Ok(stream) => stream,
            Err(error) if self.is_greeted && error.is_transient() => {
                say!("tidings: {}; retrying", Failure::from(error));
                return Ok(End::Again(None));
            }
            Err(error) => return Err(error.into()),
        };
        let mut lines = 0_u64;
        loop {
            let Some(text) = stream.next().await else {
                return Ok(End::Again(None));
            };
            let Ok(line) = serde_json::from_slice::<Line<'_>>(&text) else {
                say!("tidings: malformed line from the server; reconnecting");
                return Ok(End::Again(None));
            };
            lines += 1;
            self.greet(&line);
            if let Some(end) = self.take(&line, &text, lines)? {
                return Ok(end);
            }
        }
    }

    fn greet(&mut self, line: &Line<'_>) {
        if !self.is_greeted {
            let scopes = self.wanted.scopes;
            let from = line.cursor.as_deref().unwrap_or_default();
            say!("tidings: watching {} from {from}", scopes.join(" "));
            self.is_greeted = true;
        }
    }

    /// Takes what a line says; gives the end, if it is one.
    fn take(&mut self, line: &Line<'_>, text: &[u8], lines: u64) -> Result<Option<End>, Failure> {
        let position = line.cursor.as_deref().and_then(|it| it.parse().ok());
        if position.is_some() {
            self.position = position;
        }
        match line.op.as_deref() {
            Some("beat" | "ended") => {}
            Some("closing") => {
                let delay = line.retry_after_ms.map(Duration::from_millis);
                return match (delay, line.reason.as_deref()) {
                    (None, Some("revoked")) => {
                        Err(Failure::unauthorised("permission to watch was revoked"))
                    }
                    _ => Ok(Some(End::Again(delay))),
                };
            }
            Some("gap") => {
                self.print(line, text)?;
                if self.wanted.fail_on_gap {
                    return Err(Failure::gap());
                }
            }
            _ => {
                self.print(line, text)?;
                let is_presence = line.kind.is_some();
                if let Some(left) = self.changes_left.as_mut().filter(|_| !is_presence) {
                    *left -= 1;
                }
            }
        }
        let is_done = self.changes_left == Some(0) || self.has_caught_up(line, lines);
        Ok(is_done.then_some(End::Done))
    }

    /// True once everything up to the head was told. A gap leaves nothing to tell, and so does a
    /// beat that isn't the first line: the server has nothing more.
    fn has_caught_up(&self, line: &Line<'_>, lines: u64) -> bool {
        let (Some(head), Some(position)) = (&self.head, &self.position) else {
            return false;
        };
        match line.op.as_deref() {
            _ if awaits_snapshot(self.wanted.scopes, position) => false,
            Some("gap") => true,
            Some("beat") if lines > 1 => true,
            _ => position.epoch != head.epoch || position.seq >= head.seq,
        }
    }

    fn print(&mut self, line: &Line<'_>, text: &[u8]) -> Result<(), Failure> {
        if self.output.is_json() {
            return self
                .output
                .line(&serde_json::from_slice::<&RawValue>(text)?, &[]);
        }
        let cursor = line.cursor.as_deref().unwrap_or_default();
        let version = line.version.map(|it| it.to_string()).unwrap_or_default();
        let data = line.data.map_or("null", RawValue::get);
        let members = line.members.map_or("[]", RawValue::get);
        let topic = line
            .scope
            .as_deref()
            .filter(|_| self.wanted.scopes.len() > 1)
            .unwrap_or_default();
        let fields: [&str; 6] = match (&line.op, &line.event, &line.kind) {
            (Some(op), _, _) if matches!(&**op, "snapshot" | "patch" | "records") => [
                cursor,
                op,
                &line.entity,
                &version,
                "",
                str::from_utf8(text).unwrap_or_default(),
            ],
            (Some(op), _, _) => [
                cursor,
                op,
                &line.name,
                &version,
                line.hash.as_deref().unwrap_or_default(),
                line.agent
                    .as_deref()
                    .or(line.reason.as_deref())
                    .unwrap_or_default(),
            ],
            (None, Some(event), _) => [cursor, "event", event, "", topic, data],
            (None, None, kind) => {
                let kind = kind.as_deref().unwrap_or_default();
                [cursor, "presence", kind, "", topic, members]
            }
        };
        self.output.line(&(), &fields)
    }
}

/// A query's stream is at sequence 0 until its snapshot arrives.
fn awaits_snapshot(scopes: &[String], position: &Cursor) -> bool {
    scopes.iter().any(|scope| wire::is_result_scope(scope)) && position.seq.get() == 0
}

/// The position at which a watch that begins now begins.
async fn head(server: &HttpClient, wanted: &Wanted<'_>) -> Result<Cursor, Failure> {
    let (scopes, mut options) = (wanted.scopes, wanted.options.clone());
    options.retain(|(name, _)| *name != "last");
    let mut stream = server.lines_with(scopes, None, &options).await?;
    while let Some(text) = stream.next().await {
        let line: Line<'_> = serde_json::from_slice(&text)?;
        if let Some(cursor) = line.cursor.and_then(|it| it.parse().ok())
            && !awaits_snapshot(scopes, &cursor)
        {
            return Ok(cursor);
        }
    }
    Err(Failure::no("the stream ended before sending a cursor"))
}
