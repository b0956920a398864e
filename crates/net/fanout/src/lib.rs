//! Delivers subscriptions to SSE, NDJSON, WebSocket and WebTransport clients.
//!
//! Each connection belongs to one worker task. Watches that receive the same bytes form a cohort
//! with one reader: a batch is read once, encoded once and sent to many sockets per system call,
//! without an allocation per socket.
//!
//! A subscriber receives everything after its starting position in order, or a gap (P3, P7), and a
//! heartbeat with its position when nothing happens (P4). A blocked socket keeps the rest of one
//! frame and continues on its own reader until it has caught up or stalls (P12).
//!
//! From the bottom up: `connection` writes one socket, `watches` tracks cohorts, `subscriber`
//! opens and reauthorises a connection's watches, `client` runs its life cycle, `broadcast`
//! delivers to cohorts and `worker` is the event loop.
//!
//! A task per socket was rejected: it measured 20% more CPU per copy and six times the memory.

mod arrival;
mod backpressure;
mod body;
mod broadcast;
mod client;
mod connection;
mod connections;
mod fanout;
mod format;
mod io;
mod large_frames;
mod lifetime;
mod metrics;
mod positions;
mod shared;
mod subscriber;
mod watches;
mod websocket;
mod worker;
mod writer;

pub use arrival::{ForeignSession, Stream};
pub use fanout::{Fanout, Restriction};
pub use format::{Format, Gap, Opening, Records};
pub use lifetime::{Disconnect, Lifetime};
pub use metrics::{End, FrameKind, StreamMetrics};
