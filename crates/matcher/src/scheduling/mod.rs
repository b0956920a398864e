//! Decides what is read when, and with which statements. No I/O.

mod queue;
mod read;
mod round;

pub use self::queue::Caller;
pub(crate) use self::queue::Queue;
pub(crate) use self::read::{Contents, Purpose, Read, Target, Tracing};
pub(crate) use self::round::Recent;
pub use self::round::{Logged, Round};
