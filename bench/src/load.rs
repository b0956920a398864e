//! The load: connections with watches, and writers, all in this process.
//!
//! A writer puts the time of sending into the write's `agent`, which every event carries, so a
//! watcher knows an event's age without any bookkeeping between the two. Arrival is taken when the
//! block is parsed, so the figures include the cost of the load client on the same cores.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use quinn::crypto::rustls::QuicClientConfig;
use quinn::{Connection, Endpoint, EndpointConfig, RecvStream, TokioRuntime, VarInt};
use rustls::RootCertStore;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tokio::sync::watch;
use tokio::task::JoinSet;
use wire::{BlockReader, BlockView, Request, Response, Status, Verb};

use crate::spread::Spread;

/// Asked of the kernel, so that the load client doesn't measure its own losses.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
/// Handshakes under way at once: enough to keep the server busy, few enough to see no time-outs.
const DIALS_AT_ONCE: usize = 32;
/// Connections that open their watches at once. A relay asks its origin once for all of them.
const SUBSCRIBING_AT_ONCE: usize = 8;
/// The largest answer to a request of ours.
const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// How long a scenario waits for its last delivery before it reports what is missing.
const PATIENCE: Duration = Duration::from_secs(60);
/// Histograms that the reading tasks spread over, so that they don't wait for each other.
const SHARDS: usize = 16;

/// Sockets that the connections spread over. Clients have a socket each; a thousand behind one
/// would lose packets that real ones get, for want of room in its buffer.
const SOCKETS: usize = 32;

/// Makes connections to one server.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    endpoints: Arc<[Endpoint]>,
    dialled: Arc<AtomicUsize>,
    server: SocketAddr,
}

impl Dialer {
    /// A dialer that believes the development certificate in `data`. A stream takes up to
    /// `window_bytes` that nobody reads, or the library's default.
    pub(crate) fn new(
        server: SocketAddr,
        data: &Path,
        window_bytes: Option<u32>,
    ) -> anyhow::Result<Self> {
        let config = client_config(data, window_bytes)?;
        let endpoints: anyhow::Result<_> = (0..SOCKETS).map(|_| endpoint(config.clone())).collect();
        Ok(Self {
            endpoints: endpoints?,
            dialled: Arc::default(),
            server,
        })
    }

    /// One connection.
    pub(crate) async fn dial(&self) -> anyhow::Result<Connection> {
        let turn = self.dialled.fetch_add(1, Ordering::Relaxed);
        let endpoint = &self.endpoints[turn % self.endpoints.len()];
        Ok(endpoint.connect(self.server, "localhost")?.await?)
    }

    /// `count` connections, in no particular order.
    pub(crate) async fn dial_many(&self, count: usize) -> anyhow::Result<Vec<Connection>> {
        let mut connections = Vec::with_capacity(count);
        let mut dials = JoinSet::new();
        let mut begun = 0;
        while connections.len() < count {
            while begun < count && dials.len() < DIALS_AT_ONCE {
                let dialer = self.clone();
                dials.spawn(async move { dialer.dial().await });
                begun += 1;
            }
            connections.push(dials.join_next().await.context("a dial is under way")???);
        }
        Ok(connections)
    }
}

fn endpoint(config: quinn::ClientConfig) -> anyhow::Result<Endpoint> {
    let socket = socket2::Socket::from(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?);
    socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    socket.set_send_buffer_size(SOCKET_BUFFER_BYTES)?;
    let socket = UdpSocket::from(socket);
    let runtime = Arc::new(TokioRuntime);
    let mut endpoint = Endpoint::new(EndpointConfig::default(), None, socket, runtime)?;
    endpoint.set_default_client_config(config);
    Ok(endpoint)
}

fn client_config(data: &Path, window_bytes: Option<u32>) -> anyhow::Result<quinn::ClientConfig> {
    let certificate = CertificateDer::from_pem_file(data.join(".tidings/cert.pem"))
        .context("the server's development certificate")?;
    let mut roots = RootCertStore::empty();
    roots.add(certificate)?;
    let mut tls = rustls::ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_no_client_auth();
    tls.alpn_protocols = vec![b"mark".to_vec()];
    let mut config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls)?));
    let mut transport = quinn::TransportConfig::default();
    transport.keep_alive_interval(Some(Duration::from_secs(15)));
    transport.max_concurrent_bidi_streams(VarInt::from_u32(0));
    transport.datagram_receive_buffer_size(None);
    if let Some(bytes) = window_bytes {
        transport.stream_receive_window(VarInt::from_u32(bytes));
    }
    config.transport_config(Arc::new(transport));
    Ok(config)
}

/// Watches that record the age of every event.
#[derive(Debug)]
pub(crate) struct Swarm {
    tally: Arc<Tally>,
    readers: JoinSet<anyhow::Result<()>>,
    /// Held so that the connections stay open.
    _connections: Vec<Connection>,
}

#[derive(Debug)]
struct Tally {
    delivered: AtomicU64,
    /// Nobody reads while this is set.
    suspended: watch::Sender<bool>,
    shards: Vec<Mutex<Spread>>,
}

impl Swarm {
    /// Opens `watches` of `scope` on each of `connections` and waits for every acknowledgement.
    pub(crate) async fn open(
        connections: Vec<Connection>,
        watches: usize,
        scope: &'static str,
    ) -> anyhow::Result<Self> {
        let tally = Arc::new(Tally {
            delivered: AtomicU64::new(0),
            suspended: watch::Sender::new(false),
            shards: (0..SHARDS).map(|_| Mutex::new(Spread::new())).collect(),
        });
        let mut readers = JoinSet::new();
        let numbered = Vec::from_iter(connections.iter().enumerate());
        for group in numbered.chunks(SUBSCRIBING_AT_ONCE) {
            let mut opening = JoinSet::new();
            for &(index, connection) in group {
                for _ in 0..watches {
                    let open = Watching::open(connection.clone(), scope);
                    opening.spawn(async move { (index % SHARDS, open.await) });
                }
            }
            while let Some(opened) = opening.join_next().await {
                let (shard, watching) = opened?;
                readers.spawn(watching?.read(Arc::clone(&tally), shard));
            }
        }
        Ok(Self {
            tally,
            readers,
            _connections: connections,
        })
    }

    /// Waits until `expected` events arrived over all watches.
    pub(crate) async fn wait_for(&mut self, expected: u64) -> anyhow::Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while self.delivered() < expected {
            if let Some(ended) = self.readers.try_join_next() {
                ended??;
                bail!("a watch ended");
            }
            ensure!(
                Instant::now() < deadline,
                "{} of {expected} deliveries came within {PATIENCE:?}",
                self.delivered()
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Has every watch read no more, or go on.
    pub(crate) fn suspend(&self, suspended: bool) {
        self.tally.suspended.send_replace(suspended);
    }

    /// Events delivered up to now, over all watches.
    pub(crate) fn delivered(&self) -> u64 {
        self.tally.delivered.load(Ordering::Relaxed)
    }

    /// Takes the ages recorded since the last call.
    pub(crate) fn take_ages(&self) -> Spread {
        let mut all = Spread::new();
        for shard in &self.tally.shards {
            let mut shard = shard.lock().unwrap_or_else(PoisonError::into_inner);
            all.merge(&std::mem::replace(&mut shard, Spread::new()));
        }
        all
    }
}

/// One watch's stream, and the reader of a block that has begun: between blocks a watch keeps no
/// buffer, since a hundred thousand of them would be measured instead of the server.
struct Watching {
    stream: RecvStream,
    begun: Option<BlockReader>,
}

/// What a chunk of a watch's stream held.
#[derive(Debug, Default)]
struct Heard {
    /// The age of each event.
    ages: Vec<Duration>,
    /// The watch was acknowledged, or a heartbeat came.
    alive: bool,
}

impl Watching {
    async fn open(connection: Connection, scope: &str) -> anyhow::Result<Self> {
        let (mut send, stream) = connection.open_bi().await?;
        send.write_all(&Request::new(Verb::Watch, scope.to_owned()).encode()?)
            .await?;
        send.finish()?;
        let mut watching = Self {
            stream,
            begun: None,
        };
        while !watching.hear().await?.alive {}
        Ok(watching)
    }

    /// Waits for the next chunk. An end of the watch is an error.
    async fn hear(&mut self) -> anyhow::Result<Heard> {
        let chunk = self.stream.read_chunk(usize::MAX, true).await?;
        let chunk = chunk.context("the watch's stream ended")?;
        let mut reader = self.begun.take().unwrap_or_default();
        let mut input = &*chunk.bytes;
        let mut heard = Heard::default();
        while let Some(block) = reader.read(&mut input)? {
            match block {
                BlockView::Event(event) => heard.ages.extend(event.agent.and_then(age_of)),
                BlockView::Control(control) if control.status == Status::Ok => heard.alive = true,
                BlockView::Control(control) => bail!("the watch ended: {control:?}"),
            }
        }
        self.begun = Some(reader).filter(|reader| !reader.is_between_blocks());
        Ok(heard)
    }

    async fn read(mut self, tally: Arc<Tally>, shard: usize) -> anyhow::Result<()> {
        loop {
            if *tally.suspended.borrow() {
                let mut suspended = tally.suspended.subscribe();
                suspended.wait_for(|suspended| !suspended).await?;
            }
            let heard = self.hear().await?;
            let mut spread = tally.shards[shard]
                .lock()
                .unwrap_or_else(PoisonError::into_inner);
            heard.ages.iter().for_each(|age| spread.record(*age));
            drop(spread);
            tally
                .delivered
                .fetch_add(heard.ages.len() as u64, Ordering::Relaxed);
        }
    }
}

/// Publishes `body` at `path` with the time of sending, and waits for the answer.
pub(crate) async fn publish(
    connection: &Connection,
    path: &str,
    body: Bytes,
) -> anyhow::Result<()> {
    let request = Request::new(Verb::Publish, path.to_owned())
        .with("agent", format!("t{}", since_start().as_nanos()))
        .with_body(body);
    let (mut send, mut receive) = connection.open_bi().await?;
    send.write_all(&request.encode()?).await?;
    send.finish()?;
    let answer = receive.read_to_end(ANSWER_BYTES_MAX).await?;
    let answer = Response::decode(&answer.into())?;
    ensure!(
        answer.status == Status::Created,
        "the write was answered {answer:?}"
    );
    Ok(())
}

/// How long ago the event was sent, by the agent that [`publish`] writes.
fn age_of(agent: &str) -> Option<Duration> {
    let sent = Duration::from_nanos(agent.strip_prefix('t')?.parse().ok()?);
    since_start().checked_sub(sent)
}

fn since_start() -> Duration {
    static START: OnceLock<Instant> = OnceLock::new();
    START.get_or_init(Instant::now).elapsed()
}
