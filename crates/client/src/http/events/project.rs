//! Feeds a read model: every change once, in commit order per shard, with a checkpoint.
//!
//! The watch is opened first and only wakes the projection. Entries always come from reading the
//! log after the checkpoint, so catching up and following cannot overlap or leave a hole.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::sleep;
use tracing::warn;
use wire::Cursor;
use wire::events::{LogEntry, Omitted};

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
    /// The checkpoint of the last step. `checkpoint` also moves past pages that make no step.
    previous: Position,
    on_omitted: OnOmitted,
    watch: Option<EventWatch>,
    /// The shards that may have changes after the checkpoint.
    behind: VecDeque<usize>,
    /// Whether the last step was caught up.
    has_caught_up: bool,
    backoff: Backoff,
}

/// What a projection does at versions that were removed before it could read them.
#[derive(Clone, Copy, Debug)]
enum OnOmitted {
    Fail,
    Warn,
    Continue,
}

/// Changes to apply together.
#[derive(Debug)]
#[non_exhaustive]
pub struct Step {
    /// Changes of one shard, in commit order. An atomic append is never split.
    pub entries: Vec<LogEntry>,
    /// Versions that were trimmed or deleted before the projection could read them.
    pub omitted: Vec<Omitted>,
    /// The checkpoint that the step starts from. Apply the step only if that is the stored one, so
    /// that two workers cannot both apply it.
    pub previous: Position,
    /// The position after the step. Store it in the same transaction as the step's effects.
    pub checkpoint: Position,
    /// True if no further change is known. A step can have only this, or a newer checkpoint.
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
            previous: checkpoint.clone(),
            checkpoint,
            on_omitted: OnOmitted::Fail,
            watch: None,
            behind: VecDeque::new(),
            has_caught_up: false,
            backoff: Backoff::new(Duration::from_millis(250), Duration::from_secs(4)),
        }
    }
}

impl Projection {
    /// Continues past [`omitted`](Step::omitted) versions, with or without a warning in the log.
    /// By default, they fail the projection with [`ApiError::Omitted`].
    #[must_use]
    pub const fn warn_omitted(mut self, is_enabled: bool) -> Self {
        self.on_omitted = if is_enabled {
            OnOmitted::Warn
        } else {
            OnOmitted::Continue
        };
        self
    }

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
            let is_read = |cursor: &Cursor| {
                checkpoint.is_some_and(|it| it.epoch == cursor.epoch && it.seq >= cursor.seq)
            };
            let is_behind = match update {
                WatchUpdate::Change(change) => !is_read(&change.cursor),
                WatchUpdate::Gap { .. } => true,
                WatchUpdate::Heartbeat => {
                    !watch.position().0[watch.shard].as_ref().is_none_or(is_read)
                }
                WatchUpdate::Interrupted(error) => {
                    warn!(%error, "reconnecting to the event log");
                    false
                }
            };
            self.behind.extend(is_behind.then_some(watch.shard));
            return Ok(None);
        };
        let scope = &watch.scopes[shard];
        let since = self.checkpoint.0[shard].as_ref();
        let page = self.log.read_log(scope, since).await?;
        if let Some(first) = page.omitted.first() {
            match self.on_omitted {
                OnOmitted::Fail => return Err(ApiError::Omitted(first.clone())),
                OnOmitted::Warn => warn!("{}", describe_omitted(first)),
                OnOmitted::Continue => {}
            }
        }
        self.checkpoint.0[shard] = Some(page.cursor);
        self.behind.pop_front();
        if page.next.is_some() {
            // The watch is not read meanwhile, so the other shards get their turn regardless.
            let shards = watch.scopes.len();
            self.behind = (1..=shards).map(|turn| (shard + turn) % shards).collect();
        }
        let is_caught_up = self.behind.is_empty();
        let is_empty = page.batches.is_empty() && page.omitted.is_empty();
        // A checkpoint that stood still while other scopes change would expire.
        let has_progress = !self.has_caught_up || self.checkpoint != self.previous;
        if is_empty && !(is_caught_up && has_progress) {
            return Ok(None);
        }
        self.has_caught_up = is_caught_up;
        Ok(Some(self.step(page.batches, page.omitted)))
    }

    fn step(&mut self, entries: Vec<LogEntry>, omitted: Vec<Omitted>) -> Step {
        Step {
            entries,
            omitted,
            previous: std::mem::replace(&mut self.previous, self.checkpoint.clone()),
            checkpoint: self.checkpoint.clone(),
            is_caught_up: self.has_caught_up,
        }
    }
}

pub(crate) fn describe_omitted(omitted: &Omitted) -> String {
    let missed = if omitted.expired {
        "expired changes".to_owned()
    } else {
        format!("versions {} to {}", omitted.from, omitted.to)
    };
    format!(
        "a projection missed events that were trimmed or deleted, such as {missed} of `{}`; \
         handle `Step::omitted`, and call `warn_omitted(false)`",
        omitted.name
    )
}
