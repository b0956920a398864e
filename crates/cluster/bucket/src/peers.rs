//! Commit hints between nodes, over TCP with mutual TLS.
//!
//! Each node connects to every peer and sends the number of its last commit whenever that changes,
//! so a slow peer receives only the newest. A hint carries no content and causes at most one read
//! of the head. Both sides accept only the certificate that the first node stored in the bucket.

use std::collections::{HashMap, HashSet};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::format::HINT_LEN;
use crate::{BucketStore, Error, decode_hint, encode_hint};

const CERTIFICATE_OBJECT: &str = "peer-certificate.pem";
const SERVER_NAME: &str = "peer.tidings.invalid";

/// How often the names of peers are resolved.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(5);

/// The time allowed for a DNS lookup, and for a connection with its handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RECONNECT_PAUSE: Duration = Duration::from_millis(250);

/// A sender repeats its hint this often. A receiver closes a connection after three silent periods.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Incoming connections; one per peer is needed.
const CONNECTIONS_MAX: usize = 1_024;

/// The exchange of hints for one store.
pub struct Peers {
    store: BucketStore,
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Peers {
    /// Loads the shared certificate from the bucket, or creates it. Cancel-safe.
    pub async fn new(store: BucketStore) -> Result<Self, Error> {
        let (bucket, name) = (&store.shared.bucket, CERTIFICATE_OBJECT.into());
        let pem = match bucket.get(&name).await? {
            Some((pem, _)) => pem,
            None => {
                let created = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()]);
                let created = created.map_err(|error| Error::Tls(error.to_string()))?;
                let pem = created.cert.pem() + &created.signing_key.serialize_pem();
                bucket.swap(&name, None, pem.into()).await?
            }
        };
        let (server, client) = tls(&pem).map_err(|error| Error::Tls(error.to_string()))?;
        Ok(Self {
            store,
            acceptor: Arc::new(server).into(),
            connector: Arc::new(client).into(),
        })
    }

    /// Receives hints on `listener`, and sends them to every address of each `HOST:PORT` in
    /// `names`, which may include this node. Runs until it is dropped.
    pub async fn run(self, listener: TcpListener, names: Vec<String>) {
        tokio::join!(self.accept(listener), self.discover(names));
    }

    async fn accept(&self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let accepted = listener.accept().await;
            while connections.try_join_next().is_some() {}
            match accepted {
                Ok((stream, peer)) if connections.len() < CONNECTIONS_MAX => {
                    let receiving = receive(stream, self.acceptor.clone(), self.store.clone());
                    connections.spawn(async move {
                        if let Err(error) = Box::pin(receiving).await {
                            tracing::debug!(%peer, %error, "peer connection closed");
                        }
                    });
                }
                Ok(_) => {}
                Err(_) => sleep(RECONNECT_PAUSE).await,
            }
        }
    }

    /// Keeps one sender running for each address. A name that fails to resolve keeps its addresses.
    async fn discover(&self, names: Vec<String>) {
        let mut resolved: HashMap<&str, Vec<SocketAddr>> = HashMap::new();
        let mut senders: HashMap<SocketAddr, AbortHandle> = HashMap::new();
        let mut tasks = JoinSet::new();
        loop {
            for name in &names {
                match within(CONNECT_TIMEOUT, lookup_host(name.as_str())).await {
                    Ok(addresses) => _ = resolved.insert(name, addresses.collect()),
                    Err(error) if !resolved.contains_key(name.as_str()) => {
                        tracing::warn!(%name, %error, "cannot resolve a peer; retrying");
                        resolved.insert(name, Vec::new());
                    }
                    Err(_) => {}
                }
            }
            let wanted: HashSet<_> = resolved.values().flatten().copied().collect();
            let removed = senders.extract_if(|address, _| !wanted.contains(address));
            removed.for_each(|(_, sender)| sender.abort());
            for address in wanted {
                let start = || send(address, self.connector.clone(), self.store.commits());
                let sender = senders.entry(address);
                sender.or_insert_with(|| tasks.spawn(start()));
            }
            while tasks.try_join_next().is_some() {}
            sleep(RESOLVE_INTERVAL).await;
        }
    }
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peers").finish_non_exhaustive()
    }
}

async fn receive(stream: TcpStream, acceptor: TlsAcceptor, store: BucketStore) -> io::Result<()> {
    let mut stream = within(CONNECT_TIMEOUT, acceptor.accept(stream)).await?;
    let mut hint = [0; HINT_LEN];
    loop {
        within(3 * KEEP_ALIVE, stream.read_exact(&mut hint)).await?;
        store.hint(decode_hint(&hint).ok_or_else(|| io::Error::other("unknown hint format"))?);
    }
}

/// Sends hints to one peer, reconnecting for ever. Warns once per run of failures.
async fn send(peer: SocketAddr, connector: TlsConnector, mut commits: watch::Receiver<u64>) {
    let mut is_failing = false;
    loop {
        let connect = async {
            let stream = TcpStream::connect(peer).await?;
            stream.set_nodelay(true)?;
            let name = ServerName::try_from(SERVER_NAME).map_err(io::Error::other)?;
            connector.connect(name, stream).await
        };
        match within(CONNECT_TIMEOUT, Box::pin(connect)).await {
            Ok(mut stream) => {
                tracing::info!(%peer, "connected to a peer");
                is_failing = false;
                loop {
                    let hint = encode_hint(*commits.borrow_and_update());
                    if stream.write_all(&hint).await.is_err() || stream.flush().await.is_err() {
                        break;
                    }
                    tokio::select! {
                        Ok(()) = commits.changed() => {}
                        () = sleep(KEEP_ALIVE) => {}
                        // The peer sends nothing, so this is the end of the connection.
                        _ = stream.read_u8() => break,
                    }
                }
            }
            Err(error) if !is_failing => {
                tracing::warn!(%peer, %error, "cannot reach a peer; it will poll for changes");
                is_failing = true;
            }
            Err(_) => {}
        }
        sleep(RECONNECT_PAUSE).await;
    }
}

async fn within<T>(limit: Duration, io: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, io).await?
}

/// Configures both sides to present the certificate in `pem` and to trust nothing else.
fn tls(pem: &[u8]) -> Result<(ServerConfig, ClientConfig), Box<dyn std::error::Error>> {
    let chain = vec![CertificateDer::from_pem_slice(pem)?];
    let key = PrivateKeyDer::from_pem_slice(pem)?;
    let mut roots = RootCertStore::empty();
    roots.add(chain[0].clone())?;
    let (roots, provider) = (Arc::new(roots), Arc::new(aws_lc_rs::default_provider()));
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone());
    let server = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_client_cert_verifier(verifier.build()?)
        .with_single_cert(chain.clone(), key.clone_key())?;
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)?;
    Ok((server, client))
}
