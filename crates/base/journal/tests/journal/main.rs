//! The journal on a disk that crashes.

#![allow(clippy::unwrap_used)] // A panic is how a test reports, in what tests share too.

mod commit;
mod copy;
mod crash;
mod log;
mod padding;
mod replay;
mod streaming;
mod support;
