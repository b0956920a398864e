//! Finite streams: hold channels with a start and a stored end, such as a language model's answer.
//!
//! A stream is kept whole until it expires, so a reader can start at its beginning at any time.
//! Only a close ends a reader cleanly. Everything else aborts it, because clients take a clean end
//! for a whole answer.
//!
//! 1. [`Streams`] checks the limits of all streams together, and writes an `entry` to a broker: a
//!    journal on one server, or a NATS stream in a cluster.
//! 2. The broker passes each entry to the `table` of every node, which applies the rules of one
//!    `stream`. They depend only on the entries, so all nodes agree.
//! 3. A [`Reader`] follows the stream's `events`, as its producer sent them or with IDs.
//!
//! [`EventParser`] splits a backend's own response into parts to publish.

mod entry;
mod events;
mod format1;
mod parser;
mod reader;
mod stream;
mod streams;
mod table;

pub use entry::{End, Key, Part, Publication, Reconnect};
pub use parser::{EventParser, Remainder};
pub use reader::{Framing, Next, Reader, Start};
pub use stream::{State, Status};
pub use streams::{Limits, Stats, Streams, Timeouts};
