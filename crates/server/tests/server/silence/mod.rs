//! The silence checker over the built server, the file store and its faces.
//!
//! Writers and watchers run against a real process over real QUIC and TCP while it is killed,
//! drained, cut off and robbed of its tokens. At the end every acknowledged write must have reached
//! every watcher in scope, or lie behind a gap that the watcher was told (P3, P5, P6, P10, P13).

mod faults;
mod soak;
mod web;
mod world;
