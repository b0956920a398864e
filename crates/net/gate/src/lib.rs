//! What every face needs at its door, whatever it speaks.
//!
//! [`Admission`] decides who gets in, [`Buckets`] how often somebody may ask, both by
//! [`Network`](quota::Network); a [`Certificate`] is what they are shown; a
//! [`Window`] spreads the goodbyes of a drain. A task that serves many clients keeps them in a
//! [`Slab`]; its [`Schedule`] says who is due, its [`Wakes`] to whom something happened. Nothing
//! here owns a socket, spawns or sleeps: faces pass in the time and do what they are told.

mod admission;
mod certificate;
mod drain;
mod proxies;
mod rate;
mod schedule;
mod slab;
mod wakes;

pub use admission::{Admission, Bounds, Over, Seat, Verdict};
pub use certificate::{Certificate, CertificateError};
pub use drain::{Phase, Window, jittered, spread};
pub use proxies::{InvalidProxy, TrustedProxies};
pub use rate::{Bucket, Buckets, Rate, RateLimiter, Sender};
pub use schedule::{Alarm, Schedule};
pub use slab::{Key, Slab};
pub use wakes::{KeyWaker, Wakes};
