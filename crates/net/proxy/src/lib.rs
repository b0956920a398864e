//! A streaming reverse proxy as a library.
//!
//! The owner has the listener. For each request it calls [`Proxy::forward`], which gives the
//! answer as soon as its head is there, and decides what becomes of it. Bodies stream both ways
//! and are never collected: a client that reads slowly slows its back end, and nobody else.
//!
//! # What it promises
//! - `Host` and the path reach the back end byte for byte, unless its [`Origin`] has a path or a
//!   `host`; hop-by-hop headers reach nobody.
//! - An answer that a back end did not finish never ends cleanly: its body ends with an error.
//! - A request is sent twice only if the first time can't have had an effect: see [`Proxy`].
//! - Each [`Failure`] names cause and back end for the log, and has a text without internals for
//!   the client.
//!
//! # What it leaves to others
//! Routes are no access control: `..` and percent signs in a path are the back end's to read.
//! Only a back end below a path is protected from them.
//! Interim answers (103) are told to a request's [`Interim`]. Over HTTP/1 the owner's connection
//! has to be in a [`Beside`], by which its [`Aside`] writes them, and trailers that no head
//! announced; the server side of hyper can't, and over HTTP/2 it has no way for interim answers.
//!
//! # Who drives a connection
//! Over HTTP/1 whoever waits for it: the connection to a back end is polled by the task of the
//! request that uses it, not by a task of its own. A request so costs no hand-over between threads.
//! A task per connection was rejected for that cost; only a request whose upload outlasts the head
//! of its answer gets one, since nobody may be polling the answer while the upload has to go on.
//! Over HTTP/2 requests share a connection, which so has to have a task.

mod answer;
mod aside;
mod back_end;
mod config;
mod connection;
mod counters;
mod dialer;
mod failure;
mod heads;
mod http_client;
mod idle;
mod interim;
mod lane;
mod limits;
mod mount;
mod origin;
mod proxy;
mod route;
mod shared;
mod stream;
mod system_tls;
mod transport;
mod tunnel;
mod upload;

pub use answer::{AnswerBody, Cut};
pub use aside::{Aside, Beside, Trailing};
pub use back_end::Health;
pub use config::{Config, ConfigError, Route, Trust};
pub use counters::Stats;
pub use failure::Failure;
pub use heads::{read_as, strip_hops, takes_trailers};
pub use http_client::{HttpClient, error_chain, http_client, http_client_with};
pub use interim::Interim;
pub use limits::Limits;
pub use origin::{Origin, OriginError};
pub use proxy::{Client, Forwarded, Proxy};
pub use route::Along;
pub use system_tls::system_tls;
pub use tunnel::Tunnel;
