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

use std::convert::Infallible;
use std::time::{Duration, Instant};

use database::Error;
use matcher::Matcher;
use source::Fault;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::fault;
use crate::service::Rows;
use crate::shared::Shared;

/// Some providers need half a minute to resume a database.
const WAKE_TIME_MAX: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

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
enum Phase {
    Awake,
    Asleep,
    Waking,
}

/// Prevents a sleep from beginning.
#[derive(Debug)]
pub(crate) struct AwakeGuard<'a> {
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

    /// Begins a sleep if the idle time has passed. `is_used` restarts that time.
    fn begin_if_idle(&self, is_used: bool) {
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

    async fn reached(&self, phase: Phase) {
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

impl Rows {
    /// True while the database is disconnected for lack of use, or is being connected again.
    pub fn is_asleep(&self) -> bool {
        !self.0.sleep.is_awake()
    }

    /// Connects to a sleeping database, and plans the declarations again. Cancel-safe.
    pub async fn wake(&self) -> Result<(), Fault> {
        self.0.sleep.wake().await.map(drop)
    }
}

impl Shared {
    /// Runs beside a stream. Completes when a sleep has begun, and the stream must be dropped.
    pub(crate) async fn fall_asleep(&self) {
        if self.sleep.after.is_none() {
            return std::future::pending().await;
        }
        if timeout(WAKE_TIME_MAX, self.sleep.reached(Phase::Awake))
            .await
            .is_err()
        {
            let error = format!("the database did not wake in {} s", WAKE_TIME_MAX.as_secs());
            self.matcher(|matcher| {
                if !matcher.is_running() {
                    self.status
                        .send_modify(|status| status.error = Some(Error::Unavailable(error)));
                    self.end_waking(matcher);
                }
            });
        }
        while self.sleep.is_awake() {
            sleep(POLL_INTERVAL).await;
            let is_healthy = self.stream().is_ok_and(|stream| {
                stream.schema.locked == 0 && stream.schema.disabled().is_empty()
            });
            // Under the matcher's lock, so that no result is acquired in between.
            self.matcher(|matcher| {
                let is_used = matcher.used_queries().next().is_some();
                let is_needed = !is_healthy || !matcher.is_running() || is_used;
                // Work that is left for the outbox belongs to a request, so it counts as use.
                self.sleep
                    .begin_if_idle(is_needed || !self.outbox.is_settled());
                if !self.sleep.is_awake() {
                    matcher.set_suspended(true);
                    matcher.fail_all(&fault::unavailable());
                }
            });
        }
    }

    /// Keeps the database disconnected until a request needs it.
    pub(crate) async fn stay_asleep(&self) {
        info!("no subscribers or requests; disconnecting from the database");
        self.metrics.connected.set(0);
        self.metrics.asleep.set(1);
        tokio::select! {
            () = self.sleep.reached(Phase::Waking) => {}
            never = self.keep_disconnected() => match never {},
        }
        self.metrics.asleep.set(0);
    }

    /// Also closes what the end of the stream, or an operator's request, has left in a pool.
    async fn keep_disconnected(&self) -> Infallible {
        loop {
            self.database.disconnect();
            sleep(4 * POLL_INTERVAL).await;
        }
    }

    /// Lets requests and reads continue, with a running stream or as in any outage.
    pub(crate) fn end_waking(&self, matcher: &mut Matcher) {
        matcher.set_suspended(false);
        self.sleep.update(|state| state.phase = Phase::Awake);
    }
}
