//! The rows of results, their histories, and the frames that subscribers receive. No I/O.

pub(crate) mod change_log;
mod diff;
mod frame;
pub(crate) mod history;
pub(crate) mod merge;
pub(crate) mod output;
pub(crate) mod window;
