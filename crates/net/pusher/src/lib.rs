//! Pusher's protocol on top of channels (`docs/reference/pusher.md`).
//!
//! All applications share one [`channels::Hub`], apart from the declared channels. `topics` maps
//! their channel names to its topics. An event takes these steps:
//!
//! 1. `api` verifies a backend's request, and `trigger` parses its body. A client's event arrives
//!    in its `session` instead.
//! 2. The event's frame is built once, and published to the hub, which reaches the other nodes.
//! 3. The delivery loop sends it to the subscribers, in the format of `frames`.
//!
//! Clients have no cursor, so a socket that has lost an event is closed. `webhook` reports to the
//! backend, `observer` serves `tidings watch`, and `service` runs the background work.

mod api;
mod app;
mod frames;
mod limits;
mod metrics;
mod names;
mod observer;
mod pusher;
mod rejection;
mod service;
mod session;
mod signature;
mod topics;
mod trigger;
mod webhook;

pub use api::{Backend, SignedRequest};
pub use app::AppConfig;
pub use frames::client::{ClientFrame, Member};
pub use limits::{APP_NAME_BYTES_MAX, CHANNELS_PER_SOCKET, DATA_BYTES_MAX};
pub use names::ChannelName;
pub use pusher::Pusher;
pub use rejection::Rejection;
pub use service::Service;
pub use session::Refusal;
pub use topics::declarations;
pub use trigger::Trigger;
