//! One back end: its connections, how much it has to do, and whether it can be reached.
//!
//! Nothing asks a back end how it is. One that could not be reached is passed over for a while
//! that grows with each failure; when it is over, one request tries again for all.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::connection::Connection;
use crate::counters::Counters;
use crate::dialer::Dialer;
use crate::lane::{Company, Lane};
use crate::limits::Limits;
use crate::origin::Origin;
use crate::shared::Shared;

/// How long a back end is passed over after one failure; each further one doubles it.
const PAUSE: Duration = Duration::from_secs(1);

/// Doublings of the pause: 32 s is soon enough for a back end that returns.
const DOUBLINGS_MAX: u32 = 5;

/// How often unused connections are looked through. Those that a back end closed hold a
/// descriptor until then.
const SWEEP: Duration = Duration::from_secs(1);

/// How a back end is.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Which.
    pub origin: Arc<str>,
    /// Attempts to connect that failed since the last that did not.
    pub failures: u32,
    /// True while it gets requests only if no other back end can take them.
    pub is_passed_over: bool,
    /// Requests that it has not finished answering.
    pub pending: usize,
    /// Unused connections to it.
    pub idle: usize,
}

/// One back end.
pub(crate) struct BackEnd {
    pub(crate) origin: Origin,
    pub(crate) counters: Arc<Counters>,
    pub(crate) dialer: Dialer,
    begun: Instant,
    failures: AtomicU32,
    /// Milliseconds from the beginning to the next attempt.
    paused_until_ms: AtomicU64,
    pending: AtomicUsize,
    /// The last one used goes first, so that those too many grow old.
    idle: Mutex<Vec<Parked>>,
    /// Connections that have room for more than one request.
    shared: Mutex<Vec<Arc<Shared>>>,
    /// True if connections to it can be shared, as far as is known.
    is_sharing: AtomicBool,
    /// Held by the request that opens a shared connection, for all that wait for one.
    pub(crate) opening: tokio::sync::Mutex<()>,
    idle_max: usize,
    idle_timeout: Duration,
    /// True while a task looks after the unused connections.
    is_swept: AtomicBool,
}

/// A connection that nobody uses.
struct Parked {
    connection: Box<Connection>,
    since: Instant,
}

/// A request's share of a back end: the back end has it to do until this is dropped.
pub(crate) struct Turn(Arc<BackEnd>);

impl BackEnd {
    pub(crate) fn new(origin: Origin, limits: &Limits, counters: Arc<Counters>) -> Self {
        let may_share = origin.is_http2 || origin.tls_name.is_some();
        Self {
            origin,
            counters,
            dialer: Dialer::new(limits),
            begun: Instant::now(),
            failures: AtomicU32::new(0),
            paused_until_ms: AtomicU64::new(0),
            pending: AtomicUsize::new(0),
            idle: Mutex::default(),
            shared: Mutex::default(),
            is_sharing: AtomicBool::new(may_share),
            opening: tokio::sync::Mutex::default(),
            idle_max: limits.idle_connections,
            idle_timeout: limits.idle_connection_timeout,
            is_swept: AtomicBool::new(false),
        }
    }

    pub(crate) fn pending(&self) -> usize {
        self.pending.load(Ordering::Relaxed)
    }

    /// True while others should be asked instead.
    pub(crate) fn is_passed_over(&self) -> bool {
        self.failures.load(Ordering::Relaxed) > 0
            && self.elapsed_ms() < self.paused_until_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn begin(self: &Arc<Self>) -> Turn {
        self.pending.fetch_add(1, Ordering::Relaxed);
        // While one tries whether it is back, the others keep away.
        if self.failures.load(Ordering::Relaxed) > 0 {
            self.pause();
        }
        Turn(self.clone())
    }

    /// Attempts to connect that failed since the last that did not.
    pub(crate) fn failures(&self) -> u32 {
        self.failures.load(Ordering::Relaxed)
    }

    pub(crate) fn is_sharing(&self) -> bool {
        self.is_sharing.load(Ordering::Relaxed)
    }

    /// Notes a new connection, and keeps one that has room for others.
    pub(crate) fn reached(self: &Arc<Self>, lane: &Lane, company: Company) {
        self.failures.store(0, Ordering::Relaxed);
        let seat = match lane {
            Lane::Own(_) => None,
            Lane::Shared(seat) => Some(seat),
        };
        if company == Company::Welcome {
            self.is_sharing.store(seat.is_some(), Ordering::Relaxed);
        }
        if let Some(seat) = seat {
            self.shared().push(seat.connection());
            self.keep_sweeping();
        }
    }

    pub(crate) fn missed(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        self.pause();
    }

    fn pause(&self) {
        let failures = self.failures.load(Ordering::Relaxed);
        let pause = PAUSE * (1 << failures.saturating_sub(1).min(DOUBLINGS_MAX));
        let pause_ms = u64::try_from(pause.as_millis()).unwrap_or(u64::MAX);
        let until = self.elapsed_ms().saturating_add(pause_ms);
        self.paused_until_ms.store(until, Ordering::Relaxed);
    }

    fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Something open that can carry a request.
    pub(crate) fn take(&self, company: Company) -> Option<Lane> {
        if company == Company::Welcome {
            let seat = self.shared().iter().find_map(Shared::take);
            if let Some(seat) = seat {
                return Some(Lane::Shared(Arc::new(seat)));
            }
        }
        self.take_idle().map(Lane::Own)
    }

    /// The connection that was used last, unless it is too old: then so are the others. Whether it
    /// is still open shows when it is used, before a request is written.
    fn take_idle(&self) -> Option<Box<Connection>> {
        let parked = self.idle().pop()?;
        let is_young = parked.since.elapsed() < self.idle_timeout;
        is_young.then_some(parked.connection)
    }

    /// Keeps a connection for the next request, if it can take one and there is room.
    pub(crate) fn park(self: &Arc<Self>, mut connection: Box<Connection>) {
        if !connection.is_free() {
            return;
        }
        let since = Instant::now();
        let mut idle = self.idle();
        if idle.len() < self.idle_max {
            idle.push(Parked { connection, since });
        }
        drop(idle);
        self.keep_sweeping();
    }

    fn keep_sweeping(self: &Arc<Self>) {
        if !self.is_swept.load(Ordering::Relaxed) {
            self.start_sweeping();
        }
    }

    fn start_sweeping(self: &Arc<Self>) {
        // A body may be dropped where the runtime is gone already.
        let Ok(runtime) = Handle::try_current() else {
            return;
        };
        if !self.is_swept.swap(true, Ordering::Relaxed) {
            runtime.spawn(sweep(Arc::downgrade(self)));
        }
    }

    /// Closes connections that are too old or were closed by the back end; true if any are left.
    fn drop_stale(&self) -> bool {
        let mut shared = self.shared();
        shared.retain(|shared| shared.is_open() && !shared.is_idle_for(self.idle_timeout));
        let mut idle = self.idle();
        idle.retain_mut(|parked| {
            parked.since.elapsed() < self.idle_timeout && parked.connection.is_free()
        });
        // Under the locks, so that what is kept next starts another sweep.
        let is_wanted = !idle.is_empty() || !shared.is_empty();
        self.is_swept.store(is_wanted, Ordering::Relaxed);
        is_wanted
    }

    pub(crate) fn health(&self) -> Health {
        Health {
            origin: self.origin.text(),
            failures: self.failures.load(Ordering::Relaxed),
            is_passed_over: self.is_passed_over(),
            pending: self.pending(),
            idle: self.idle().len(),
        }
    }

    fn shared(&self) -> MutexGuard<'_, Vec<Arc<Shared>>> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Parked>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Looks after the unused connections as long as there are any.
async fn sweep(back_end: Weak<BackEnd>) {
    loop {
        sleep(SWEEP).await;
        let is_wanted = back_end.upgrade().is_some_and(|one| one.drop_stale());
        if !is_wanted {
            return;
        }
    }
}

impl Turn {
    pub(crate) fn back_end(&self) -> &Arc<BackEnd> {
        &self.0
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.0.pending.fetch_sub(1, Ordering::Relaxed);
    }
}
