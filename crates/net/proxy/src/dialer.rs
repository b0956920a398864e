//! Opens TCP connections to one back end, and queues them while its listen backlog is full.
//!
//! A full backlog drops connection attempts silently, and the kernel repeats them after 1, 3 and
//! more seconds, all at once. Most of a burst would time out while the back end idles. An attempt
//! that takes much longer than the last successful one therefore joins a first-in, first-out queue,
//! of which only the head makes further attempts.
//!
//! A waiting request fails once the back end has accepted nothing for `connect_timeout`, and after
//! `head_timeout` in any case. A fixed limit on concurrent requests was rejected: it would throttle
//! large back ends, and slow responses would block the others.

use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};

use crate::counters::Counter;
use crate::limits::Limits;
use crate::origin::Origin;

/// Well above a round trip within a data centre, and below the time that a back end takes to work
/// off a small backlog.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(50);

/// The first attempt ends before the kernel's first retransmission, which would bypass the queue.
const FIRST_ATTEMPT: Duration = Duration::from_millis(900);

pub(crate) struct Dialer {
    /// Tokio's mutex is fair, so its waiters form the queue.
    queue: tokio::sync::Mutex<()>,
    last: Mutex<Success>,
    connect_timeout: Duration,
    wait_max: Duration,
}

/// The latest successful attempt.
struct Success {
    at: Instant,
    took: Duration,
}

impl Dialer {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            queue: tokio::sync::Mutex::default(),
            last: Mutex::new(Success {
                at: Instant::now(),
                took: Duration::ZERO,
            }),
            connect_timeout: limits.connect_timeout,
            wait_max: limits.head_timeout.max(limits.connect_timeout),
        }
    }

    /// Connects to `origin`, and increments `queued` if that has to wait. Cancel-safe.
    pub(crate) async fn connect(&self, origin: &Origin, queued: &Counter) -> io::Result<TcpStream> {
        let started = Instant::now();
        let resolving = lookup_host((origin.host.as_str(), origin.port));
        let addresses: Vec<_> = timeout(self.connect_timeout, resolving).await??.collect();
        // It continues beside the queue, because the back end may only be far away.
        let first = async {
            match self.attempt(&addresses, FIRST_ATTEMPT).await {
                Some(result) => result,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            result = first => result,
            result = self.retry(&addresses, queued) => result,
            () = self.expire(started) => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    async fn retry(&self, addresses: &[SocketAddr], queued: &Counter) -> io::Result<TcpStream> {
        sleep(self.retry_delay()).await;
        queued.add_one();
        let _head = self.queue.lock().await;
        let mut delay = self.retry_delay();
        loop {
            if let Some(result) = self.attempt(addresses, delay).await {
                return result;
            }
            delay = delay.saturating_mul(2);
        }
    }

    fn retry_delay(&self) -> Duration {
        (3 * self.last().took).clamp(RETRY_DELAY_MIN, FIRST_ATTEMPT)
    }

    /// Returns `None` if there is no result within `limit`.
    async fn attempt(
        &self,
        addresses: &[SocketAddr],
        limit: Duration,
    ) -> Option<io::Result<TcpStream>> {
        let started = Instant::now();
        let result = timeout(limit, TcpStream::connect(addresses)).await.ok()?;
        if result.is_ok() {
            let at = Instant::now();
            let took = at - started;
            *self.last() = Success { at, took };
        }
        Some(result)
    }

    /// Returns when a request that began to connect at `started` has waited too long.
    async fn expire(&self, started: Instant) {
        loop {
            let idle_since = self.last().at.saturating_duration_since(started);
            let limit = idle_since.saturating_add(self.connect_timeout);
            match limit.min(self.wait_max).checked_sub(started.elapsed()) {
                Some(left) if !left.is_zero() => sleep(left).await,
                _ => return,
            }
        }
    }

    fn last(&self) -> MutexGuard<'_, Success> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
