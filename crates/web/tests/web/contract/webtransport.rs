//! Opening WebTransport sessions, and the rules that apply before the contract does.

use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::rustls::QuicClientConfig;
use quinn::{Connection, ConnectionError};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::AsyncReadExt;
use web::{Limits, WebTransportConfig};
use web_transport_quinn::proto::ConnectRequest;
use web_transport_quinn::{Session, quinn};

use super::server::Server;
use crate::listener::{Heard, masked, unframe};
use crate::world::{limits, within};

/// Small, so that a reader that stops soon blocks the server.
const STREAM_WINDOW_BYTES: u32 = 128 << 10;

/// Presents the listener's certificate, which test clients trust.
pub(super) fn trusted() -> WebTransportConfig {
    let mut config = WebTransportConfig::default();
    config.is_certificate_trusted = true;
    config
}

pub(super) async fn open(server: &Server) -> Session {
    request(server, "/v1/socket", None).await.unwrap()
}

async fn request(server: &Server, path: &str, origin: Option<&str>) -> Result<Session, String> {
    let url = format!("https://127.0.0.1:{}{path}", server.udp.unwrap().port());
    let mut request = ConnectRequest::new(url::Url::parse(&url).unwrap());
    if let Some(origin) = origin {
        request.headers.insert("origin", origin.parse().unwrap());
    }
    let connection = connect(server, &["h3"]).await.unwrap();
    let session = within(Session::connect(connection, request)).await;
    session.map_err(|error| format!("{error:?}"))
}

async fn connect(server: &Server, protocols: &[&str]) -> Result<Connection, ConnectionError> {
    let mut roots = RootCertStore::empty();
    roots
        .add(server.certificate.as_ref().unwrap().leaf())
        .unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut tls = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    tls.alpn_protocols = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
    let mut config = quinn::ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).unwrap()));
    let mut transport = quinn::TransportConfig::default();
    transport.stream_receive_window(STREAM_WINDOW_BYTES.into());
    config.transport_config(Arc::new(transport));
    let endpoint = quinn::Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap();
    within(
        endpoint
            .connect_with(config, server.udp.unwrap(), "localhost")
            .unwrap(),
    )
    .await
}

fn start(config: WebTransportConfig, configure: fn(&mut Limits)) -> Server {
    let mut limits = limits();
    configure(&mut limits);
    Server::start("doc:/a.md", true, Some(config), limits)
}

#[tokio::test]
async fn mark_clients_keep_the_long_lived_certificate() {
    let server = start(WebTransportConfig::default(), |_| {});
    for protocols in [&["mark"][..], &["h3", "mark"]] {
        let identity = connect(&server, protocols).await.unwrap().peer_identity();
        let chain = identity.unwrap().downcast::<Vec<CertificateDer>>().unwrap();
        assert_eq!(chain[0], server.certificate.as_ref().unwrap().leaf());
    }
    let error = connect(&server, &["h3"]).await.unwrap_err().to_string();
    assert!(error.contains("UnknownIssuer"), "{error}");
}

#[tokio::test]
async fn a_request_needs_the_right_origin_and_url() {
    let server = start(trusted(), |_| {});
    let (http, udp) = (server.addr.port(), server.udp.unwrap().port());
    for host in ["127.0.0.1", "localhost"] {
        let origin = format!("https://{host}:{http}");
        request(&server, "/v1/socket?build=1", Some(&origin))
            .await
            .unwrap();
    }
    let other_port = [udp, 1].into_iter().find(|port| *port != http).unwrap();
    for (path, origin, status) in [
        (
            "/v1/socket",
            Some(format!("https://other.example:{http}")),
            "403",
        ),
        (
            "/v1/socket",
            Some(format!("https://127.0.0.1:{other_port}")),
            "403",
        ),
        ("/v1/socket", Some("null".into()), "403"),
        ("/v1/socket?token=first", None, "400"),
        ("/v1/watch", None, "404"),
    ] {
        let error = request(&server, path, origin.as_deref()).await.unwrap_err();
        assert!(error.contains(status), "{path} from {origin:?}: {error}");
    }
}

#[tokio::test]
async fn a_session_counts_against_the_stream_limit() {
    let server = start(trusted(), |limits| limits.streams.streams = 1);
    let first = open(&server).await;
    let error = request(&server, "/v1/socket", None).await.unwrap_err();
    assert!(error.contains("503"), "{error}");
    drop(first);
    within(async { while request(&server, "/v1/socket", None).await.is_err() {} }).await;
}

#[tokio::test]
async fn a_connection_without_a_session_is_closed() {
    let server = start(trusted(), |limits| {
        limits.streams.hello_timeout = Duration::from_millis(50);
    });
    let connection = connect(&server, &["h3"]).await.unwrap();
    let error = within(connection.closed()).await;
    assert!(
        matches!(error, ConnectionError::ApplicationClosed(_)),
        "{error}"
    );
}

#[tokio::test]
async fn an_oversized_frame_is_rejected_by_its_header() {
    let server = start(trusted(), |_| {});
    let session = open(&server).await;
    let (mut send, mut receive) = session.open_bi().await.unwrap();
    let frame = masked(0x81, &vec![b' '; wire::limits::SYNC_FRAME_LEN_MAX + 1]);
    send.write_all(&frame[..64]).await.unwrap();
    let mut bytes = Vec::new();
    within(AsyncReadExt::read_to_end(&mut receive, &mut bytes))
        .await
        .unwrap();
    assert!(matches!(unframe(&bytes), Some((Heard::Close(1009), _))));
}
