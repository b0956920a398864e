//! The least that a fan-out over QUIC costs: the library alone, with nothing of what a watch
//! promises.
//!
//! It answers a WATCH with an acknowledgement and a PUBLISH with `created`, and writes the event to
//! every stream it holds, one task a connection: no disk, no rights, no positions. It runs as a
//! process of its own, so that its CPU time and its memory are read like those of the server, and
//! is loaded by the same client.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::{Bytes, BytesMut};
use gate::Certificate;
use jiff::Timestamp;
use quinn::crypto::rustls::QuicServerConfig;
use quinn::{Connection, Endpoint, RecvStream, SendStream, TransportConfig, VarInt};
use rustls::crypto::aws_lc_rs;
use testkit::usage::Usage;
use tokio::sync::broadcast;
use wire::{
    ContentHash, Control, Cursor, DocPath, Epoch, Event, Op, RequestDecoder, Response, Seq, Status,
    Verb,
};

/// The directory of the certificate, and the file in it that says where the server listens.
const CERTIFICATE_DIR: &str = ".tidings";
const ADDRESS_FILE: &str = "address";
/// How long the process may take until it listens.
const PATIENCE: Duration = Duration::from_secs(10);
/// Events that a connection's task may be behind.
const EVENTS_MAX: usize = 64;
/// What a connection may have open at first and later, as the server's.
const STREAMS_INITIAL: u32 = 16;
const STREAMS_MAX: u32 = 200;
/// What a connection may have sent without an acknowledgement, as the server's.
const SEND_WINDOW_BYTES: u64 = 256 << 10;

/// A running process of this kind; killed when dropped.
#[derive(Debug)]
pub(crate) struct Bare {
    child: Child,
    pub(crate) address: SocketAddr,
}

impl Bare {
    /// Starts this very program as a bare server with its certificate in `directory`.
    pub(crate) fn start(directory: &Path) -> anyhow::Result<Self> {
        fs::create_dir_all(directory.join(CERTIFICATE_DIR))?;
        let child = Command::new(std::env::current_exe()?)
            .arg("--bare")
            .arg(directory)
            .stdin(Stdio::null())
            .spawn()?;
        let mut bare = Self {
            child,
            address: (Ipv4Addr::LOCALHOST, 0).into(),
        };
        let deadline = Instant::now() + PATIENCE;
        loop {
            let address = fs::read_to_string(directory.join(ADDRESS_FILE));
            if let Some(address) = address.ok().and_then(|text| text.parse().ok()) {
                bare.address = address;
                return Ok(bare);
            }
            ensure!(Instant::now() < deadline, "the bare server doesn't listen");
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub(crate) fn usage(&self) -> anyhow::Result<Usage> {
        Ok(Usage::of(self.child.id())?)
    }
}

impl Drop for Bare {
    fn drop(&mut self) {
        // It fails for a process that is gone.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// What all connections share.
#[derive(Debug)]
struct Hub {
    events: broadcast::Sender<Bytes>,
    epoch: Epoch,
    seq: AtomicU64,
}

/// Serves until the process is killed.
pub(crate) async fn serve(directory: &Path) -> anyhow::Result<()> {
    let files = directory.join(CERTIFICATE_DIR);
    let (certificate, key) = (files.join("cert.pem"), files.join("key.pem"));
    let certificate = Certificate::load_or_create(&certificate, &key, Timestamp::now())?;
    let address = (Ipv4Addr::LOCALHOST, 0).into();
    let endpoint = Endpoint::server(config(&certificate)?, address)?;
    let hub = Arc::new(Hub {
        events: broadcast::Sender::new(EVENTS_MAX),
        epoch: Epoch::from_random([1; 6]),
        seq: AtomicU64::new(0),
    });
    fs::write(
        directory.join("address.new"),
        endpoint.local_addr()?.to_string(),
    )?;
    fs::rename(directory.join("address.new"), directory.join(ADDRESS_FILE))?;
    while let Some(incoming) = endpoint.accept().await {
        let hub = Arc::clone(&hub);
        tokio::spawn(async move {
            // A client that leaves ends its connection; nothing is owed to it.
            if let Ok(connection) = incoming.await {
                let _ = serve_connection(connection, &hub).await;
            }
        });
    }
    Ok(())
}

fn config(certificate: &Certificate) -> anyhow::Result<quinn::ServerConfig> {
    let mut tls = rustls::ServerConfig::builder_with_provider(aws_lc_rs::default_provider().into())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(certificate.clone()));
    tls.alpn_protocols = vec![b"mark".to_vec()];
    let mut config = quinn::ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(tls)?));
    let mut transport = TransportConfig::default();
    transport
        .max_concurrent_bidi_streams(VarInt::from_u32(STREAMS_INITIAL))
        .max_concurrent_uni_streams(VarInt::from_u32(0))
        .datagram_receive_buffer_size(None)
        .send_window(SEND_WINDOW_BYTES)
        .send_fairness(false);
    config.transport_config(Arc::new(transport));
    Ok(config)
}

async fn serve_connection(connection: Connection, hub: &Hub) -> anyhow::Result<()> {
    let mut events = hub.events.subscribe();
    let mut watches: Vec<SendStream> = Vec::new();
    loop {
        tokio::select! {
            event = events.recv() => {
                let event = event?;
                for watch in &mut watches {
                    watch.write_chunk(event.clone()).await?;
                }
            }
            opened = connection.accept_bi() => {
                let (send, receive) = opened?;
                if let Some(watch) = answer(send, receive, hub).await? {
                    if watches.is_empty() {
                        connection.set_max_concurrent_bi_streams(VarInt::from_u32(STREAMS_MAX));
                    }
                    watches.push(watch);
                }
            }
        }
    }
}

/// Answers a request; gives the stream of a watch.
async fn answer(
    mut send: SendStream,
    mut receive: RecvStream,
    hub: &Hub,
) -> anyhow::Result<Option<SendStream>> {
    let mut decoder = RequestDecoder::new();
    while let Some(chunk) = receive.read_chunk(usize::MAX, true).await? {
        decoder.feed(&chunk.bytes)?;
    }
    let request = decoder.finish()?;
    if request.verb == Verb::Watch {
        let mut block = BytesMut::new();
        let position = Cursor::new(hub.epoch.clone(), Seq::ZERO);
        Control::new(Status::Ok, position).encode_into(&mut block)?;
        send.write_chunk(block.freeze()).await?;
        return Ok(Some(send));
    }
    let seq = hub.seq.fetch_add(1, Ordering::Relaxed) + 1;
    let event = Event {
        cursor: Cursor::new(hub.epoch.clone(), Seq::new(seq)),
        op: Op::Publish,
        path: DocPath::parse(str::from_utf8(&request.path)?).context("a path")?,
        version: seq,
        hash: Some(ContentHash::of(&request.body)),
        agent: request.metadata.get("agent").map(str::to_owned),
    };
    let mut block = BytesMut::new();
    event.encode_into(&mut block)?;
    // It fails while nobody is connected.
    let _ = hub.events.send(block.freeze());
    let mut created = BytesMut::new();
    Response::new(Status::Created).encode_head_into(&mut created);
    send.write_chunk(created.freeze()).await?;
    send.finish()?;
    Ok(None)
}
