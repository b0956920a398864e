//! The client for the server's own requests to an application. It follows no redirect.

use bytes::Bytes;
use http_body_util::Full;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Builder, Client};
use hyper_util::rt::TokioExecutor;

use crate::proxy::system_tls;

/// An HTTP/1.1 client with a pool of connections.
pub type HttpClient = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// A new client. Reads the system's root certificates.
pub fn http_client() -> HttpClient {
    build(&Client::builder(TokioExecutor::new()))
}

/// Like [`http_client`], but it writes the names of headers as in `Content-Type`.
pub fn title_case_http_client() -> HttpClient {
    build(Client::builder(TokioExecutor::new()).http1_title_case_headers(true))
}

fn build(builder: &Builder) -> HttpClient {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    // Otherwise the end of a large body waits for a delayed acknowledgement.
    tcp.set_nodelay(true);
    let connector = HttpsConnectorBuilder::new()
        .with_tls_config(system_tls())
        .https_or_http()
        .enable_http1()
        .wrap_connector(tcp);
    builder.build(connector)
}

/// An error with its causes, which the client's own text leaves out.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(error.source(), |cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
