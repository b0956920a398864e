//! The sync protocol over WebTransport, on the UDP port of the Mark listener.

mod certificate;
mod config;
mod discovery;
mod service;

pub use config::{InvalidAddress, PublicAddress, WebTransportConfig};
pub(crate) use discovery::Discovery;
pub(crate) use service::WebTransport;
