//! HTTP serving that knows no source: connections, routing, errors, authentication and CORS.
//!
//! From the outside in: [`connection`] speaks HTTP/1 and HTTP/2, [`router`] validates a request and
//! finds its [`route`], and the route's handler turns a [`call`] into an [`answer`]. A long-lived
//! response can take its socket out of HTTP ([`held`]). Listeners share one [`Context`].

pub mod admission;
pub mod answer;
pub mod blocking;
pub mod call;
pub mod compression;
pub mod connection;
pub mod cookie;
pub mod held;
pub mod http2;
pub mod limits;
pub mod login;
pub mod login_resolver;
pub mod metrics;
pub mod oauth;
pub mod origin;
pub mod principal;
pub mod query;
pub mod refusal;
mod request_body;
pub mod route;
pub mod router;
pub mod semaphore;
pub mod tls;
pub mod upload;
pub mod websocket;

mod client;
mod context;
mod deployment;
mod expected_user;
mod grammar;
mod guard;
mod pipe;
mod reserved;
mod timeouts;

pub use context::{Context, Signal, TokenSettings, WebTokens};
pub use deployment::{Deployment, InvalidPrefix, PathPrefix, Readiness};
