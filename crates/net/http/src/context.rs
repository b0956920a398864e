//! The state that the HTTP listeners of one server share.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::{Duration, Instant};

use auth::Authority;
use auth::jwt::Verifier;
use gate::{Phase, Rate, RateLimiter, Sender, Window, spread};
use hyper::Response;
use hyper::body::Body as _;
use jiff::Timestamp;
use prometheus_client::registry::Registry;
use quota::{Account, FairSemaphore, Memory, Network, Permit};
use source::{Access, Client, Code, Fault, Principal, RETRY_SOON};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use wire::deflate::Compressor;
use wire::limits::ATTACHMENT_LEN_MAX;

use crate::admission::{Admission, Admitted};
use crate::answer::Body;
use crate::deployment::Deployment;
use crate::limits::{ATTACHMENT_BYTES_MAX, Limit, Limits};
use crate::metrics::Metrics;
use crate::origin::{Origins, RefusalLog};
use crate::refusal::Refusal;
use crate::reserved;

/// Retries after an overload are spread over this time, since many clients are rejected at once.
pub(crate) const OVERLOAD_SPREAD: Duration = Duration::from_secs(4);

/// Streams leave one connection in this many free for requests and health checks, up to a maximum.
const SPARE_CONNECTIONS_DIVISOR: usize = 16;
const SPARE_CONNECTIONS_MAX: usize = 256;

/// How JSON web tokens are checked.
#[derive(Clone, Debug)]
pub struct WebTokens {
    /// Knows the keys.
    pub verifier: Arc<Verifier>,
    /// Told when a token was signed with an unknown key, so that whoever fetches keys may look
    /// again.
    pub unknown_key: Arc<Notify>,
}

/// The accepted ways to present a token, besides a capability token in `Authorization`.
#[derive(Debug)]
pub struct TokenSettings {
    /// JWT verification.
    pub web_tokens: Option<WebTokens>,
    /// The name of a cookie that holds a token.
    pub cookie: Option<String>,
    /// `?token=` on streams.
    pub in_query: bool,
    /// The names of the application's cookies that channels forward to authorisation endpoints.
    pub forwarded_cookies: BTreeSet<String>,
    /// True if a channel forwards tokens that this server does not know.
    pub forwards_tokens: bool,
}

/// Changes that long-lived connections react to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Signal {
    /// The revision of the grants.
    pub grants: u64,
    /// The progress of a shutdown.
    pub phase: Phase,
}

/// Limits, permissions, metrics and shutdown state.
#[derive(Debug)]
pub struct Context {
    /// Bytes of responses that may wait for their readers.
    answers: FairSemaphore,
    /// The same for attachments, including those that are being read.
    attachments: FairSemaphore,
    /// Tokens and protected paths.
    pub authority: Authority,
    /// Compresses large frames and responses.
    pub compressor: Arc<Compressor>,
    /// HTTP connections. A drain waits for them last.
    pub connections: TaskTracker,
    /// One permit for each connection that may be opened, on all listeners together.
    pub connection_slots: Arc<Semaphore>,
    /// Settings for proxies and health checks.
    pub deployment: Deployment,
    /// Readers and producers of finite streams. A drain gives them time to finish.
    pub finite: TaskTracker,
    /// Long-lived responses. A drain waits for them first.
    pub held: TaskTracker,
    /// The configured limits.
    pub limits: Limits,
    /// The `tidings_web_*` metrics.
    pub metrics: Metrics,
    /// The origins that CORS allows.
    pub origins: Origins,
    /// Proxied requests whose response has not ended. A drain keeps the API open for them.
    pub proxied: TaskTracker,
    /// Publishes each new [`Signal`].
    pub signal: watch::Sender<Signal>,
    /// When the server started.
    pub started: Instant,
    /// Cancelled at [`Phase::Stopping`]. Idle connections wait on this alone.
    pub stopping: CancellationToken,
    /// The memory budget of the process.
    pub memory: Memory,
    pub(crate) requests: FairSemaphore,
    pub(crate) tokens: TokenSettings,
    pub(crate) uploads: FairSemaphore,
    pub(crate) rates: RateLimiter,
    pub(crate) refused_origins: RefusalLog,
    /// Set before `stopping` is cancelled.
    is_stopping: AtomicBool,
    streams: Admission,
    tickets: AtomicU64,
    started_unix_ms: i64,
    clients: AtomicU64,
}

impl Context {
    /// Registers the metrics and subscribes to changes of the grants.
    pub fn new(
        limits: Limits,
        origins: Origins,
        authority: Authority,
        tokens: TokenSettings,
        memory: Memory,
        deployment: Deployment,
        registry: &mut Registry,
    ) -> Arc<Self> {
        let now = Instant::now();
        let rate = Rate {
            per_second: limits.rate_per_second,
            burst: limits.rate_burst,
        };
        let rates = RateLimiter::new(rate, limits.rate_addresses, now);
        if let Some(per_second) = deployment.backend_rate_per_second {
            rates.set_backend_rate(per_second);
        }
        let (grants, phase) = (authority.revision(), Phase::Serving);
        let context = Arc::new(Self {
            answers: FairSemaphore::new(limits.answer_bytes),
            attachments: FairSemaphore::new(ATTACHMENT_BYTES_MAX),
            authority,
            compressor: Arc::default(),
            connections: TaskTracker::new(),
            connection_slots: Arc::new(Semaphore::new(limits.connections)),
            deployment,
            finite: TaskTracker::new(),
            proxied: TaskTracker::new(),
            held: TaskTracker::new(),
            metrics: Metrics::register(registry),
            origins,
            signal: watch::Sender::new(Signal { grants, phase }),
            started: now,
            stopping: CancellationToken::new(),
            is_stopping: AtomicBool::new(false),
            requests: FairSemaphore::new(limits.requests),
            tokens,
            uploads: FairSemaphore::new(limits.uploads),
            streams: Admission::new(&limits.streams, memory.clone(), now),
            memory,
            rates,
            refused_origins: RefusalLog::default(),
            tickets: AtomicU64::new(0),
            started_unix_ms: Timestamp::now().as_millisecond(),
            clients: AtomicU64::new(0),
            limits,
        });
        // The authority outlives the listeners and must not keep them alive.
        let weak = Arc::downgrade(&context);
        context.authority.on_change(move || {
            if let Some(context) = weak.upgrade() {
                let grants = context.authority.revision();
                context.signal.send_modify(|signal| signal.grants = grants);
            }
        });
        context
    }

    /// Admits a long-lived response, unless the server is draining or overloaded.
    pub fn admit_stream(&self, address: IpAddr) -> Result<Admitted, Fault> {
        if let Phase::Closing(window) = self.phase() {
            self.metrics.refused(Limit::Draining);
            let after = window.returns_after(self.ticket());
            return Err(Fault::new(Code::Draining).retry_after(after));
        }
        self.admit_finite_stream(address)
    }

    /// Admits a response that ends by itself. A drain admits it too, because the backend has
    /// already begun the work.
    pub fn admit_finite_stream(&self, address: IpAddr) -> Result<Admitted, Fault> {
        let spare = SPARE_CONNECTIONS_MAX.min(self.limits.connections / SPARE_CONNECTIONS_DIVISOR);
        let admitted = if self.connection_slots.available_permits() < spare {
            Err(Refusal::Connections)
        } else {
            self.streams
                .admit(Account::address(address), Instant::now())
        };
        admitted.map_err(|refusal| {
            let after = RETRY_SOON + spread(self.ticket(), OVERLOAD_SPREAD);
            self.refuse(refusal).retry_after(after)
        })
    }

    /// Fails unless `account` may take more memory.
    pub fn admit_memory(&self, account: &Account) -> Result<(), Fault> {
        match self.memory.admits(account, 0) {
            true => Ok(()),
            false => Err(self.refuse(Refusal::Memory)),
        }
    }

    /// Waits until `response` fits the memory budget of responses. It counts until it is sent.
    ///
    /// Cancel-safe.
    pub async fn reserve(
        &self,
        account: Account,
        response: Response<Body>,
    ) -> Result<Response<Body>, Fault> {
        let permit = self
            .answer_permit(account, response.body().size_hint().lower())
            .await?;
        self.hold_until_sent(response, permit).await
    }

    /// Like [`reserve`](Self::reserve), but builds the response only when its expected length fits.
    ///
    /// Cancel-safe.
    pub async fn reserve_then(
        &self,
        account: Account,
        expected_len: u64,
        build: impl FnOnce() -> Response<Body>,
    ) -> Result<Response<Body>, Fault> {
        let permit = self.answer_permit(account.clone(), expected_len).await?;
        let response = build();
        if response.body().size_hint().lower() > 2 * expected_len {
            drop(permit);
            return self.reserve(account, response).await;
        }
        self.hold_until_sent(response, permit).await
    }

    /// Runs `read` once the largest attachment fits their budget. The response's actual length
    /// counts until it is sent.
    pub async fn reserve_attachment(
        &self,
        account: Account,
        read: impl Future<Output = Result<Response<Body>, Fault>>,
    ) -> Result<Response<Body>, Fault> {
        let permit = self
            .attachments
            .acquire_many(account, ATTACHMENT_LEN_MAX as u64);
        let mut permit = self.wait(permit, Refusal::AttachmentBytes).await?;
        let response = read.await?;
        permit.shrink_to(response.body().size_hint().lower());
        self.hold_until_sent(response, permit).await
    }

    /// Counts a refusal, and returns the caller's error.
    pub fn refuse(&self, refusal: Refusal) -> Fault {
        let (limit, code) = refusal.classify();
        self.metrics.refused(limit);
        let detail = refusal.describe(&self.limits, &self.memory, &self.rates);
        let mut fault = Fault::detailed(code, detail);
        fault.retry_after = fault.is_temporary().then_some(RETRY_SOON);
        fault
    }

    pub(crate) fn check_rate(&self, sender: Sender, address: IpAddr) -> Result<(), Fault> {
        match self
            .rates
            .take(sender, Network::of(address), Instant::now())
        {
            true => Ok(()),
            false => Err(self.refuse(Refusal::Rate(sender))),
        }
    }

    async fn answer_permit(&self, account: Account, len: u64) -> Result<Permit, Fault> {
        let permit = self.answers.acquire_many(account, len);
        self.wait(permit, Refusal::AnswerBytes).await
    }

    /// Waits for `permit` for as long as a request can take.
    pub(crate) async fn wait(
        &self,
        permit: impl Future<Output = Permit>,
        refusal: Refusal,
    ) -> Result<Permit, Fault> {
        let permit = timeout(self.limits.request_timeout, permit).await;
        permit.map_err(|_| self.refuse(refusal))
    }

    async fn hold_until_sent(
        &self,
        response: Response<Body>,
        permit: Permit,
    ) -> Result<Response<Body>, Fault> {
        let (head, body) = response.into_parts();
        let body = reserved::body(body, permit, self.limits.write_stall).await?;
        Ok(Response::from_parts(head, body))
    }

    /// A client with a new id.
    pub fn client(&self, principal: Principal) -> Client {
        let number = self.clients.fetch_add(1, Ordering::Relaxed);
        Client::new(&format!("{:x}-{number}", self.started_unix_ms), principal)
    }

    /// The current grants and time.
    pub fn access(&self) -> Access {
        let (grants, now) = (self.authority.current(), self.now());
        Access { grants, now }
    }

    /// The time that expiries are compared with.
    pub fn now(&self) -> Timestamp {
        Timestamp::now()
    }

    /// The progress of a shutdown.
    pub fn phase(&self) -> Phase {
        self.signal.borrow().phase
    }

    /// Advances a shutdown to `phase`.
    pub fn enter(&self, phase: Phase) {
        self.signal.send_modify(|signal| signal.phase = phase);
        if phase == Phase::Stopping {
            self.is_stopping.store(true, Ordering::Release);
            self.stopping.cancel();
        }
    }

    /// Waits for [`Phase::Stopping`]. Polling the token takes two locks that all connections share,
    /// so only the first poll does. The future must therefore stay in one task.
    pub(crate) async fn stopped(&self) {
        let (mut cancelled, mut is_registered) = (pin!(self.stopping.cancelled()), false);
        poll_fn(|cx| {
            if self.is_stopping.load(Ordering::Acquire) {
                Poll::Ready(())
            } else if std::mem::replace(&mut is_registered, true) {
                Poll::Pending
            } else {
                cancelled.as_mut().poll(cx)
            }
        })
        .await;
    }

    /// The window of a drain that starts at `now`.
    pub fn window(&self, now: Instant) -> Window {
        let (step, max) = (self.limits.closing_step, self.limits.closing_window_max);
        Window::new(now, self.held.len(), step, max)
    }

    /// The next input for [`spread`].
    pub fn ticket(&self) -> u64 {
        self.tickets.fetch_add(1, Ordering::Relaxed)
    }

    /// `duration`, shortened by up to a fifth.
    pub fn jittered(&self, duration: Duration) -> Duration {
        gate::jittered(self.ticket(), duration)
    }

    /// How long a client should wait before it reconnects after an ordinary disconnect.
    pub fn reconnect_delay(&self) -> Duration {
        RETRY_SOON + spread(self.ticket(), RETRY_SOON)
    }
}
