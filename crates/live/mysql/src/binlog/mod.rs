//! The binary log. Only `stream` and `compression` do I/O.
//!
//! `stream` receives events, unless `compression` finds them too large. `framer` groups them into
//! transactions, and `decoder` turns those into commits. It asks `coverage` which tables matter,
//! `statement` what a logged SQL text does, and `rows` and `column` for the values. In a cluster,
//! `assembler` stands between the framer of one node and the decoders of all, and removes
//! `literals`.

mod assembler;
mod column;
mod compression;
mod coverage;
mod decoder;
mod framer;
pub(crate) mod fuzz;
mod literals;
mod reader;
mod rows;
mod statement;
mod stream;
#[cfg(test)]
mod tests;

pub(crate) use assembler::{Assembler, Transaction};
pub(crate) use compression::CompressionGuard;
pub(crate) use coverage::Coverage;
pub(crate) use decoder::{Decoded, Decoder, decode};
pub(crate) use framer::{Ending, Event};
pub(crate) use stream::{Events, LogEnd};

/// A transaction is never split between files, so one can exceed their usual limit of 1 GiB.
const OFFSET_BITS: u32 = 39;

/// Combines the number in a name such as `binlog.000007` with an offset in that file.
pub(crate) fn position(file: &str, offset: u64) -> Option<u64> {
    let number: i64 = file.rsplit_once('.')?.1.parse().ok()?;
    let start = u64::try_from(number.checked_mul(1 << OFFSET_BITS)?).ok()?;
    (offset < 1 << OFFSET_BITS).then_some(start | offset)
}
