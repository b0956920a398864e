//! An origin and relays in one process, and clients for them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use auth::{Authority, Files, Keyring, NewToken};
use client::{Client, Notice, ServerAddress, Trust, Watch};
use documents::{Draft, FileStore, Store};
use prometheus_client::registry::Registry;
use quic::{Certificate, Limits, MarkServer};
use relay::{Config, Relay};
use tempfile::TempDir;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use wire::{Cursor, DocPath, Metadata, Request, Target};

const ANY_PORT: &str = "127.0.0.1:0";

/// Panics if `future` hangs.
pub(crate) async fn within<F: Future>(future: F) -> F::Output {
    let limited = tokio::time::timeout(Duration::from_secs(60), future);
    limited.await.expect("timed out")
}

pub(crate) async fn until(mut condition: impl FnMut() -> bool) {
    within(async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

pub(crate) fn path(text: &str) -> DocPath {
    DocPath::parse(text).unwrap()
}

/// A Mark listener.
pub(crate) struct Listener {
    pub(crate) addr: SocketAddr,
    registry: Registry,
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Listener {
    /// Waits for `addr` if a stopped listener has not yet released it.
    pub(crate) async fn bind(
        store: Arc<dyn Store>,
        authority: &Authority,
        addr: SocketAddr,
    ) -> Self {
        Self::with_heartbeat(store, authority, addr, Duration::from_millis(200)).await
    }

    pub(crate) async fn with_heartbeat(
        store: Arc<dyn Store>,
        authority: &Authority,
        addr: SocketAddr,
        heartbeat: Duration,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (chain, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
        let config = quic::Config {
            addr,
            certificate: Certificate::load_or_create(&chain, &key, jiff::Timestamp::now()).unwrap(),
            limits: Limits {
                rate_per_second: 0,
                heartbeat,
                ..Limits::default()
            },
            memory: quota::Memory::default(),
        };
        let (mut registry, mut server) = (Registry::default(), None);
        until(|| {
            let (config, store, authority) = (config.clone(), store.clone(), authority.clone());
            server = MarkServer::bind_with_store(config, store, authority, &mut registry).ok();
            server.is_some()
        })
        .await;
        let (server, stop) = (server.unwrap(), CancellationToken::new());
        let (addr, stopped) = (server.local_addr(), stop.clone());
        let task = tokio::spawn(async move { server.run(stopped).await });
        Self {
            addr,
            registry,
            stop,
            task,
        }
    }

    pub(crate) async fn stop(&mut self) {
        self.stop.cancel();
        within(&mut self.task).await.unwrap();
    }

    /// Returns true if the listener's metrics contain `line`.
    pub(crate) fn reports(&self, line: &str) -> bool {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry).unwrap();
        text.lines().any(|it| it == line)
    }

    pub(crate) fn client(&self, token: &str) -> Client {
        let builder = Client::builder(address(self.addr)).trust(Trust::Anyone);
        builder.token(token).build()
    }

    pub(crate) async fn watch(&self, token: &str, scope: &str, since: Option<&Cursor>) -> Watch {
        let scope = Target::parse(scope.as_bytes()).unwrap().into();
        self.client(token).watch(&scope, since).await.unwrap()
    }

    /// Sends a watch request that the client cannot express, and returns its blocks.
    pub(crate) async fn watch_raw(&self, request: Request) -> Blocks {
        let verifier = Trust::Anyone.verifier(address(self.addr), |_, _| {});
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let mut tls = rustls::ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        tls.alpn_protocols = vec![b"mark".to_vec()];
        let tls = quinn::crypto::rustls::QuicClientConfig::try_from(tls).unwrap();
        let endpoint = quinn::Endpoint::client(ANY_PORT.parse().unwrap()).unwrap();
        let config = quinn::ClientConfig::new(Arc::new(tls));
        let connecting = endpoint
            .connect_with(config, self.addr, "localhost")
            .unwrap();
        let (mut send, receive) = connecting.await.unwrap().open_bi().await.unwrap();
        send.write_all(&request.encode().unwrap()).await.unwrap();
        send.finish().unwrap();
        let mut blocks = Blocks(receive, Vec::new());
        assert_eq!(blocks.next().await.get("status"), Some("ok"));
        blocks
    }
}

pub(crate) struct Blocks(quinn::RecvStream, Vec<u8>);

impl Blocks {
    async fn next(&mut self) -> Metadata {
        loop {
            if let Some(end) = self.1.windows(5).position(|it| it == b"\n---\n") {
                let block: Vec<u8> = self.1.drain(..end + 5).collect();
                return Metadata::decode(&block[4..=end]).unwrap();
            }
            let chunk = self.0.read_chunk(8_192, true).await.unwrap().unwrap();
            self.1.extend_from_slice(&chunk.bytes);
        }
    }

    /// Returns the next block that is not a heartbeat.
    pub(crate) async fn event(&mut self) -> Metadata {
        within(async {
            loop {
                let block = self.next().await;
                if block.get("status") != Some("ok") {
                    return block;
                }
            }
        })
        .await
    }
}

fn address(addr: SocketAddr) -> ServerAddress {
    ServerAddress::new(&addr.ip().to_string(), addr.port())
}

pub(crate) struct Origin {
    pub(crate) store: FileStore,
    pub(crate) listener: Listener,
    /// A relay token.
    pub(crate) token: String,
    authority: Authority,
    keyring: Keyring,
    _dir: TempDir,
}

impl Origin {
    pub(crate) async fn start(ring_len: usize) -> Self {
        let mut origin = Self::launch(ring_len, false).await;
        origin.token = origin.add_token("relay", auth::RELAY_PATTERN);
        origin
    }

    pub(crate) async fn dev(ring_len: usize) -> Self {
        Self::launch(ring_len, true).await
    }

    /// Documents are public until a token protects them.
    async fn launch(ring_len: usize, is_dev: bool) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let config = documents::Config {
            ring_len,
            ..documents::Config::default()
        };
        let store = FileStore::open(dir.path(), config, &mut |_| {}).unwrap();
        let keyring = Keyring {
            tokens: dir.path().join(".tidings/tokens.toml"),
            closed: dir.path().join(".tidings/closed.toml"),
        };
        let files = Files {
            tokens: keyring.tokens.clone(),
            tokens_required: false,
            closed: keyring.closed.clone(),
        };
        let authority = match is_dev {
            true => Authority::dev(),
            false => {
                Authority::open_with_public(files, vec![auth::Pattern::all_documents()]).unwrap()
            }
        };
        let addr = ANY_PORT.parse().unwrap();
        Self {
            listener: Listener::bind(store.clone().into(), &authority, addr).await,
            token: String::new(),
            store,
            authority,
            keyring,
            _dir: dir,
        }
    }

    /// Listens again after [`Listener::stop`].
    pub(crate) async fn resume(&mut self) {
        let store = self.store.clone().into();
        self.listener = Listener::bind(store, &self.authority, self.listener.addr).await;
    }

    pub(crate) fn add_token(&self, label: &str, read: &str) -> String {
        let token = NewToken {
            label: Some(label.to_owned()),
            read: vec![read.parse().unwrap()],
            publish: Vec::new(),
            sql: false,
            record: false,
            console: false,
            expires: None,
        };
        let added = self.keyring.add(&token).unwrap();
        self.authority.reload();
        added.token.expose().to_owned()
    }

    pub(crate) fn revoke(&self, label: &str) {
        self.keyring.revoke(label).unwrap();
        self.authority.reload();
    }

    pub(crate) fn publish(&self, name: &str, body: &str) -> Cursor {
        let metadata = [("agent", "kettle")];
        let draft = Draft::publish(path(name), body.to_owned().into(), metadata).unwrap();
        self.store.publish(draft, None, &|| true).unwrap().cursor
    }

    /// The configuration of a relay that follows `upstream` with this origin's relay token.
    pub(crate) fn config(&self, upstream: SocketAddr) -> Config {
        Config {
            upstream: address(upstream),
            trust: Trust::Anyone,
            token: Some(self.token.clone()),
            ring_len: 256,
            cache_bytes: 1 << 20,
            outage_grace: Duration::from_secs(300),
            is_local: true,
        }
    }

    pub(crate) async fn relay(&self) -> Node {
        Node::start(self.config(self.listener.addr)).await
    }

    /// Starts a relay of a relay of this origin.
    pub(crate) async fn chain(&self) -> Node {
        Node::start(self.config(self.relay().await.listener.addr)).await
    }
}

/// A relay and its listener, which run until the test ends.
pub(crate) struct Node {
    pub(crate) relay: Relay,
    pub(crate) authority: Authority,
    pub(crate) listener: Listener,
}

impl Node {
    pub(crate) async fn start(config: Config) -> Self {
        let authority = Authority::for_relay(false);
        let relay = Relay::connect(config, authority.clone()).await.unwrap();
        let (store, addr) = (Arc::new(relay.clone()), ANY_PORT.parse().unwrap());
        let listener = Listener::bind(store, &authority, addr).await;
        Self {
            relay,
            authority,
            listener,
        }
    }
}

/// Returns the next change as `PATH CURSOR`, or the next gap as `gap CURSOR`.
pub(crate) async fn next(watch: &mut Watch) -> String {
    within(async {
        loop {
            match watch.next().await.unwrap() {
                Notice::Change(change) => return format!("{} {}", change.path, change.cursor),
                Notice::Gap(gap) => return format!("gap {}", gap.cursor),
                Notice::Position(_) => {}
            }
        }
    })
    .await
}
