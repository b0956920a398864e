//! The settings of a relay.

use std::net::{IpAddr, SocketAddr};

use client::{KnownServers, MarkUrl, ServerAddress, Trust};

use super::{ConfigError, Secret, Settings};

/// `[relay]`, as it was written.
#[derive(Clone, Debug)]
pub(crate) struct RelaySettings {
    pub(super) upstream: Option<String>,
    pub(super) token: Option<Secret>,
    pub(super) insecure: bool,
    pub(super) cache_bytes: usize,
}

impl Default for RelaySettings {
    fn default() -> Self {
        Self {
            upstream: None,
            token: None,
            insecure: false,
            cache_bytes: 64 << 20,
        }
    }
}

impl Settings {
    /// Returns the URL of the upstream server if this server is a relay.
    pub(crate) fn upstream(&self) -> Option<&str> {
        self.relay.upstream.as_deref()
    }

    /// Returns the checked configuration if this server is a relay.
    pub(crate) fn relay_config(&self) -> Result<Option<::relay::Config>, ConfigError> {
        let Some(url) = self.upstream() else {
            return Ok(None);
        };
        let upstream = parse_upstream(url, self.mark).map_err(ConfigError::Relay)?;
        let conflicts = [
            "auth.tokens",
            "bus.url",
            "documents.public",
            "documents.store",
        ];
        if let Some(key) = conflicts.iter().find(|key| self.configured.contains(**key)) {
            return Err(ConfigError::Relay(format!(
                "cannot be combined with {key}, because a relay gets its documents and tokens from \
                 the origin"
            )));
        }
        let token = self
            .relay
            .token
            .as_ref()
            .map(|it| it.as_str().trim().to_owned());
        let trust = match self.relay.insecure || is_loopback(&upstream) && token.is_none() {
            true => Trust::Anyone,
            false => Trust::FirstUse(KnownServers::new(self.private_dir().join("known_servers"))),
        };
        let mut listeners = [Some(self.mark), self.http].into_iter().flatten();
        Ok(Some(::relay::Config {
            upstream,
            trust,
            token,
            ring_len: self.ring_len,
            cache_bytes: self.relay.cache_bytes,
            outage_grace: broker::OUTAGE_GRACE,
            is_local: listeners.all(|address| address.ip().is_loopback()),
        }))
    }
}

/// The errors do not quote the URL, which could contain a token.
fn parse_upstream(text: &str, own: SocketAddr) -> Result<ServerAddress, String> {
    let url: MarkUrl = text
        .parse()
        .map_err(|error| format!("must be a URL such as mark://origin.example:6309: {error}"))?;
    if !url.path.path.is_root() {
        return Err("must not have a path, because a relay serves all documents".to_owned());
    }
    let is_own_host = match url.server.host().parse::<IpAddr>() {
        Ok(ip) if !own.ip().is_unspecified() => ip == own.ip(),
        _ => is_loopback(&url.server) && (own.ip().is_loopback() || own.ip().is_unspecified()),
    };
    if is_own_host && url.server.port() == own.port() {
        return Err(format!(
            "is this relay's own address, {own}; name the origin, or move the relay with --mark"
        ));
    }
    Ok(url.server)
}

fn is_loopback(server: &ServerAddress) -> bool {
    let host = server.host();
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
