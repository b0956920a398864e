//! A reverse proxy that holds streams, requests and WebSockets for a back end (GRIP and M0).
//!
//! `front` forwards each request and inspects the response headers. If they contain a hold
//! instruction, the back end is released and the client stays connected: on the shared fan-out
//! (`stream`), with its own filters and links (`session`), as a long poll (`response`) or as a
//! WebSocket (`socket`). A finite stream has a body that can be aborted (`finite`). A signed URL
//! opens a stream without a back-end request (`signed`). Back ends send their items to `publish`.

mod config;
mod encoding;
mod finite;
mod format;
mod front;
mod link;
mod present;
mod publish;
mod response;
mod session;
mod signed;
mod socket;
mod state;
mod stream;
mod trust;
mod upstream;

pub use config::{Front, SignedUrls};
pub use front::serve as serve_front;
pub use publish::{HoldPublished, Publisher, execute, serve as serve_publish};
pub use state::HoldProxy;
