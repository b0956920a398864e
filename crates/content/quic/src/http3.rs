//! Shares the UDP port with an HTTP/3 service. ALPN selects the certificate and the protocol.
//!
//! Connections of both protocols count against the same limits on connections and handshakes.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use gate::Certificate;
use quinn::Connection;
use quinn::crypto::rustls::HandshakeData;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_util::task::TaskTracker;

/// The ALPN identifier of HTTP/3.
pub(crate) const ALPN: &[u8] = b"h3";

/// Serves the connections that negotiate HTTP/3.
pub trait Http3Service: Debug + Send + Sync {
    /// The certificate for a handshake, if it differs from the one that Mark clients receive.
    fn certificate(&self) -> Option<Arc<CertifiedKey>>;

    /// Serves `connection` and closes it.
    ///
    /// `remote` is the address that the handshake validated. The connection's own follows a
    /// migration before the new path is validated, so a client can forge it.
    fn serve(
        self: Arc<Self>,
        connection: Connection,
        remote: SocketAddr,
    ) -> Pin<Box<dyn Future<Output = ()> + Send>>;

    /// How long a drain keeps the port open for the service's connections.
    fn drain_timeout(&self) -> Duration;
}

/// A service and its open connections.
#[derive(Debug)]
pub(crate) struct Http3 {
    pub(crate) service: Arc<dyn Http3Service>,
    pub(crate) connections: TaskTracker,
}

impl Http3 {
    /// Waits until the service has closed its connections, or its drain timeout has passed.
    pub(crate) async fn drained(&self) {
        self.connections.close();
        let _ = tokio::time::timeout(self.service.drain_timeout(), self.connections.wait()).await;
    }
}

/// Selects the certificate of a handshake.
#[derive(Debug)]
pub(crate) struct Certificates {
    pub(crate) mark: Certificate,
    pub(crate) http3: Option<Arc<dyn Http3Service>>,
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let offers = |protocol| hello.alpn().into_iter().flatten().any(|it| it == protocol);
        // Mark is negotiated if the client offers both.
        let is_http3 = offers(ALPN) && !offers(crate::ALPN);
        let service = self.http3.as_ref().filter(|_| is_http3);
        let own = service.and_then(|service| service.certificate());
        own.or_else(|| self.mark.resolve(hello))
    }
}

/// True if `connection` negotiated HTTP/3.
pub(crate) fn is_negotiated(connection: &Connection) -> bool {
    let data = connection.handshake_data();
    let data = data.and_then(|data| data.downcast::<HandshakeData>().ok());
    data.is_some_and(|data| data.protocol.as_deref() == Some(ALPN))
}
