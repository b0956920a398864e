//! Turns changes of the folder and the server into wake-ups. They are not queued, so a burst uses
//! no memory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Client, Notice};
use notify::{Config, Event, EventKindMask, RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use wire::{DocPath, DocumentScope};

use super::REFRESH_INTERVAL;
use super::folder::{DirectoryId, directory_id};
use crate::output::printable;
use crate::stderr::say;

/// The time without events after which a save is assumed to be complete.
const QUIET_PERIOD: Duration = Duration::from_millis(100);

/// The longest that continuous events can delay a pass.
const DEBOUNCE_MAX: Duration = Duration::from_secs(1);

/// The events of one folder.
pub(super) struct Events {
    root: PathBuf,
    watcher: Option<RecommendedWatcher>,
    /// The directory at `root` when watching was last attempted.
    watched: Option<DirectoryId>,
    has_warned: bool,
    signal: Arc<Signal>,
    /// The task that watches the server, if there is one.
    server_watch: JoinSet<()>,
}

#[derive(Default)]
struct Signal {
    changed: Notify,
    /// Events were lost or the root changed, so some directories may not be watched.
    is_broken: AtomicBool,
    has_server_changed: AtomicBool,
}

impl Events {
    pub(super) fn new(root: PathBuf) -> Self {
        Self {
            root,
            watcher: None,
            watched: None,
            has_warned: false,
            signal: Arc::default(),
            server_watch: JoinSet::new(),
        }
    }

    /// Also reports the changes below `prefix`. Without a watch, the periodic listing finds them.
    pub(super) fn watch_server(&mut self, client: Client, prefix: DocPath) {
        let scope = DocumentScope {
            path: prefix,
            subtree: true,
        };
        let signal = Arc::clone(&self.signal);
        let report = move || {
            signal.has_server_changed.store(true, Ordering::SeqCst);
            signal.changed.notify_one();
        };
        self.server_watch.spawn(async move {
            loop {
                if let Ok(mut watch) = client.watch(&scope, None).await {
                    // The last listing may be older than the watch.
                    report();
                    while let Ok(notice) = watch.next().await {
                        if !matches!(notice, Notice::Position(_)) {
                            report();
                        }
                    }
                }
                sleep(REFRESH_INTERVAL).await;
            }
        });
    }

    /// Returns true if the server has reported a change since the last call.
    pub(super) fn take_server_change(&self) -> bool {
        self.signal.has_server_changed.swap(false, Ordering::SeqCst)
    }

    /// Starts watching again if the watch may be incomplete, or if `force` is set.
    pub(super) fn ensure_watching(&mut self, force: bool) {
        let current = directory_id(&self.root);
        let is_broken = self.signal.is_broken.swap(false, Ordering::SeqCst);
        if !force && !is_broken && current == self.watched {
            return;
        }
        // The old watches count against the same kernel limit as the new ones.
        self.watcher = None;
        self.watched = current;
        match self.watch() {
            Ok(watcher) => self.watcher = Some(watcher),
            Err(error) if current.is_some() && !self.has_warned => {
                self.has_warned = true;
                let error = printable(&error.to_string());
                say!("tidings: cannot watch the folder, so it is polled instead: {error}");
            }
            Err(_) => {}
        }
    }

    /// Returns false if changes can be found only by polling.
    pub(super) fn is_watching(&self) -> bool {
        self.watcher.is_some()
    }

    /// Waits for the end of a burst of events, or for `pause` if none starts.
    pub(super) async fn wait(&self, pause: Duration) {
        let changed = || self.signal.changed.notified();
        if timeout(pause, changed()).await.is_ok() {
            let quiet = async { while timeout(QUIET_PERIOD, changed()).await.is_ok() {} };
            _ = timeout(DEBOUNCE_MAX, quiet).await;
        }
    }

    fn watch(&self) -> notify::Result<RecommendedWatcher> {
        let (root, signal) = (self.root.clone(), Arc::clone(&self.signal));
        // Without the mask, the scan's own reads would cause events.
        let config = Config::default()
            .with_event_kinds(EventKindMask::CORE)
            .with_follow_symlinks(false);
        let mut watcher =
            RecommendedWatcher::new(move |event| signal.handle(&root, event), config)?;
        watcher.watch(&self.root, RecursiveMode::Recursive)?;
        Ok(watcher)
    }
}

impl Signal {
    fn handle(&self, root: &Path, event: notify::Result<Event>) {
        let is_hidden = |path: &PathBuf| {
            let mut names = path.strip_prefix(root).into_iter().flatten();
            names.any(|name| name.as_encoded_bytes().starts_with(b"."))
        };
        match event {
            Ok(event) if !event.need_rescan() && event.paths.iter().all(|path| path != root) => {
                if event.paths.iter().all(is_hidden) {
                    return;
                }
            }
            _ => self.is_broken.store(true, Ordering::SeqCst),
        }
        self.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use notify::EventKind;
    use notify::event::Flag;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lost_events_cause_a_pass_and_a_new_watch_and_hidden_files_cause_neither() {
        let at = |path: &str| Ok(Event::new(EventKind::Any).add_path(path.into()));
        let overflow = Ok(Event::new(EventKind::Other).set_flag(Flag::Rescan));
        for (event, wakes, is_broken) in [
            (at("/.home/notes/a.md"), true, false),
            (at("/.home/notes/.git/index"), false, false),
            (at("/.home/notes"), true, true),
            (overflow, true, true),
            (Err(notify::Error::generic("failed")), true, true),
        ] {
            let signal = Signal::default();
            signal.handle(Path::new("/.home/notes"), event);
            let woke = timeout(QUIET_PERIOD, signal.changed.notified()).await;
            let found = (woke.is_ok(), signal.is_broken.into_inner());
            assert_eq!(found, (wakes, is_broken));
        }
    }
}
