//! Accepts WebTransport sessions and hands their streams to the delivery workers.
//!
//! A QUIC connection carries one session, and the session one bidirectional stream. The stream has
//! WebSocket framing, so from there on the client is served exactly like a WebSocket.

use std::error::Error;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use fanout::Fanout;
use hyper::header::{HeaderMap, ORIGIN};
use hyper::http::uri::{Authority, Uri};
use quic::Http3Service;
use rustls::sign::CertifiedKey;
use source::{BoxFuture, Code, Fault, Principal};
use tidings_http::admission::Admitted;
use tidings_http::query::Query;
use tidings_http::{Context, answer, origin};
use tokio::time::{Instant, timeout, timeout_at};
use tracing::debug;
use web_transport_quinn::Request;
use web_transport_quinn::proto::ConnectRequest;
use web_transport_quinn::quinn::{Connection, VarInt};

use super::certificate::RotatingCertificate;
use super::config::{PublicAddress, WebTransportConfig};

const PATH: &str = "/v1/socket";

/// How long a client has to read the last bytes and close. Closing a QUIC connection discards
/// whatever has not been delivered.
const LINGER: Duration = Duration::from_secs(2);

const H3_NO_ERROR: VarInt = VarInt::from_u32(0x100);

/// The HTTP/3 service of the UDP listener.
#[derive(Debug)]
pub(crate) struct WebTransport {
    pub(super) address: Option<PublicAddress>,
    /// `None` if browsers trust the listener's certificate.
    pub(super) certificate: Option<RotatingCertificate>,
    pub(super) udp: SocketAddr,
    http_port: u16,
    context: Arc<Context>,
    fanout: Arc<Fanout>,
}

impl WebTransport {
    pub(crate) fn new(
        config: WebTransportConfig,
        udp: SocketAddr,
        http_port: u16,
        context: Arc<Context>,
        fanout: Arc<Fanout>,
    ) -> Self {
        Self {
            address: config.address,
            certificate: (!config.is_certificate_trusted).then(RotatingCertificate::default),
            udp,
            http_port,
            context,
            fanout,
        }
    }

    /// Returns when the session is refused, or a worker has dropped its stream.
    async fn run(
        &self,
        connection: &Connection,
        remote: SocketAddr,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let deadline = Instant::now() + self.context.limits.streams.hello_timeout;
        let request = timeout_at(deadline, Request::accept(connection.clone())).await??;
        let (admitted, query) = match self.admit(&request, remote.ip()) {
            Ok(admitted) => admitted,
            Err(fault) => {
                let status = answer::refusal(&fault).status();
                timeout_at(deadline, request.reject(status)).await??;
                linger(connection).await;
                return Err(fault.text().into());
            }
        };
        let session = timeout_at(deadline, request.ok()).await??;
        let (send, receive) = timeout_at(deadline, session.accept_bi()).await??;
        let mut principal = Principal::anonymous();
        principal.address = Some(remote.ip().to_canonical());
        let (stream, build) = (tokio::io::join(receive, send), query.all("build").next());
        let ended = self.fanout.webtransport(stream, principal, build, admitted);
        ended.await;
        linger(connection).await;
        Ok(())
    }

    /// Applies the checks of a WebSocket handshake. The token follows in `hello`.
    fn admit(&self, request: &ConnectRequest, address: IpAddr) -> Result<(Admitted, Query), Fault> {
        let context = &self.context;
        let host = request.url.authority().parse().map_err(|_| Code::BadHost)?;
        context.authority.refresh();
        if context.authority.current().is_dev() && !origin::is_of_this_machine(&host) {
            context.metrics.foreign.inc();
            return Err(Code::ForeignHost.into());
        }
        let own = own_host(&host, self.http_port, &request.headers);
        if origin::is_foreign(own.as_ref(), &request.headers, &context.origins) {
            context.metrics.foreign.inc();
            return Err(Code::ForeignOrigin.into());
        }
        if request.url.path() != PATH {
            return Err(Code::NotFound.into());
        }
        let query = Query::parse(request.url.query().unwrap_or_default())?;
        if let Some(name) = query.names().find(|name| *name != "build") {
            return Err(Fault::detailed(Code::UnknownParameter, name));
        }
        Ok((context.admit_stream(address)?, query))
    }
}

impl Http3Service for WebTransport {
    fn certificate(&self) -> Option<Arc<CertifiedKey>> {
        let [current, _] = self.certificate.as_ref()?.at(self.context.now())?;
        Some(current)
    }

    fn serve(self: Arc<Self>, connection: Connection, remote: SocketAddr) -> BoxFuture<()> {
        Box::pin(async move {
            if let Err(error) = self.run(&connection, remote).await {
                debug!(%error, %remote, "WebTransport session failed");
            }
            connection.close(H3_NO_ERROR, b"");
        })
    }

    fn drain_timeout(&self) -> Duration {
        let limits = &self.context.limits;
        limits.closing_window_max + limits.write_stall + LINGER
    }
}

async fn linger(connection: &Connection) {
    let _ = timeout(LINGER, connection.closed()).await;
}

/// The authority of the server's own pages: the HTTP port on the `requested` host. A page on
/// `localhost` connects to a loopback address, because that is what discovery returns.
fn own_host(requested: &Authority, http_port: u16, headers: &HeaderMap) -> Option<Authority> {
    let page = headers
        .get(ORIGIN)
        .and_then(|it| Uri::try_from(it.as_bytes()).ok());
    let is_localhost = page.is_some_and(|page| page.host() == Some("localhost"));
    let host = match is_localhost && origin::is_of_this_machine(requested) {
        true => "localhost",
        false => requested.host(),
    };
    format!("{host}:{http_port}").parse().ok()
}
