//! The HTTP listeners and each source's routes.
//!
//! [`WebServer`] registers the sources, and assembles `tidings-http`, `fanout` and `hold-proxy`
//! into the API listener, the proxy listener and the publish listener.

mod any_origin;
mod app;
mod assemble;
mod auth_client;
mod channel;
mod config;
mod console;
mod database_sources;
mod demo;
mod documents;
mod events;
mod handshake_queue;
mod health;
mod holds;
mod idempotency_key;
mod library;
mod live;
mod login;
mod mcp;
mod mutations;
mod navigation;
mod openapi;
mod page_script;
mod pusher;
mod queries;
mod recordings;
mod routes;
mod schema;
mod server;
mod session_effect;
mod shape;
mod socket;
mod status;
mod watch;
mod webtransport;
mod whoami;

pub use app::{Demo, DemoCommands, DemoFramework};
pub use config::{BindError, Config, OptionalSources, StreamConfig};
pub use database_sources::DatabaseSources;
pub use hold_proxy::{Front, SignedUrls};
pub use idempotency::KeysError;
pub use login::{LoginConfig, Logins};
pub use server::WebServer;
pub use tidings_http::limits::{Limits, LimitsError, StreamLimits};
pub use tidings_http::origin::{Origins, OriginsError};
pub use tidings_http::{Deployment, InvalidPrefix, PathPrefix, Readiness, WebTokens};
pub use webtransport::{InvalidAddress, PublicAddress, WebTransportConfig};
