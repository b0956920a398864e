//! A node's connection to NATS.

use std::fmt;
use std::future::ready;
use std::io;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use async_nats::connection::State;
use async_nats::jetstream;
use async_nats::rustls;
use async_nats::{AuthError, Client, ConnectError, ConnectErrorKind, ConnectOptions, ServerAddr};
use mutex::lock;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::sync::RwLock;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::error::Error;
use crate::full::{Refusals, follow_stalls};
use crate::headroom::Growth;
use crate::permissions::Denials;
use crate::quota::Quota;
use crate::replicas::Audits;
use crate::{credentials, lease, log, random_id};

/// The first release whose atomic batches take message ids.
const VERSION_MIN: (i64, i64, i64) = (2, 12, 1);

/// How long one request may take before it is repeated.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause before a request is repeated.
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long start-up waits for JetStream to elect its leaders.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(45);

/// What is escaped in a subject token.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// How to reach NATS. The files are those of the NATS CLI's options with the same names.
#[derive(Clone, Default)]
pub struct Config {
    /// Comma-separated URLs, optionally with `USER:PASSWORD@` or `TOKEN@`.
    pub url: String,
    /// The prefix of every stream and subject. Nodes with the same name form a cluster.
    pub name: String,
    /// Copies of each new stream. The default is 3 if NATS is clustered, else 1.
    pub replicas: Option<usize>,
    /// The size of each new log that keeps all its records. Appends beyond it fail.
    pub shard_bytes: Option<u64>,
    /// The servers' `max_file_store`, which NATS does not report to clients.
    pub storage_bytes: Option<u64>,
    /// A credentials file. Like the other files, it is read for each connection.
    pub creds: Option<PathBuf>,
    /// A file with an NKey seed.
    pub nkey: Option<PathBuf>,
    /// Root certificates.
    pub tlsca: Option<PathBuf>,
    /// A client certificate and its key.
    pub tlscert: Option<(PathBuf, PathBuf)>,
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut config = f.debug_struct("Config");
        config.field("name", &self.name).finish_non_exhaustive()
    }
}

impl Config {
    /// Checks the URLs and the name, without I/O.
    pub fn check(&self) -> Result<(), Error> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        if !(1..=64).contains(&self.name.len()) || !self.name.bytes().all(is_plain) {
            let rule = "bus.name must be 1 to 64 letters, digits and hyphens";
            return Err(Error::Refused(rule.into()));
        }
        self.servers().map(drop)
    }

    fn servers(&self) -> Result<Vec<ServerAddr>, Error> {
        let urls = self.url.split(',').map(str::trim);
        let servers: Result<Vec<ServerAddr>, _> =
            urls.filter(|it| !it.is_empty()).map(str::parse).collect();
        let is_usable = |it: &ServerAddr| matches!(it.scheme(), "nats" | "tls");
        // The URL may hold a password, so the error does not repeat it.
        let rule = "bus.url must be a comma-separated list such as nats://HOST:4222 or \
                    tls://USER:PASSWORD@HOST:4222";
        let servers = servers.ok();
        let servers = servers.filter(|all| !all.is_empty() && all.iter().all(is_usable));
        servers.ok_or_else(|| Error::Refused(rule.into()))
    }

    /// Connects with TLS after the server's greeting, if at all, and failing that with TLS first.
    async fn dial(&self, node: &str, denials: &Arc<Denials>) -> Result<Client, Error> {
        let servers = self.servers()?;
        credentials::read(self, &servers[0], b"")?;
        let options = || self.options(&servers[0], node, denials.clone());
        let connected = match options().connect(servers.as_slice()).await {
            // A server with `handshake_first` sends no greeting until TLS is established.
            Err(first) if rejection(&first).is_none() => {
                let second = options().tls_first().connect(servers.as_slice()).await;
                second.map_err(|second| rejection(&second).map_or(first, |_| second))
            }
            connected => connected,
        };
        connected.map_err(|error| {
            let (host, port) = (servers[0].host(), servers[0].port());
            let explain = |fix| format!("connect to NATS at {host}:{port}: {error}; {fix}");
            match rejection(&error) {
                Some(fix) => Error::Refused(explain(fix)),
                None => Error::Unavailable(explain("check `bus.url`, and that NATS is running")),
            }
        })
    }

    fn options(&self, first: &ServerAddr, node: &str, denials: Arc<Denials>) -> ConnectOptions {
        let config = self.clone();
        let server = first.clone();
        let authenticate = move |nonce: Vec<u8>| {
            ready(credentials::read(&config, &server, &nonce).map_err(AuthError::new))
        };
        let mut options = ConnectOptions::with_auth_callback(authenticate)
            .name(format!("{}-{node}", self.name))
            .connection_timeout(REQUEST_TIMEOUT)
            .request_timeout(Some(REQUEST_TIMEOUT))
            .ping_interval(Duration::from_secs(2))
            .subscription_capacity(8192)
            .event_callback(move |event| {
                denials.observe(&event);
                ready(())
            })
            .reconnect_delay_callback(reconnect_delay);
        if let Some(path) = self.tlsca.clone() {
            options = options.add_root_certificates(path).require_tls(true);
        }
        if let Some((certificate, key)) = self.tlscert.clone() {
            options = options.add_client_certificate(certificate, key);
            options = options.require_tls(true);
        }
        options
    }
}

/// The JetStream API of a connection.
#[derive(Debug)]
pub struct JetStream {
    context: jetstream::Context,
    pub(crate) denials: Arc<Denials>,
}

impl Deref for JetStream {
    type Target = jetstream::Context;

    fn deref(&self) -> &Self::Target {
        &self.context
    }
}

/// A connection that reconnects by itself. Clones share it.
#[derive(Clone)]
pub struct Bus(pub(crate) Arc<Shared>);

pub(crate) struct Shared {
    client: Client,
    jetstream: JetStream,
    name: String,
    node: String,
    replicas: usize,
    pub(crate) shard_bytes: Option<u64>,
    pub(crate) storage_bytes: Option<u64>,
    pub(crate) logs: Mutex<Vec<Weak<log::Shared>>>,
    pub(crate) losses: AtomicU64,
    pub(crate) audits: Audits,
    pub(crate) refusals: Refusals,
    pub(crate) quotas: Mutex<Vec<Quota>>,
    pub(crate) growth: Growth,
    pub(crate) closing: CancellationToken,
    /// Each lease holds a read guard until it is released.
    pub(crate) leases: Arc<RwLock<()>>,
    /// Ends the tasks that hold a weak reference.
    _tasks: DropGuard,
}

impl fmt::Debug for Bus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Bus({}, node {})", self.name(), self.node())
    }
}

impl Bus {
    /// Connects, and checks that NATS is recent enough and has JetStream.
    pub async fn connect(config: &Config) -> Result<Self, Error> {
        config.check()?;
        let node = random_id().to_string();
        let denials = Arc::default();
        let client = config.dial(&node, &denials).await?;
        check_server(&client)?;
        let mut context = jetstream::new(client.clone());
        context.set_timeout(REQUEST_TIMEOUT);
        let jetstream = JetStream { context, denials };
        let is_clustered = client.server_info().cluster.is_some();
        let replicas = config.replicas.unwrap_or(if is_clustered { 3 } else { 1 });
        let leases = patiently(|| lease::open(&jetstream, &config.name, replicas)).await?;
        let dropped = CancellationToken::new();
        let bus = Self(Arc::new(Shared {
            client,
            jetstream,
            name: config.name.clone(),
            node,
            replicas: config.replicas.unwrap_or(leases.num_replicas),
            shard_bytes: config.shard_bytes,
            storage_bytes: config.storage_bytes,
            logs: Mutex::default(),
            losses: AtomicU64::new(0),
            audits: Audits::default(),
            refusals: Refusals::default(),
            quotas: Mutex::default(),
            growth: Growth::default(),
            closing: CancellationToken::new(),
            leases: Arc::default(),
            _tasks: dropped.clone().drop_guard(),
        }));
        let notices = bus.client().subscribe(bus.stall_subject()).await;
        let stalls = follow_stalls(Arc::downgrade(&bus.0), notices.map_err(Error::unavailable)?);
        tokio::spawn(dropped.run_until_cancelled_owned(stalls));
        Ok(bus)
    }

    /// The cluster's name.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// This node's id, which is new at every start.
    pub fn node(&self) -> &str {
        &self.0.node
    }

    /// The number of copies of each new stream.
    pub fn replicas(&self) -> usize {
        self.0.replicas
    }

    /// The client, for core NATS.
    pub fn client(&self) -> &Client {
        &self.0.client
    }

    /// The JetStream API.
    pub fn jetstream(&self) -> &JetStream {
        &self.0.jetstream
    }

    /// A subject of this cluster. Distinct tokens give distinct subjects, and never a wildcard.
    pub fn subject(&self, tokens: &[&str]) -> String {
        let mut subject = self.0.name.clone();
        for token in tokens {
            subject.push_str(if token.is_empty() { ".%" } else { "." });
            subject.extend(utf8_percent_encode(token, ESCAPED));
        }
        subject
    }

    /// The subjects on which NATS republishes the messages of the log `name`.
    pub(crate) fn live_subjects(&self, name: &str) -> String {
        self.subject(&["live", name]) + ".*"
    }

    /// Why this node is cut off from the cluster. A leader election alone does not count.
    pub fn problem(&self) -> Option<String> {
        if !self.is_connected() {
            return Some(Error::unavailable("not connected").to_string());
        }
        let logs: Vec<_> = lock(&self.0.logs).iter().flat_map(Weak::upgrade).collect();
        let mut outages = logs.iter().filter_map(|log| log.outage());
        outages.find(|it| it.is_prolonged()).map(|it| it.reason)
    }

    /// How many holes and new epochs this node has found in its logs.
    pub fn losses(&self) -> u64 {
        self.0.losses.load(Ordering::Relaxed)
    }

    /// Releases this node's leases, so that other nodes take over at once, and stops electing it.
    pub async fn close(&self) {
        self.0.closing.cancel();
        let _ = timeout(Duration::from_secs(1), self.0.leases.write()).await;
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.0.client.connection_state() == State::Connected
    }
}

/// The fix, if the connection failed because of a certificate or of the credentials.
fn rejection(error: &ConnectError) -> Option<&'static str> {
    const TLS: &str = "check `bus.tlsca`, `bus.tlscert` and `bus.tlskey`";
    match error.kind() {
        ConnectErrorKind::Authentication | ConnectErrorKind::AuthorizationViolation => {
            Some("check the credentials in `bus.url`, `bus.creds` or `bus.nkey`")
        }
        ConnectErrorKind::Tls => Some(TLS),
        // The client reports a failed handshake as an I/O error.
        _ => {
            let cause = std::error::Error::source(error)?.downcast_ref::<io::Error>()?;
            let cause = cause.get_ref()?.downcast_ref::<rustls::Error>()?;
            let speaks_tls = !matches!(cause, rustls::Error::InvalidMessage(_));
            speaks_tls.then_some(TLS)
        }
    }
}

/// Immediate at first, then up to a second, with jitter.
fn reconnect_delay(attempts: usize) -> Duration {
    let ceiling_ms = (attempts.saturating_sub(1) as u64 * 50).min(1000);
    Duration::from_millis(getrandom::u64().unwrap_or_default() % (ceiling_ms + 1))
}

fn check_server(client: &Client) -> Result<(), Error> {
    let (info, (major, minor, patch)) = (client.server_info(), VERSION_MIN);
    if !client.is_server_compatible(major, minor, patch) {
        return Err(Error::Refused(format!(
            "NATS {:?} is too old: upgrade to {major}.{minor}.{patch} or later, which can store \
             several messages atomically",
            info.version
        )));
    }
    if !info.jetstream {
        let fix = "JetStream is disabled on the NATS server: start it with `--jetstream`";
        return Err(Error::Refused(fix.into()));
    }
    Ok(())
}

/// Repeats `attempt` while NATS is unavailable, for as long as start-up may take.
pub(crate) async fn patiently<T, F: Future<Output = Result<T, Error>>>(
    attempt: impl Fn() -> F,
) -> Result<T, Error> {
    let deadline = Instant::now() + STARTUP_TIMEOUT;
    loop {
        match attempt().await {
            Err(Error::Unavailable(_)) if Instant::now() < deadline => sleep(RETRY_DELAY).await,
            result => return result,
        }
    }
}
