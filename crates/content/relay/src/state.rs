//! The state that the follower task shares with readers, and the detection of outages.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use auth::Authority;
use documents::{Change, Outage, Unavailable};
use feed::Feed;
use mutex::lock;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use wire::{ContentHash, Epoch, Seq};

use crate::Config;
use crate::reader::Reader;
use crate::recent::Recent;
use crate::upstream::{Error, Upstream};

/// How long a new subscription waits for the relay to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(8);

/// A relay is not ready after this fraction of the grace period without a confirmation.
const UNREADY_DIVISOR: u32 = 3;

const MONITOR_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) config: Config,
    /// Random, and different after each restart.
    pub(crate) id: String,
    pub(crate) authority: Authority,
    pub(crate) upstream: Upstream,
    pub(crate) runtime: Handle,
    pub(crate) stop: CancellationToken,
    pub(crate) feed: Feed<Change>,
    pub(crate) reader: Reader,
    pub(crate) recent: Mutex<Recent>,
    pub(crate) info: Mutex<Info>,
    pub(crate) wants_bodies: AtomicBool,
    /// Counts the requests to catch up, and wakes the follower for them.
    pub(crate) requested: AtomicU64,
    pub(crate) wake: Notify,
    /// The number of those requests that are complete.
    pub(crate) completed: watch::Sender<u64>,
    pub(crate) outage: ArcSwapOption<Outage>,
    pub(crate) counters: Counters,
    liveness: Mutex<Liveness>,
}

/// What the upstream server last reported.
#[derive(Debug, Default)]
pub(crate) struct Info {
    pub(crate) chain: Vec<String>,
    pub(crate) origin: Option<String>,
    pub(crate) documents: usize,
    /// The hash of the permissions that are installed.
    pub(crate) permissions: Option<ContentHash>,
    /// The last change that the cache has seen. It is ahead of the feed while a batch is published.
    pub(crate) invalidated: Seq,
}

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) reads: AtomicU64,
    pub(crate) read_errors: AtomicU64,
    pub(crate) interruptions: AtomicU64,
    pub(crate) gaps: AtomicU64,
}

#[derive(Debug)]
struct Liveness {
    /// The relay has all changes and permissions up to this time.
    confirmed: Instant,
    /// The last failure since then.
    error: Option<Error>,
    /// True after a failure that retrying does not fix, which has no grace period.
    is_rejected: bool,
}

impl State {
    pub(crate) fn new(config: Config, authority: Authority) -> Self {
        let mut random = [0; 6];
        getrandom::fill(&mut random).expect("the system provides random bytes");
        let id = Epoch::from_random(random);
        Self {
            id: id.to_string(),
            authority,
            upstream: Upstream::new(&config),
            runtime: Handle::current(),
            stop: CancellationToken::new(),
            feed: Feed::new(id, Seq::ZERO, config.ring_len),
            reader: Reader::new(config.cache_bytes),
            recent: Mutex::new(Recent::new(config.ring_len)),
            info: Mutex::default(),
            wants_bodies: AtomicBool::new(false),
            requested: AtomicU64::new(0),
            wake: Notify::new(),
            completed: watch::Sender::new(0),
            outage: ArcSwapOption::empty(),
            counters: Counters::default(),
            liveness: Mutex::new(Liveness {
                confirmed: Instant::now(),
                error: None,
                is_rejected: false,
            }),
            config,
        }
    }

    /// Waits until the relay has the changes and permissions that the origin had at the call.
    /// Concurrent callers share one upstream request. Cancel-safe.
    pub(crate) async fn catch_up(&self) -> Result<(), Unavailable> {
        self.check_available()?;
        let request = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        self.wake.notify_one();
        let mut completed = self.completed.subscribe();
        let is_over = |count: &u64| *count >= request || self.outage.load().is_some();
        let waiting = tokio::time::timeout(CATCH_UP_TIMEOUT, completed.wait_for(is_over));
        if matches!(waiting.await, Ok(Ok(count)) if *count >= request) {
            return Ok(());
        }
        let reason = "the relay could not catch up with its upstream server";
        Err(Unavailable::Unreachable(reason.to_owned()))
    }

    /// Fails during an outage, so that requests do not wait for a server that is known to be down.
    pub(crate) fn check_available(&self) -> Result<(), Unavailable> {
        match &*self.outage.load() {
            Some(outage) => Err(Unavailable::Unreachable(outage.reason.to_string())),
            None => Ok(()),
        }
    }

    /// Records that the relay has everything up to the time `at`, and completes `requests`.
    pub(crate) fn confirm(&self, at: Instant, requests: u64) {
        *lock(&self.liveness) = Liveness {
            confirmed: at,
            error: None,
            is_rejected: false,
        };
        self.update_outage();
        self.completed.send_replace(requests);
    }

    pub(crate) fn record_failure(&self, error: Error) {
        let mut liveness = lock(&self.liveness);
        if liveness.error.is_none() {
            self.counters.interruptions.fetch_add(1, Ordering::Relaxed);
        }
        liveness.is_rejected |= !matches!(error, Error::Transient(_));
        liveness.error = Some(error);
        drop(liveness);
        self.update_outage();
    }

    /// Detects outages while the follower waits for a response. Never returns. Cancel-safe.
    pub(crate) async fn monitor(&self) {
        loop {
            tokio::time::sleep(MONITOR_INTERVAL).await;
            self.update_outage();
        }
    }

    fn update_outage(&self) {
        let (liveness, upstream) = (lock(&self.liveness), &self.config.upstream);
        let (age, grace) = (liveness.confirmed.elapsed(), self.config.outage_grace);
        let outage = (liveness.is_rejected || age >= grace / UNREADY_DIVISOR).then(|| {
            let cause = liveness.error.as_ref().map(Error::to_string);
            let cause = cause
                .as_deref()
                .unwrap_or("no response, or the relay is lagging");
            Arc::new(Outage {
                reason: format!("cannot follow mark://{upstream}: {cause}").into(),
                ends_subscriptions: liveness.is_rejected || age >= grace,
            })
        });
        let previous = self.outage.swap(outage.clone());
        match &outage {
            _ if outage == previous => return,
            Some(outage) if previous.is_some_and(|it| it.reason == outage.reason) => {}
            Some(outage) => tracing::warn!("{}", outage.reason),
            None => tracing::info!(%upstream, "following the upstream server again"),
        }
        // Wakes the callers of `catch_up`.
        self.completed.send_modify(|_| {});
    }
}
