//! The proxy between real sockets: a hyper server in front, as its owner runs it, and back ends
//! that say exactly the bytes a test wants.

#![allow(clippy::unwrap_used)] // A panic is how a test reports, in what tests share too.

mod asides;
mod backlog;
mod bodies;
mod faults;
mod heads;
mod http2;
mod routes;
mod smuggling;
mod stage;
mod upgrades;
