//! The bounds of a proxy, which `docs/limits.md` lists.

use std::time::Duration;

/// What a proxy waits for and keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// How long a back end may take to accept a connection, and again for the TLS handshake.
    pub connect_timeout: Duration,
    /// How long a back end may take for the head of its answer after it had the request.
    pub head_timeout: Duration,
    /// How long a body may pause, the client's or the back end's.
    pub body_idle_timeout: Duration,
    /// How long nothing may pass on an upgraded connection.
    pub tunnel_idle_timeout: Duration,
    /// Unused connections that are kept for each back end.
    pub idle_connections: usize,
    /// How long an unused connection is kept.
    pub idle_connection_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            // What back ends are used to from other proxies.
            head_timeout: Duration::from_secs(60),
            body_idle_timeout: Duration::from_secs(60),
            // Most sockets have a heartbeat within the hour; one without a peer has none.
            tunnel_idle_timeout: Duration::from_secs(3_600),
            // A burst of this many requests finds its connections again.
            idle_connections: 256,
            // Below the five seconds after which several common servers close a connection, so
            // that few requests meet a closed one.
            idle_connection_timeout: Duration::from_secs(4),
        }
    }
}
