//! What a listener is built from, and why that can fail.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use channels::Hub;
use events::EventLog;
use gate::Certificate;
use hold_proxy::Front;
use idempotency::KeysError;
use quota::Memory;
use storage::Storage;
use thiserror::Error;
use tidings_http::WebTokens;
use tidings_http::limits::{Limits, LimitsError};
use tidings_http::origin::Origins;

use crate::app::Demo;
use crate::database_sources::DatabaseSources;

/// What a listener is made of.
#[derive(Clone, Debug)]
pub struct Config {
    /// Where to listen; port 0 takes a free one.
    pub addr: SocketAddr,
    /// The certificate that clients are shown; without one the listener is plain.
    pub certificate: Option<Certificate>,
    /// The bounds.
    pub limits: Limits,
    /// Whether there is room for more.
    pub memory: Memory,
    /// Origins of pages that may use the server from elsewhere.
    pub origins: Origins,
    /// The data directory, which the store has opened: idempotency keys lie there too.
    pub storage: Arc<dyn Storage>,
    /// How JSON web tokens are checked; without it only capability tokens are known.
    pub web_tokens: Option<WebTokens>,
    /// The cookie in which the pages that may use the server have their token, if they have one.
    pub token_cookie: Option<String>,
    /// What streams and sockets draw on.
    pub streams: StreamConfig,
    /// A listener in front of back ends, whose streams are held.
    pub front: Option<Front>,
    /// Where back ends publish to held streams without a token; on loopback.
    pub publish: Option<SocketAddr>,
}

/// What streams and sockets draw on beside the documents.
#[derive(Clone, Debug, Default)]
pub struct StreamConfig {
    /// The build of the application that is current, if it is known at the start.
    pub build: Option<String>,
    /// The declared channels, if there are any. The caller sweeps and closes them.
    pub channels: Option<Hub>,
    /// The channels of held streams, if there are any. The caller sweeps and closes them.
    pub holds: Option<holds::Hub>,
    /// Takes a token from `?token=` too, for clients that can't set a header. It may then stand in
    /// the logs of proxies.
    pub query_tokens: bool,
}

/// The optional sources of a listener. The caller runs and closes them.
#[derive(Clone, Debug, Default)]
pub struct OptionalSources {
    /// Live queries, live pages and mutations.
    pub database: Option<DatabaseSources>,
    /// If set, the listener serves the demo's page.
    pub demo: Option<Demo>,
    /// The event log.
    pub events: Option<EventLog>,
    /// The applications of Pusher's protocol.
    pub pusher: Option<pusher::Pusher>,
    /// The directory of the search index. Without one, the index is kept in memory.
    pub search_index: Option<PathBuf>,
    /// The status of the webhooks, for the console.
    pub webhooks: webhooks::Monitor,
}

/// Why a listener can't be made.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BindError {
    /// The idempotency keys can't be opened.
    #[error(transparent)]
    Keys(#[from] KeysError),
    /// The limits can't work.
    #[error("limits: {0}")]
    Limits(#[from] LimitsError),
    /// The socket can't be had.
    #[error("cannot listen on {addr} (TCP)")]
    Socket {
        /// Where.
        addr: SocketAddr,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// TLS can't be set up.
    #[error("cannot set up TLS")]
    Tls(#[source] rustls::Error),
}
