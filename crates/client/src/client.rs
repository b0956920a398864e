//! The handle on one server: its address, the token, whom to trust, and the tries of a request.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use wire::{DocPath, Metadata, Request, Response, Status, Verb, attachment};

use crate::address::ServerAddress;
use crate::backoff::Backoff;
use crate::cache::Cache;
use crate::error::{Error, Refusal, RequestError};
use crate::exchange::{AnswerError, DEADLINE, ExchangeError, exchange};
use crate::failover::Failover;
use crate::http::HttpUrl;
use crate::http::documents::DocumentApi;
use crate::pool::{Key, Pool};
use crate::trust::Trust;

/// How often a request is sent at most.
pub(crate) const TRIES_MAX: u32 = 5;

/// Between two tries of a request that got no answer; jittered by half.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Before a request that was refused as one too many; doubled each time. A server's bucket refills
/// tens of requests in a second.
const RATE_PAUSE: Duration = Duration::from_millis(250);

/// A handle on one server. Clones are cheap and share its connections.
///
/// Every method may be called from any task of a Tokio runtime. A dropped (cancelled) call resets
/// its stream. Reads have then had no effect; a write may have landed or not.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

struct Shared {
    keys: Failover<Key>,
    /// Replaces the QUIC connections.
    http: Option<DocumentApi>,
    token: Option<String>,
    pool: Pool,
    cache: Option<Cache>,
    patience: Duration,
}

/// What a [`Client`] is made of.
#[derive(Clone)]
pub struct Builder {
    server: ServerAddress,
    fallbacks: Vec<ServerAddress>,
    trust: Trust,
    token: Option<String>,
    pool: Option<Pool>,
    cache: Option<Cache>,
    patience: Duration,
}

impl Builder {
    /// Adds another node of the same cluster. When a node fails, requests and watches move to the
    /// next. A write is repeated there under the same rules as on a single server.
    #[must_use]
    pub fn fallback(mut self, server: ServerAddress) -> Self {
        self.fallbacks.push(server);
        self
    }

    /// Sends `token` with every request. Without one only what is public can be done.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Decides which certificates are accepted; the system's roots if this isn't called.
    #[must_use]
    pub fn trust(mut self, trust: Trust) -> Self {
        self.trust = trust;
        self
    }

    /// Shares the connections of `pool` instead of having own ones.
    #[must_use]
    pub fn pool(mut self, pool: &Pool) -> Self {
        self.pool = Some(pool.clone());
        self
    }

    /// Keeps answers in `cache` and asks for what changed alone.
    #[must_use]
    pub fn cache(mut self, cache: Cache) -> Self {
        self.cache = Some(cache);
        self
    }

    /// Gives each try of a request this long for its answer; 10 s if this isn't called.
    #[must_use]
    pub const fn patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// The client. Nothing is dialled before the first request.
    pub fn build(self) -> Client {
        self.over_http(None)
    }

    pub(crate) fn over_http(self, http: impl Into<Option<DocumentApi>>) -> Client {
        let key = |server| Key {
            server,
            trust: self.trust.clone(),
        };
        Client {
            shared: Arc::new(Shared {
                http: http.into(),
                keys: Failover::new(key(self.server), self.fallbacks.into_iter().map(key)),
                token: self.token,
                pool: self.pool.unwrap_or_default(),
                cache: self.cache,
                patience: self.patience,
            }),
        }
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("server", &self.server)
            .field("trust", &self.trust)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Begins a client of `server`.
    pub const fn builder(server: ServerAddress) -> Builder {
        Builder {
            server,
            fallbacks: Vec::new(),
            trust: Trust::Roots,
            token: None,
            pool: None,
            cache: None,
            patience: DEADLINE,
        }
    }

    /// The server in use.
    pub fn server(&self) -> &ServerAddress {
        &self.key().server
    }

    /// The connections.
    pub fn pool(&self) -> &Pool {
        &self.shared.pool
    }

    /// Says goodbye on every connection of the pool. See [`Pool::close`].
    pub async fn close(&self) {
        self.shared.pool.close().await;
    }

    /// Asks the server for the URL of its HTTP listener. Returns `None` if HTTP is off or the
    /// server does not say. The host is a loopback address if only that reaches the listener, and
    /// otherwise an unspecified address. Cancel-safe.
    pub async fn http_listener(&self) -> Result<Option<HttpUrl>, Error> {
        let request = Request::new(Verb::Fetch, "/health").with("details", "true");
        let response = self.ask(&request).await?;
        match response.metadata.get("http") {
            Some(url) => Ok(Some(
                url.parse()
                    .map_err(|_| self.lie(AnswerError::Key("http")))?,
            )),
            None if response.status == Status::RateLimited => Err(Refusal::of(&response).into()),
            None => Ok(None),
        }
    }

    /// Sends a read that has no method of its own, with the token and the usual retries. A status
    /// other than `ok` is an error. Cancel-safe.
    pub async fn send_read(&self, mut request: Request) -> Result<Response, Error> {
        if let Some(token) = self.token() {
            request.metadata.set("auth", token);
        }
        self.ask_for_ok(&request).await
    }

    pub(crate) fn http(&self) -> Option<&DocumentApi> {
        self.shared.http.as_ref()
    }

    pub(crate) fn key(&self) -> &Key {
        self.shared.keys.current().1
    }

    /// Runs `attempt` on each server in turn, until one may have received the request. After any
    /// failure, the next request starts with the next server.
    pub(crate) async fn with_failover<'a, T, F: Future<Output = Result<T, ExchangeError>>>(
        &'a self,
        attempt: impl Fn(&'a Key) -> F,
    ) -> Result<T, ExchangeError> {
        let (keys, mut failure) = (&self.shared.keys, ExchangeError::NoStream);
        for (index, key) in keys.candidates() {
            failure = match attempt(key).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            keys.mark_failed(index);
            if !failure.is_unbegun() {
                break;
            }
        }
        Err(failure)
    }

    pub(crate) fn token(&self) -> Option<&str> {
        self.shared.token.as_deref()
    }

    pub(crate) fn patience(&self) -> Duration {
        self.shared.patience
    }

    pub(crate) fn cache(&self) -> Option<&Cache> {
        self.shared.cache.as_ref()
    }

    /// A request with the token.
    pub(crate) fn request(&self, verb: Verb, path: &str) -> Request {
        let mut metadata = Metadata::new();
        if let Some(token) = self.token() {
            metadata.set("auth", token);
        }
        if verb == Verb::Fetch && attachment::is_attachment_or_version(path) {
            metadata.set(attachment::KEY, "true");
        }
        Request {
            metadata,
            ..Request::new(verb, path.to_owned())
        }
    }

    /// Sends a request that may be repeated and gives its answer, whatever its status.
    pub(crate) async fn ask(&self, request: &Request) -> Result<Response, Error> {
        let bytes = request.encode().map_err(RequestError::from)?;
        let mut tries = Tries::new();
        loop {
            let answer = self.send(request, bytes.clone()).await;
            match tries.after(&answer) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return answer.map_err(|error| self.failed(error)),
            }
        }
    }

    /// Sends a request once. `encoded` is its Mark encoding.
    pub(crate) async fn send(
        &self,
        request: &Request,
        encoded: Bytes,
    ) -> Result<Response, ExchangeError> {
        let shared = &self.shared;
        match &shared.http {
            Some(http) => Box::pin(http.exchange(request, shared.patience)).await,
            None => {
                let len_max = request.response_len_max();
                let attempt =
                    |key| exchange(&shared.pool, key, encoded.clone(), len_max, shared.patience);
                self.with_failover(attempt).await
            }
        }
    }

    /// Sends a request that may be repeated; an answer other than `ok` is an error.
    pub(crate) async fn ask_for_ok(&self, request: &Request) -> Result<Response, Error> {
        match self.ask(request).await? {
            response if response.status == Status::Ok => Ok(response),
            response => Err(Refusal::of(&response).into()),
        }
    }

    pub(crate) fn failed(&self, error: ExchangeError) -> Error {
        Error::of_exchange(self.server(), error)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("server", self.server())
            .finish_non_exhaustive()
    }
}

/// The tries that a request has left, and the pauses between them.
pub(crate) struct Tries {
    left: u32,
    failures: Backoff,
    refusals: Backoff,
}

impl Tries {
    pub(crate) fn new() -> Self {
        Self {
            left: TRIES_MAX - 1,
            failures: Backoff::new(RETRY_PAUSE, RETRY_PAUSE),
            refusals: Backoff::new(RATE_PAUSE, RATE_PAUSE * 16),
        }
    }

    /// The pause before the next try; `None` if `answer` stands. A request that was refused as one
    /// too many was not carried out, so even a write may be sent again.
    pub(crate) fn after(&mut self, answer: &Result<Response, ExchangeError>) -> Option<Duration> {
        let pause = match answer {
            Ok(response) if response.status == Status::RateLimited => &mut self.refusals,
            Err(error) if error.is_passing() => &mut self.failures,
            Ok(_) | Err(_) => return None,
        };
        self.left = self.left.checked_sub(1)?;
        Some(pause.pause())
    }
}

/// The path of one version of `path`.
pub(crate) fn version_path(path: &DocPath, version: u64) -> String {
    format!("{path}/v{version}")
}
