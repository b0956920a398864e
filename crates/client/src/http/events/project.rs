//! Feeds a read model: every change once, in commit order per shard, with a checkpoint.
//!
//! The watch is opened first and only wakes the projection. Entries always come from reading the
//! log after the checkpoint, so catching up and following cannot overlap or leave a hole.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use wire::events::LogEntry;

use super::super::api::ApiError;
use super::position::Position;
use super::requests::EventLog;
use super::watch::{EventWatch, WatchUpdate};
use crate::backoff::Backoff;

/// The changes of a scope from a checkpoint on. See [`EventLog::project`].
#[derive(Debug)]
pub struct Projection {
    log: EventLog,
    scope: String,
    checkpoint: Position,
    watch: Option<EventWatch>,
    /// The shards that may have changes after the checkpoint.
    behind: VecDeque<usize>,
    /// Whether the last step was caught up.
    has_caught_up: bool,
    backoff: Backoff,
}

/// Changes to apply together.
#[derive(Debug)]
#[non_exhaustive]
pub struct Step {
    /// Changes of one shard, in commit order. An atomic append is never split.
    pub entries: Vec<LogEntry>,
    /// The position after them. Store it in the same transaction as their effects.
    pub checkpoint: Position,
    /// True if no further change is known. A step that only reports this has no entries.
    pub is_caught_up: bool,
}

impl EventLog {
    /// Follows `scope` after `checkpoint`, or from the beginning if that is empty. Unless the scope
    /// names operations, the entries are its writes, trims and deletes.
    pub fn project(&self, scope: &str, checkpoint: Position) -> Projection {
        let ops = if scope.contains(";op=") {
            ""
        } else {
            ";op=write,trim,delete"
        };
        Projection {
            log: self.clone(),
            scope: format!("{scope}{ops}"),
            checkpoint,
            watch: None,
            behind: VecDeque::new(),
            has_caught_up: false,
            backoff: Backoff::new(Duration::from_millis(250), Duration::from_secs(4)),
        }
    }
}

impl Projection {
    /// Waits for the next changes. Cancel-safe.
    ///
    /// Fails on any error before the watch is open, and later only on a permanent one. The code
    /// `cursor-invalid` means that the log was replaced: rebuild from an empty checkpoint.
    pub async fn next(&mut self) -> Result<Step, ApiError> {
        loop {
            match self.advance().await {
                Ok(Some(step)) => return Ok(step),
                Ok(None) => self.backoff.reset(),
                Err(error) if error.is_transient() && self.watch.is_some() => {
                    warn!(%error, "cannot read the event log; retrying");
                    sleep(self.backoff.pause()).await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn advance(&mut self) -> Result<Option<Step>, ApiError> {
        let Some(watch) = &mut self.watch else {
            let watch = self.log.watch(&self.scope, Position::default()).await?;
            self.checkpoint.check_len(watch.scopes.len())?;
            self.checkpoint.0.resize(watch.scopes.len(), None);
            (self.behind, self.watch) = ((0..watch.scopes.len()).collect(), Some(watch));
            return Ok(None);
        };
        let Some(&shard) = self.behind.front() else {
            let update = watch.next().await?;
            let checkpoint = self.checkpoint.0[watch.shard].as_ref();
            match update {
                WatchUpdate::Change(change)
                    if checkpoint.is_some_and(|it| {
                        it.epoch == change.cursor.epoch && it.seq >= change.cursor.seq
                    }) => {}
                WatchUpdate::Change(_) | WatchUpdate::Gap { .. } => {
                    self.behind.push_back(watch.shard)
                }
                WatchUpdate::Interrupted(error) => warn!(%error, "reconnecting to the event log"),
                WatchUpdate::Heartbeat => {}
            }
            return Ok(None);
        };
        let page = self
            .log
            .read_log(&watch.scopes[shard], self.checkpoint.0[shard].as_ref())
            .await?;
        self.checkpoint.0[shard] = Some(page.cursor);
        self.behind.pop_front();
        if page.next.is_some() {
            // The watch is not read meanwhile, so the other shards get their turn regardless.
            let shards = watch.scopes.len();
            self.behind = (1..=shards).map(|turn| (shard + turn) % shards).collect();
        }
        let is_caught_up = self.behind.is_empty();
        let is_due = !page.batches.is_empty() || is_caught_up && !self.has_caught_up;
        if is_due {
            self.has_caught_up = is_caught_up;
        }
        Ok(is_due.then(|| Step {
            entries: page.batches,
            checkpoint: self.checkpoint.clone(),
            is_caught_up,
        }))
    }
}
