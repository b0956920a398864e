//! Finds the address of a client behind trusted reverse proxies.
//!
//! Each proxy appends its peer to `X-Forwarded-For`, and a client can send any value to start with.
//! The client is therefore the last address in the header that is not a trusted proxy.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use thiserror::Error;

/// The networks whose `X-Forwarded-For` header is believed.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies(Vec<IpNet>);

/// A string that is neither an address nor a network.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("expected an IP address or a network such as 10.0.0.0/8, not {0:?}")]
pub struct InvalidProxy(String);

impl TrustedProxies {
    /// Parses IP addresses, networks in CIDR notation, and `localhost`.
    pub fn parse<'a>(entries: impl IntoIterator<Item = &'a str>) -> Result<Self, InvalidProxy> {
        let mut networks = Vec::new();
        for entry in entries {
            let names = match entry.eq_ignore_ascii_case("localhost") {
                true => &["127.0.0.0/8", "::1"][..],
                false => &[entry],
            };
            for name in names {
                let network = name.parse().ok().or_else(|| Some(address(name)?.into()));
                networks.push(network.ok_or_else(|| InvalidProxy(entry.to_owned()))?);
            }
        }
        Ok(Self(networks))
    }

    /// True if `address` is a trusted proxy.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|network| network.contains(&address))
    }

    /// The client of a request from `peer`, given the values of its `X-Forwarded-For` headers.
    ///
    /// If a proxy reports no valid address, that proxy counts as the client.
    pub fn client<'a>(
        &self,
        peer: IpAddr,
        forwarded_for: impl DoubleEndedIterator<Item = &'a [u8]>,
    ) -> IpAddr {
        let entries = forwarded_for.flat_map(|value| value.split(|byte| *byte == b','));
        let mut hops = entries.rev().map(|it| address(str::from_utf8(it).ok()?));
        let mut client = peer;
        while self.contains(client)
            && let Some(Some(hop)) = hops.next()
        {
            client = hop;
        }
        client
    }
}

/// Parses an address. Some load balancers add brackets or the port.
fn address(text: &str) -> Option<IpAddr> {
    let text = text.trim();
    let with_port = || text.parse().ok().map(|it: SocketAddr| it.ip());
    let address = text.trim_matches(['[', ']']).parse().ok();
    Some(address.or_else(with_port)?.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(peer: &str, headers: &[&[u8]]) -> String {
        let proxies = TrustedProxies::parse(["10.0.0.0/8", "2001:db8::1", "LocalHost"]).unwrap();
        let client = proxies.client(peer.parse().unwrap(), headers.iter().copied());
        client.to_string()
    }

    #[test]
    fn the_client_is_the_last_address_that_is_not_trusted() {
        for (peer, headers, expected) in [
            ("192.0.2.9", &["192.0.2.1"][..], "192.0.2.9"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("::1", &["192.0.2.1"], "192.0.2.1"),
            ("::ffff:10.0.0.1", &["192.0.2.1"], "192.0.2.1"),
            ("10.0.0.1", &["192.0.2.1, 192.0.2.2,10.1.1.1"], "192.0.2.2"),
            ("10.0.0.1", &["192.0.2.1", "2001:db8::1"], "192.0.2.1"),
            ("10.0.0.1", &["192.0.2.1:4711"], "192.0.2.1"),
            ("10.0.0.1", &["[2001:db8::2]:4711"], "2001:db8::2"),
            ("10.0.0.1", &["192.0.2.1, unknown, 10.0.0.2"], "10.0.0.2"),
            ("10.0.0.1", &["10.0.0.3, 10.0.0.2"], "10.0.0.3"),
        ] {
            let bytes: Vec<_> = headers.iter().map(|it| it.as_bytes()).collect();
            assert_eq!(client(peer, &bytes), expected, "{peer} {headers:?}");
        }
    }

    #[test]
    fn nothing_that_a_client_sends_changes_its_address() {
        const PARTS: [&[u8]; 8] = [b"", b",", b" ", b"[", b":", b"\xff", b"10.0.0.2", b"::2"];
        for case in 0..PARTS.len().pow(4) {
            let sent = [0, 3, 6, 9].map(|shift| PARTS[case >> shift & 7]).concat();
            let appended = [&sent[..], b", 192.0.2.1"].concat();
            assert_eq!(client("10.0.0.1", &[&appended]), "192.0.2.1");
            assert_eq!(client("10.0.0.1", &[&sent, b"192.0.2.1"]), "192.0.2.1");
        }
    }

    #[test]
    fn an_invalid_entry_is_named() {
        for entry in ["nginx", "10.0.0.0/33", "*", ""] {
            let error = TrustedProxies::parse([entry]).unwrap_err();
            assert_eq!(error, InvalidProxy(entry.to_owned()));
        }
    }
}
