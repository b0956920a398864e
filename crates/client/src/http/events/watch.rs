//! A watch that merges one stream per shard, and resumes them after an interruption.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use serde::Deserialize;
use tokio::time::{Instant, sleep_until};
use wire::Cursor;

use super::super::api::ApiError;
use super::super::lines::Lines;
use super::messages::Notification;
use super::position::Position;
use super::requests::EventLog;
use crate::backoff::Backoff;

/// Notifications of a scope. It reads from the server only while [`next`](Self::next) is awaited.
#[derive(Debug)]
pub struct EventWatch {
    log: EventLog,
    /// One for each shard.
    pub(super) scopes: Vec<String>,
    position: Position,
    /// One for each shard, or none.
    streams: Vec<Lines>,
    /// The gaps that streams began with, and their positions.
    gaps: VecDeque<(usize, Cursor, String)>,
    /// The shard of the last update. The next one is polled first.
    pub(super) shard: usize,
    backoff: Backoff,
    retry_at: Instant,
}

/// What a watch received.
#[derive(Debug)]
#[non_exhaustive]
pub enum WatchUpdate {
    /// An aggregate changed.
    Change(Notification),
    /// A cursor is not a position in its shard, so the watch continues from that shard's head.
    Gap {
        /// The index of the cursor in the position.
        shard: usize,
        /// `epoch` or `ahead`.
        reason: String,
    },
    /// Nothing changed, but the position may have advanced.
    Heartbeat,
    /// A shard's stream failed, so all were closed. The next call resumes them, and misses nothing.
    Interrupted(ApiError),
}

#[derive(Deserialize)]
struct Frame {
    op: String,
    cursor: Cursor,
    #[serde(default)]
    reason: String,
    retry_after_ms: Option<u64>,
}

impl EventLog {
    /// Watches `scope` after `since`, or from now if that is empty. Every later change is delivered
    /// once this has returned. Cancel-safe.
    pub async fn watch(&self, scope: &str, since: Position) -> Result<EventWatch, ApiError> {
        let scope = format!("events:{}", scope.strip_prefix("events:").unwrap_or(scope));
        let mut watch = EventWatch {
            log: self.clone(),
            scopes: vec![scope.clone()],
            position: since,
            streams: Vec::new(),
            gaps: VecDeque::new(),
            shard: 0,
            backoff: Backoff::new(Duration::from_millis(250), Duration::from_secs(4)),
            retry_at: Instant::now(),
        };
        if let Err(error) = watch.connect().await {
            let shards = error
                .integer("num_shards")
                .filter(|_| matches!(error.integer("number"), Some(9001 | 9002)));
            watch.scopes = (0..shards.ok_or(error)?)
                .map(|shard| format!("{scope};shard={shard}"))
                .collect();
            watch.connect().await?;
        }
        Ok(watch)
    }
}

impl EventWatch {
    /// Everything up to here was returned. Store it to resume later.
    pub const fn position(&self) -> &Position {
        &self.position
    }

    /// True if everything up to `head`, a position of the same scope, was returned.
    pub fn has_reached(&self, head: &Position) -> bool {
        let seq = |cursor: &Option<Cursor>| cursor.as_ref().map(|it| it.seq);
        let mut pairs = self.position.0.iter().zip(&head.0);
        self.gaps.is_empty() && pairs.all(|(own, head)| seq(own) >= seq(head))
    }

    /// Waits for the next update. Fails only on a permanent error, such as a loss of permission.
    /// Cancel-safe.
    pub async fn next(&mut self) -> Result<WatchUpdate, ApiError> {
        match self.receive().await {
            Ok(update) => Ok(update),
            Err(error) => {
                self.streams.clear();
                self.retry_at = self.retry_at.max(Instant::now() + self.backoff.pause());
                if error.is_transient() {
                    Ok(WatchUpdate::Interrupted(error))
                } else {
                    Err(error)
                }
            }
        }
    }

    async fn receive(&mut self) -> Result<WatchUpdate, ApiError> {
        if self.streams.is_empty() {
            sleep_until(self.retry_at).await;
            self.connect().await?;
        }
        if let Some((shard, cursor, reason)) = self.gaps.pop_front() {
            (self.shard, self.position.0[shard]) = (shard, Some(cursor));
            return Ok(WatchUpdate::Gap { shard, reason });
        }
        let line = self.next_line().await.ok_or(ApiError::Disconnected)?;
        let (frame, shard): (Frame, _) = (serde_json::from_slice(&line)?, self.shard);
        let update = match &*frame.op {
            "create" | "write" | "trim" | "delete" => {
                WatchUpdate::Change(serde_json::from_slice(&line)?)
            }
            "gap" => WatchUpdate::Gap {
                shard,
                reason: frame.reason,
            },
            "closing" => {
                // If the watch was revoked, the next request returns the reason.
                self.position.0[shard] = Some(frame.cursor);
                self.retry_at =
                    Instant::now() + Duration::from_millis(frame.retry_after_ms.unwrap_or(0));
                return Err(ApiError::Closed(frame.reason));
            }
            _ => WatchUpdate::Heartbeat,
        };
        self.position.0[shard] = Some(frame.cursor);
        self.backoff.reset();
        Ok(update)
    }

    /// The next line of any stream, taking the shards in turn. `None` if a stream has ended.
    async fn next_line(&mut self) -> Option<bytes::BytesMut> {
        let (count, first) = (self.streams.len(), self.shard + 1);
        let mut lines: Vec<_> = self
            .streams
            .iter_mut()
            .map(|it| Box::pin(it.next()))
            .collect();
        let (shard, line) = poll_fn(|cx| {
            let mut shards = (first..first + count).map(|turn| turn % count);
            let ready = shards.find_map(|shard| match lines[shard].as_mut().poll(cx) {
                Poll::Ready(line) => Some((shard, line)),
                Poll::Pending => None,
            });
            ready.map_or(Poll::Pending, Poll::Ready)
        })
        .await;
        self.shard = shard;
        line
    }

    /// Opens every stream and waits for its first line. Changes nothing unless all succeed.
    async fn connect(&mut self) -> Result<(), ApiError> {
        let (mut streams, mut gaps, mut position) = (Vec::new(), VecDeque::new(), Vec::new());
        for (shard, scope) in self.scopes.iter().enumerate() {
            let since = self.position.0.get(shard).cloned().flatten();
            let mut stream = self
                .log
                .0
                .lines(std::slice::from_ref(scope), since.as_ref())
                .await?;
            let first: Frame =
                serde_json::from_slice(&stream.next().await.ok_or(ApiError::Disconnected)?)?;
            streams.push(stream);
            if first.op == "gap" {
                gaps.push_back((shard, first.cursor, first.reason));
                position.push(since);
            } else {
                position.push(Some(first.cursor));
            }
        }
        self.position.check_len(position.len())?;
        (self.streams, self.gaps, self.position) = (streams, gaps, Position(position));
        Ok(())
    }
}
