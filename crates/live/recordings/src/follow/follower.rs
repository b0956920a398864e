//! Runs the [`Lifetime`] of one recording on the real clock.

use std::sync::Arc;
use std::time::Instant;

use matcher::{OutputGuard, Signal};
use mutex::lock;
use source::Fault;
use tokio::time::sleep_until;

use crate::id::RecordingId;
use crate::lifetime::{Action, Lifetime};
use crate::page::Page;
use crate::state::Shared;

/// The state of the task that follows a recording.
pub(crate) struct Follower<'a> {
    pub(crate) shared: &'a Arc<Shared>,
    pub(crate) scope: &'a str,
    pub(crate) id: RecordingId,
    pub(crate) page: &'a Page,
    pub(crate) lifetime: Lifetime,
    pub(crate) results: Vec<OutputGuard>,
}

/// Why a recording is no longer followed, other than a change.
pub(crate) enum Stop {
    /// Its statements have not come.
    Abandoned,
    Expired(Signal),
    Failed(Fault),
    /// It has no subscriber, and can get none.
    Forgotten,
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Failed(fault)
    }
}

impl<'a> Follower<'a> {
    pub(crate) fn new(
        shared: &'a Arc<Shared>,
        scope: &'a str,
        id: RecordingId,
        page: &'a Page,
    ) -> Self {
        let is_in_cluster = shared.peers.get().is_some();
        let now = Instant::now();
        let mut lifetime = Lifetime::new(id.age(), is_in_cluster, now);
        // A request that has outlasted a restart is rare, but all open pages are that old.
        if id.issued_at.as_millisecond() < shared.started_at_ms {
            lifetime.note_sent(now);
        }
        Self {
            shared,
            scope,
            id,
            page,
            lifetime,
            results: Vec::new(),
        }
    }

    /// Runs `work`, unless the recording stops first.
    pub(crate) async fn run<T>(&mut self, work: impl Future<Output = T>) -> Result<T, Stop> {
        tokio::select! {
            biased;
            output = work => Ok(output),
            stop = self.until_stop() => Err(stop),
        }
    }

    /// Waits until planning can be repeated after `fault`, or fails with that.
    pub(crate) async fn wait_to_retry(&mut self, fault: Fault) -> Result<(), Stop> {
        let retry_at = fault
            .retry_after
            .and_then(|_| self.lifetime.retry_at(Instant::now()));
        self.run(sleep_until(retry_at.ok_or(fault)?.into())).await
    }

    /// Performs each action when it is due. It can be cancelled.
    pub(crate) async fn until_stop(&mut self) -> Stop {
        loop {
            let now = Instant::now();
            while let Some(action) = self.lifetime.poll(now) {
                if let Some(stop) = self.perform(action, now) {
                    return stop;
                }
            }
            let due_at = self.lifetime.next_due();
            let has_subscribers = self.lifetime.has_subscribers();
            tokio::select! {
                () = sleep_until(due_at.unwrap_or(now).into()), if due_at.is_some() => {}
                () = self.page.wait_for_no_subscribers(), if has_subscribers => {
                    self.lifetime.note_no_subscribers(Instant::now());
                }
                () = self.page.wait_for_new_subscriber(), if !has_subscribers => {
                    self.lifetime.note_subscriber();
                }
            }
        }
    }

    fn perform(&mut self, action: Action, now: Instant) -> Option<Stop> {
        let shared = self.shared;
        match action {
            Action::AskPeers { is_repeat } => {
                if is_repeat {
                    self.page.acknowledge();
                }
                if lock(&shared.bodies).is_on_peer(self.id.key()) {
                    self.lifetime.note_sent(now);
                }
                shared.peers.get()?.request(&self.id.to_string());
            }
            Action::Abandon => return Some(Stop::Abandoned),
            Action::Expire(signal) => return Some(Stop::Expired(signal)),
            Action::ReleaseResults => self.results = Vec::new(),
            Action::Forget => {
                let reported_at = self.page.reported_at(now);
                if reported_at.is_some_and(|time| self.lifetime.keep_for_report(time, now)) {
                    return None;
                }
                // Subscribers join under this lock, so none is left on a page without a task.
                let mut following = lock(&shared.following);
                if self.page.has_no_subscribers() {
                    following.remove(self.scope);
                    return Some(Stop::Forgotten);
                }
                self.lifetime.note_subscriber();
            }
        }
        None
    }
}
