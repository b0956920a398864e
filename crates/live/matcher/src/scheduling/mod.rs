//! Decides what is read when, and with which statements. No I/O.

mod budget;
mod checks;
mod queue;
mod read;
mod round;

pub(crate) use self::budget::Budget;
pub(crate) use self::checks::{Checks, phase};
pub(crate) use self::queue::{Queue, Speed};
pub(crate) use self::read::{Contents, Purpose, Read, Target, Tracing};
pub use self::round::{Logged, Round};
pub(crate) use self::round::{Recent, first_to_replay};
