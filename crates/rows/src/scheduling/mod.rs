//! Decides what is read when, and with which statements. No I/O.

mod queue;
mod read;
mod round;

pub(crate) use self::queue::{Caller, Queue};
pub(crate) use self::read::{Contents, Read, Target};
pub(crate) use self::round::{Logged, Recent, Round};
