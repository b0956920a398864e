//! The rows of results, their histories, and the frames that subscribers receive. No I/O.

pub(crate) mod change_log;
mod cursor;
mod diff;
pub(crate) mod encode;
mod frame;
pub(crate) mod guard;
pub(crate) mod history;
pub(crate) mod merge;
pub(crate) mod output;
pub(crate) mod reader;
pub(crate) mod record;
pub(crate) mod window;
