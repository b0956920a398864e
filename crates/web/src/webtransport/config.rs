//! The settings of WebTransport.

use std::str::FromStr;

use hyper::http::uri::Authority;
use thiserror::Error;

/// How browsers reach and verify the UDP listener.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct WebTransportConfig {
    /// The address that clients use, if it differs from the HTTP host and the bound UDP port.
    pub address: Option<PublicAddress>,
    /// True if browsers trust the listener's certificate. Otherwise they receive a short-lived one
    /// and verify its hash.
    pub is_certificate_trusted: bool,
}

/// `HOST:PORT`, or `:PORT` on the host that a client uses for HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicAddress {
    pub(super) host: Option<String>,
    pub(super) port: u16,
}

/// A string that is not a [`PublicAddress`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("expected \"on\", \"off\", :PORT or HOST:PORT, as in rt.example:6309, not {0:?}")]
pub struct InvalidAddress(String);

impl FromStr for PublicAddress {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let address = text.trim().rsplit_once(':').and_then(|(host, port)| {
            let is_valid =
                host.is_empty() || host.parse().is_ok_and(|it: Authority| it.host() == host);
            Some(Self {
                host: (!host.is_empty()).then(|| host.to_ascii_lowercase()),
                port: port.parse().ok().filter(|port| *port > 0 && is_valid)?,
            })
        });
        address.ok_or_else(|| InvalidAddress(text.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_a_port_and_an_optional_host() {
        for (text, host) in [
            (":443", None),
            (" RT.example:443\r\n", Some("rt.example")),
            ("[::1]:443", Some("[::1]")),
        ] {
            let (host, port) = (host.map(str::to_owned), 443);
            assert_eq!(text.parse(), Ok(PublicAddress { host, port }));
        }
        for text in [
            "",
            "on",
            "a:0",
            "a:70000",
            "::1",
            "https://a:443",
            "u@a:443",
            "a b:443",
        ] {
            assert!(text.parse::<PublicAddress>().is_err(), "{text}");
        }
    }
}
