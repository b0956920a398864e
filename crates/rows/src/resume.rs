//! Stores and restores the histories of results, so that cursors survive a restart.

use std::sync::Arc;
use std::time::Duration;

use database::ResumeId;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::lock;
use crate::results::history::History;
use crate::routing::Id;
use crate::shared::Shared;

const SAVE_PAUSE_MIN: Duration = Duration::from_millis(10);
/// Removed results stay in memory until they are stored.
const SAVE_PAUSE_MAX: Duration = Duration::from_secs(2);
const SAVE_BYTES_PER_SECOND: f64 = 4e6;
/// A history is stored whole, even if one row has changed. A large one therefore counts this often.
const LARGEST_WEIGHT: usize = 10;
/// Histories per transaction, which are all in memory in their encoded form.
const SAVE_ENTRIES_MAX: usize = 1_024;

/// Returns the histories that exist, each with the position up to which it is complete.
pub(crate) async fn restore(
    shared: &Arc<Shared>,
    instances: &[(Id, ResumeId)],
) -> Vec<(Id, (History, u64))> {
    if instances.is_empty() {
        return Vec::new();
    }
    let shared = shared.clone();
    let load = move |(id, resume_id)| {
        let pending = shared.matcher(|matcher| matcher.unsaved.get(&resume_id).cloned());
        let saved = pending
            .map(|(output, _)| output.saved(false))
            .or_else(|| shared.store.load(&resume_id).ok()?)?;
        Some((id, (History::decode(&saved.data)?, saved.until)))
    };
    let instances = instances.to_vec();
    spawn_blocking(move || instances.into_iter().filter_map(load).collect())
        .await
        .unwrap_or_default()
}

/// Stores histories as they change, at a bounded rate. Delivery never waits for it.
pub(crate) async fn run_saves(shared: &Arc<Shared>) {
    loop {
        // Heartbeats advance cursors too, so the watermark is stored even if no result changes.
        let _ = timeout(Duration::from_secs(1), shared.has_unsaved.notified()).await;
        let shared = shared.clone();
        sleep(
            spawn_blocking(move || save(&shared))
                .await
                .unwrap_or_default(),
        )
        .await;
    }
}

/// Stores the changed histories, and returns the pause before the next call. Blocks.
pub(crate) fn save(shared: &Shared) -> Duration {
    let (stored, outdated) = &mut *lock(&shared.saved);
    let (unsaved, watermark) =
        shared.matcher(|it| (std::mem::take(&mut it.unsaved), it.watermark()));
    if unsaved.is_empty() && watermark == *stored {
        return Duration::ZERO;
    }
    let (mut unsaved, mut bytes) = (unsaved.into_iter(), 0);
    loop {
        let encoded = (unsaved.by_ref().take(SAVE_ENTRIES_MAX))
            .map(|(id, (output, is_live))| (id, Some(output.saved(is_live))));
        let entries: Vec<_> = outdated
            .iter()
            .map(|id| (*id, None))
            .chain(encoded)
            .collect();
        // The watermark vouches for every stored history, so only the last transaction raises it.
        let is_last = unsaved.len() == 0;
        let reached = watermark.min(if is_last { u64::MAX } else { *stored });
        if let Err(error) = shared.store.save(&entries, reached) {
            if outdated.is_empty() {
                warn!(%error, "cannot store resume data; subscribers will get snapshots instead");
            }
            outdated.extend(entries.iter().map(|(id, _)| *id));
            outdated.extend(unsaved.map(|(id, _)| id));
            return SAVE_PAUSE_MAX;
        }
        *stored = reached;
        outdated.clear();
        let saved = entries.iter().flat_map(|(_, it)| it);
        let sizes = saved.map(|saved| saved.data.len());
        bytes += sizes
            .clone()
            .sum::<usize>()
            .max(LARGEST_WEIGHT * sizes.max().unwrap_or(0));
        if is_last {
            break;
        }
    }
    Duration::from_secs_f64(bytes as f64 / SAVE_BYTES_PER_SECOND)
        .clamp(SAVE_PAUSE_MIN, SAVE_PAUSE_MAX)
}
