//! The listener: accepts connections, and leaves in order when it is told to.
//!
//! A drain has four steps, each with a deadline. A second signal to drain changes nothing.
//!
//! 1. New streams are refused. Each open one is closed at its own moment of a window that grows
//!    with their number, and finite streams get time to finish.
//! 2. The proxy accepts no more connections. The API stays open while proxied requests are running,
//!    because their views can publish.
//! 3. No listener accepts connections, and running requests finish.
//! 4. The remaining connections are closed.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use auth::Authority;
use documents::{FileStore, Store};
use fanout::Fanout;
use gate::{Admission, Certificate, CertificateError, Phase, Verdict};
use hold_proxy::{HoldProxy, Publisher, serve_front, serve_publish};
use prometheus_client::registry::Registry;
use quic::{EndpointError, MarkServer};
use quota::Network;
use rustls::ServerConfig;
use socket2::{Domain, Protocol, Socket, Type};
use source::Sources;
use tidings_http::call::Peer;
use tidings_http::connection::{self, Client, Handler, handler};
use tidings_http::held::Place;
use tidings_http::http2::Workers;
use tidings_http::limits::Limit;
use tidings_http::{Context, Deployment, router};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::app::App;
use crate::assemble::assemble;
use crate::config::{BindError, Config, OptionalSources};
use crate::handshake_queue::HandshakeQueue;
use crate::webtransport::{WebTransport, WebTransportConfig};

/// Connections that wait to be accepted. The kernel lowers it to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;

/// After an accept failed for want of descriptors, others need a moment to give some back.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A bound socket, and what is served on it.
struct Listener {
    acceptor: Option<Arc<ServerConfig>>,
    addr: SocketAddr,
    certificate: Option<Certificate>,
    handler: Handler,
    socket: TcpListener,
}

impl Listener {
    fn bind(
        addr: SocketAddr,
        certificate: Option<Certificate>,
        handler: Handler,
    ) -> Result<Self, BindError> {
        let listening = |source| BindError::Socket { addr, source };
        let socket = listen(addr).map_err(listening)?;
        Ok(Self {
            acceptor: certificate.clone().map(acceptor).transpose()?,
            addr: socket.local_addr().map_err(listening)?,
            certificate,
            handler,
            socket,
        })
    }
}

/// A bound listener that serves once [`run`](Self::run) is called.
pub struct WebServer {
    admission: Admission,
    context: Arc<Context>,
    fanout: Arc<Fanout>,
    handshakes: Arc<HandshakeQueue>,
    http2: Arc<Workers>,
    api: Listener,
    front: Option<Listener>,
    publish: Option<Listener>,
    webtransport: Arc<OnceLock<Arc<WebTransport>>>,
}

impl WebServer {
    /// Binds the socket and opens the idempotency keys, which blocks on the disk. Must be called
    /// within a tokio runtime.
    pub fn bind(
        config: Config,
        store: FileStore,
        authority: Authority,
        registry: &mut Registry,
    ) -> Result<Self, BindError> {
        Self::bind_with(config, store, authority, registry, |_| {})
    }

    /// Like [`bind`](Self::bind), but `extend` can register further sources.
    pub fn bind_with(
        config: Config,
        store: FileStore,
        authority: Authority,
        registry: &mut Registry,
        extend: impl FnOnce(&mut Sources),
    ) -> Result<Self, BindError> {
        Self::listen(
            assemble(
                config.clone(),
                store.into(),
                authority,
                registry,
                OptionalSources::default(),
                Deployment::default(),
                extend,
            )?,
            config,
        )
    }

    /// Like [`bind`](Self::bind), with any store, live queries, the event log or deployment
    /// settings.
    pub fn bind_with_sources(
        config: Config,
        store: impl Into<Arc<dyn Store>>,
        authority: Authority,
        registry: &mut Registry,
        sources: OptionalSources,
        deployment: Deployment,
    ) -> Result<Self, BindError> {
        if let Some(database) = &sources.database {
            database.rows.limit_memory(config.memory.clone());
        }
        Self::listen(
            assemble(
                config.clone(),
                store.into(),
                authority,
                registry,
                sources,
                deployment,
                |_| {},
            )?,
            config,
        )
    }

    fn listen(app: App, config: Config) -> Result<Self, BindError> {
        let app = Arc::new(app);
        let (context, fanout) = (app.context.clone(), app.fanout.clone());
        let api = Listener::bind(
            config.addr,
            config.certificate,
            handler(app.clone(), router::serve),
        )?;
        let front = config.front.map(|front| {
            let (addr, certificate) = (front.addr, front.certificate.clone());
            let proxy = HoldProxy::new(front, app.holds.clone(), context.clone(), fanout.clone());
            Listener::bind(addr, certificate, handler(Arc::new(proxy), serve_front))
        });
        let publish = config.publish.map(|addr| {
            let (context, hub) = (context.clone(), app.holds.clone());
            let publisher = Arc::new(Publisher { context, hub });
            Listener::bind(addr, None, handler(publisher, serve_publish))
        });
        Ok(Self {
            admission: Admission::new(config.limits.bounds(), context.started),
            context,
            fanout,
            handshakes: HandshakeQueue::new(config.limits.handshakes),
            http2: Arc::default(),
            api,
            front: front.transpose()?,
            publish: publish.transpose()?,
            webtransport: app.webtransport.clone(),
        })
    }

    /// Also serves the sync protocol over WebTransport, on the UDP port of `mark`. Only the first
    /// call has an effect.
    pub fn serve_webtransport(
        &self,
        mark: &MarkServer,
        config: WebTransportConfig,
    ) -> Result<(), EndpointError> {
        let (udp, http_port) = (mark.local_addr(), self.api.addr.port());
        let (context, fanout) = (self.context.clone(), self.fanout.clone());
        let service = || Arc::new(WebTransport::new(config, udp, http_port, context, fanout));
        mark.serve_http3(self.webtransport.get_or_init(service).clone())
    }

    /// The sources that it serves.
    pub fn sources(&self) -> &Sources {
        self.fanout.sources()
    }

    /// Where it listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.api.addr
    }

    /// Where it stands in front of back ends, if it does.
    pub fn front_addr(&self) -> Option<SocketAddr> {
        self.front.as_ref().map(|listener| listener.addr)
    }

    /// Where back ends publish without a token, if they may.
    pub fn publish_addr(&self) -> Option<SocketAddr> {
        self.publish.as_ref().map(|listener| listener.addr)
    }

    /// Reads the certificate again for the handshakes to come; open connections aren't touched.
    /// Blocks on the disk.
    pub fn reload_certificate(&self) -> Result<(), CertificateError> {
        let listeners = [&self.api].into_iter().chain(&self.front);
        listeners
            .flat_map(|it| &it.certificate)
            .try_for_each(Certificate::reload)
    }

    /// Says which build of the application is current; sockets that said another are told.
    pub fn set_build(&self, build: Option<&str>) {
        self.fanout.set_build(build);
    }

    /// Checks the permissions of every open stream and socket now.
    pub fn recheck_permissions(&self) {
        self.fanout.recheck_permissions();
    }

    /// Serves until `leave` is cancelled, then drains and returns.
    ///
    /// Not cancel-safe: dropping the future closes nothing in order. A drain takes at most the
    /// closing window, the stall limit and twice the drain timeout together.
    pub async fn run(&self, leave: CancellationToken) {
        let close_front = CancellationToken::new();
        let accepting = self.accept(&close_front);
        tokio::pin!(accepting);
        tokio::select! {
            () = &mut accepting => {}
            () = leave.cancelled() => {
                info!(held = self.context.held.len(), "draining HTTP listeners");
                tokio::select! {
                    () = &mut accepting => {}
                    _ = async { tokio::join!(self.close_held(), self.finish_finite()) } => {}
                }
                close_front.cancel();
                let deadline = Instant::now() + self.context.limits.drain_timeout;
                tokio::select! {
                    () = &mut accepting => {}
                    () = self.finish_proxied(deadline) => {}
                }
                self.finish(deadline).await;
            }
        }
    }

    async fn accept(&self, close_front: &CancellationToken) {
        tokio::join!(
            self.accept_on(Some(&self.api)),
            close_front.run_until_cancelled(self.accept_on(self.front.as_ref())),
            self.accept_on(self.publish.as_ref())
        );
    }

    async fn accept_on(&self, listener: Option<&Listener>) {
        let Some(listener) = listener else { return };
        loop {
            // Nobody closes the semaphore.
            let Ok(place) = self.context.connection_slots.clone().acquire_owned().await else {
                return;
            };
            match listener.socket.accept().await {
                Ok((stream, addr)) => self.admit(listener, stream, addr, place),
                Err(error) => {
                    warn!(%error, "cannot accept a TCP connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn admit(&self, listener: &Listener, stream: TcpStream, addr: SocketAddr, place: Place) {
        let network = Network::of(addr.ip());
        let now = Instant::now().into_std();
        let is_proxy = self.context.deployment.trusted_proxies.contains(addr.ip());
        let verdict = match is_proxy {
            true => self.admission.dial_from_proxy(network, now),
            false => self.admission.dial(network, true, now),
        };
        let mut seat = match verdict {
            Verdict::Admit(seat) => seat,
            // A TCP address is proved, so it is never asked for.
            Verdict::Prove => return,
            Verdict::Refuse(over) => return self.context.metrics.refused(Limit::from(over)),
        };
        // A small frame that waits for the last one's acknowledgement would come late.
        let _ = stream.set_nodelay(true);
        let peer = Peer {
            addr,
            client: addr.ip(),
            is_plain: listener.acceptor.is_none(),
        };
        if listener.acceptor.is_none() {
            seat.established();
        }
        let mut client = Client {
            context: self.context.clone(),
            handler: listener.handler.clone(),
            peer,
            place,
            seat,
        };
        let connections = self.context.metrics.connections.clone();
        let (acceptor, http2) = (listener.acceptor.clone(), self.http2.clone());
        let (handshakes, network) = (self.handshakes.clone(), (!is_proxy).then_some(network));
        // Boxed, so that its memory is freed when the connection is open.
        let open = Box::pin(async move {
            let Some(acceptor) = acceptor else {
                return connection::open_plain(stream, client, &http2).await;
            };
            if !handshakes.admit(network, &stream, &mut client).await {
                return None;
            }
            connection::open_tls(stream, client, acceptor, &http2).await
        });
        self.context.connections.spawn(async move {
            connections.inc();
            let opened = open.await;
            if let Some(serve) = opened {
                serve.await;
            }
            connections.dec();
        });
    }

    /// Tells everything that is held to leave within the window, and waits until it has.
    async fn close_held(&self) {
        let context = &self.context;
        let window = context.window(Instant::now().into_std());
        context.enter(Phase::Closing(window));
        let latest = Instant::from_std(window.ends_at()) + context.limits.write_stall;
        context.held.close();
        if timeout_at(latest, context.held.wait()).await.is_err() {
            warn!(
                held = context.held.len(),
                "timed out waiting for streams to close"
            );
        }
    }

    /// Lets finite streams finish. The listeners still accept, so their producers can publish.
    async fn finish_finite(&self) {
        let context = &self.context;
        context.finite.close();
        let _ = timeout(context.limits.drain_timeout, context.finite.wait()).await;
    }

    /// Waits for proxied responses to end, and leaves a tenth of the time for the last step.
    async fn finish_proxied(&self, deadline: Instant) {
        let Context {
            proxied, limits, ..
        } = &*self.context;
        proxied.close();
        if !proxied.is_empty() {
            info!(requests = proxied.len(), "waiting for proxied requests");
            let _ = timeout_at(deadline - limits.drain_timeout / 10, proxied.wait()).await;
        }
    }

    /// Lets requests finish, then closes all connections.
    async fn finish(&self, deadline: Instant) {
        let context = &self.context;
        context.enter(Phase::Stopping);
        context.connections.close();
        let ended = timeout_at(deadline, context.connections.wait()).await;
        if ended.is_err() {
            info!(
                connections = context.connections.len(),
                "aborting the requests that have outlasted `limits.web.drain_timeout_ms`"
            );
        }
        info!("HTTP listeners closed");
    }
}

impl fmt::Debug for WebServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WebServer")
            .field("addr", &self.local_addr())
            .finish_non_exhaustive()
    }
}

/// An urgent frame waits behind at most this many bytes, and a client that does not read costs
/// little kernel memory. It does not limit the bytes in flight.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 64 << 10;

fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    // Accepted sockets inherit it. socket2 lacks it on macOS, where the send buffer's size applies.
    #[cfg(target_os = "linux")]
    socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
    socket.bind(&addr.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

fn acceptor(certificate: Certificate) -> Result<Arc<ServerConfig>, BindError> {
    let config = tidings_http::tls::config(Arc::new(certificate));
    config.map(Arc::new).map_err(BindError::Tls)
}
