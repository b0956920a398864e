//! Stores and restores the histories of results, so that cursors survive a restart.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use database::{ResumeId, ResumeStore, Saved};
use matcher::{History, Id};
use mutex::lock;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::state::Core;

/// A transaction for each commit would take a sixth of the server's CPU. After a crash, the
/// subscribers of a result that has changed within this time get a snapshot.
const SAVE_PAUSE_MIN: Duration = Duration::from_millis(250);
/// Removed results stay in memory until they are stored.
const SAVE_PAUSE_MAX: Duration = Duration::from_secs(2);
const SAVE_BYTES_PER_SECOND: f64 = 4e6;
/// A history is stored whole, even if one row has changed. A large one therefore counts this often.
const LARGEST_WEIGHT: usize = 10;
/// Histories per transaction, which are all in memory in their encoded form.
const SAVE_ENTRIES_MAX: usize = 1_024;

/// Returns the histories that exist, each with the position up to which it is complete.
pub(crate) async fn restore(
    core: &Arc<Core>,
    instances: &[(Id, ResumeId)],
) -> Vec<(Id, (History, u64))> {
    if instances.is_empty() {
        return Vec::new();
    }
    let core = core.clone();
    let load = move |(id, resume_id)| {
        let pending = core.matcher(|matcher| matcher.unsaved().get(&resume_id).cloned());
        let saved = pending
            .map(|(output, _)| output.saved(false))
            .or_else(|| core.store.load(&resume_id).ok()?)?;
        Some((id, (History::decode(&saved.data)?, saved.until)))
    };
    let instances = instances.to_vec();
    spawn_blocking(move || instances.into_iter().filter_map(load).collect())
        .await
        .unwrap_or_default()
}

/// Stores histories as they change, at a bounded rate. Delivery never waits for it.
pub(crate) async fn run_saves(core: &Arc<Core>) {
    loop {
        // Heartbeats advance cursors too, so the watermark is stored even if no result changes.
        let _ = timeout(Duration::from_secs(1), core.has_unsaved.notified()).await;
        let core = core.clone();
        sleep(
            spawn_blocking(move || save(&core))
                .await
                .unwrap_or_default(),
        )
        .await;
    }
}

/// Stores the changed histories, and returns the pause before the next call. Blocks.
pub(crate) fn save(core: &Core) -> Duration {
    let progress = &mut *lock(&core.saved);
    let (unsaved, watermark) =
        core.matcher(|matcher| (matcher.take_unsaved(), matcher.watermark()));
    store_all(
        &*core.store,
        progress,
        unsaved,
        watermark,
        |(output, is_live)| output.saved(is_live),
    )
}

fn store_all<T>(
    store: &dyn ResumeStore,
    (stored, outdated): &mut (u64, BTreeSet<ResumeId>),
    unsaved: HashMap<ResumeId, T>,
    watermark: u64,
    encode: impl Fn(T) -> Saved,
) -> Duration {
    if unsaved.is_empty() && watermark == *stored {
        return Duration::ZERO;
    }
    let (mut unsaved, mut bytes) = (unsaved.into_iter(), 0);
    loop {
        let encoded = (unsaved.by_ref().take(SAVE_ENTRIES_MAX))
            .map(|(id, result)| (id, Some(encode(result))));
        let entries: Vec<_> = outdated
            .iter()
            .map(|id| (*id, None))
            .chain(encoded)
            .collect();
        // The watermark vouches for every stored history, so only the last transaction raises it.
        let is_last = unsaved.len() == 0;
        let reached = watermark.min(if is_last { u64::MAX } else { *stored });
        if let Err(error) = store.save(&entries, reached) {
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

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use database::Error;

    use super::*;

    /// Records how many entries each call stores and deletes, and its watermark. The second call
    /// fails.
    #[derive(Debug, Default)]
    struct RecordingStore(Mutex<Vec<(usize, usize, u64)>>);

    impl ResumeStore for RecordingStore {
        fn save(&self, entries: &[(ResumeId, Option<Saved>)], watermark: u64) -> Result<(), Error> {
            let stored = entries.iter().filter(|(_, saved)| saved.is_some()).count();
            let mut calls = self.0.lock().unwrap();
            calls.push((stored, entries.len() - stored, watermark));
            match calls.len() {
                2 => Err(Error::Locked),
                _ => Ok(()),
            }
        }

        fn load(&self, _: &ResumeId) -> Result<Option<Saved>, Error> {
            Ok(None)
        }
    }

    #[test]
    fn the_watermark_rises_only_once_every_changed_history_is_stored_or_deleted() {
        let store = RecordingStore::default();
        let mut progress = Default::default();
        let encode = |()| Saved {
            data: Vec::new(),
            until: 7,
            is_open: true,
        };
        for count in [2_500_u128, 1_100] {
            let changed = (0..count).map(|id| (id.to_le_bytes(), ())).collect();
            store_all(&store, &mut progress, changed, 7, encode);
        }
        assert_eq!(
            *store.0.lock().unwrap(),
            [(1_024, 0, 0), (1_024, 0, 0), (1_024, 1_476, 0), (76, 0, 7)]
        );
    }
}
