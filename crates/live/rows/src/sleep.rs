//! Disconnects from a database that nobody uses, so that a serverless one can suspend.
//!
//! ```text
//! Awake ── unused for `sleep_after` ──▶ Asleep ── a request ──▶ Waking
//!   ▲                                                             │
//!   └───────── the stream starts, fails or takes too long ────────┘
//! ```
//!
//! No result survives a sleep, so none can miss a change: each is read anew from the next stream,
//! as after a restart. Until then the matcher starts no reads, and requests wait.
//!
//! The server stays awake during an outage and while a declaration is disabled, because it must
//! notice the repair by itself.

use std::time::{Duration, Instant};

use source::Fault;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::fault;

/// Some providers need half a minute to resume a database.
pub(crate) const WAKE_TIME_MAX: Duration = Duration::from_secs(30);

/// The phase, and who needs the database.
#[derive(Debug)]
pub(crate) struct Sleep {
    after: Option<Duration>,
    state: watch::Sender<State>,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    /// The number of [`AwakeGuard`]s.
    guards: usize,
    used_at: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Awake,
    Asleep,
    Waking,
}

/// Prevents a sleep from beginning.
#[derive(Debug)]
pub struct AwakeGuard<'a> {
    sleep: &'a Sleep,
    /// False for background work, which does not restart the idle time.
    is_use: bool,
}

impl Sleep {
    pub(crate) fn new(after: Option<Duration>) -> Self {
        let state = State {
            phase: Phase::Awake,
            guards: 0,
            used_at: Instant::now(),
        };
        Self {
            after,
            state: watch::Sender::new(state),
        }
    }

    /// Ends a sleep, and waits until the stream runs or has failed. Cancel-safe.
    pub(crate) async fn wake(&self) -> Result<AwakeGuard<'_>, Fault> {
        let guard = self.start_waking();
        if self.after.is_some() {
            let awake = timeout(WAKE_TIME_MAX, self.reached(Phase::Awake));
            awake.await.map_err(|_| fault::unavailable())?;
        }
        Ok(guard)
    }

    /// Like [`wake`](Self::wake), without waiting.
    pub(crate) fn start_waking(&self) -> AwakeGuard<'_> {
        self.update(|state| {
            state.guards += 1;
            if state.phase == Phase::Asleep {
                state.phase = Phase::Waking;
            }
        });
        AwakeGuard {
            sleep: self,
            is_use: true,
        }
    }

    /// For background work, which must be skipped if this returns `None`.
    pub(crate) fn if_awake(&self) -> Option<AwakeGuard<'_>> {
        self.update(|state| state.guards += 1);
        let guard = AwakeGuard {
            sleep: self,
            is_use: false,
        };
        self.is_awake().then_some(guard)
    }

    pub(crate) fn is_awake(&self) -> bool {
        self.state.borrow().phase == Phase::Awake
    }

    pub(crate) const fn is_enabled(&self) -> bool {
        self.after.is_some()
    }

    pub(crate) fn end_waking(&self) {
        self.update(|state| state.phase = Phase::Awake);
    }

    /// Begins a sleep if the idle time has passed. `is_used` restarts that time.
    pub(crate) fn begin_if_idle(&self, is_used: bool) {
        self.update(|state| {
            let is_due = self
                .after
                .is_some_and(|after| state.used_at.elapsed() >= after);
            if is_used {
                state.used_at = Instant::now();
            } else if is_due && state.guards == 0 {
                state.phase = Phase::Asleep;
            }
        });
    }

    pub(crate) async fn reached(&self, phase: Phase) {
        let mut state = self.state.subscribe();
        let _ = state.wait_for(|state| state.phase == phase).await;
    }

    /// Does nothing on a server that never sleeps.
    fn update(&self, change: impl FnOnce(&mut State)) {
        if self.after.is_some() {
            self.state.send_if_modified(|state| {
                let phase = state.phase;
                change(state);
                state.phase != phase
            });
        }
    }
}

impl Drop for AwakeGuard<'_> {
    fn drop(&mut self) {
        self.sleep.update(|state| {
            state.guards -= 1;
            if self.is_use {
                state.used_at = Instant::now();
            }
        });
    }
}
