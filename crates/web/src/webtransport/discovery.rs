//! Tells a client where to open a session and which certificates to expect.

use std::net::{IpAddr, Ipv4Addr};

use hyper::http::request::Parts;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::Serialize;
use source::{Code, Fault};
use tidings_http::origin;
use wire::ContentHash;

use super::service::WebTransport;

/// The server's WebTransport endpoint.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "WebTransport")]
pub(crate) struct Discovery {
    /// The host to connect to, if it differs from the one that this request was sent to.
    host: Option<String>,
    /// The UDP port.
    port: u16,
    /// Hexadecimal SHA-256 hashes for `serverCertificateHashes`. Empty if the certificate is
    /// verified as for HTTPS.
    hashes: Vec<String>,
}

impl Discovery {
    /// Describes `service` to the client that sent `head`.
    pub(crate) fn new(service: &WebTransport, head: &Parts, now: Timestamp) -> Result<Self, Fault> {
        let is_local = !origin::is_forwarded(&head.headers)
            && origin::host(head)?.is_some_and(|host| origin::is_of_this_machine(&host));
        let (ip, port) = (service.udp.ip(), service.udp.port());
        let (host, port) = match &service.address {
            Some(address) => (address.host.clone(), address.port),
            None if ip.is_loopback() && !is_local => {
                let detail = "WebTransport listens on loopback only (`serve.mark`)";
                return Err(Fault::detailed(Code::NotFound, detail));
            }
            None if is_local && service.certificate.is_some() => (loopback_host(ip), port),
            None => (None, port),
        };
        let certificates = service.certificate.as_ref().and_then(|it| it.at(now));
        let hashes = certificates.iter().flatten();
        let hashes = hashes
            .map(|key| ContentHash::of(&key.cert[0]).hex())
            .collect();
        Ok(Self { host, port, hashes })
    }
}

/// The loopback address that reaches a socket bound to `ip`. Chromium tries only the first address
/// of `localhost`, which may be of the other family.
fn loopback_host(ip: IpAddr) -> Option<String> {
    match ip {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Some(Ipv4Addr::LOCALHOST.to_string()),
        IpAddr::V4(ip) if ip.is_loopback() => Some(ip.to_string()),
        IpAddr::V6(ip) if ip.is_loopback() => Some(format!("[{ip}]")),
        _ => None,
    }
}
