//! Electric's shape protocol on top of live queries, without HTTP.
//!
//! A *shape* is one entity, filtered by its policy and a client's `where`, and served as a log: the
//! current rows as inserts, then changes.
//!
//! ```text
//! Request ──▶ clause ──▶ select ──▶ table ───────────▶ Reader ──▶ Batch
//!             (parse)    (print)    (shared, cached)   (offset)   (JSON)
//! ```
//!
//! A handle names a shape's definition, and an offset contains a digest of its rows. Both mean the
//! same on every server and after a restart. A server that does not have an offset's rows in its
//! log sends `must-refetch` and the current rows, so a change is never skipped. The handle of a
//! client that loads subsets also names its server (`handle`).

mod clause;
mod handle;
mod horizon;
pub mod limits;
mod message;
mod offset;
mod reader;
mod request;
mod select;
mod service;
mod subset;
mod table;
mod value;

pub use clause::Clause;
pub use message::{Batch, Framing};
pub use reader::Reader;
pub use request::{Request, Subset};
pub use select::Printer;
pub use service::{Opened, Shapes};
pub use table::Select;

use source::{Code, Fault};

/// The error for an invalid request parameter.
fn invalid(parameter: &str, problem: impl std::fmt::Display) -> Fault {
    Fault::detailed(Code::BadParameter, format!("`{parameter}`: {problem}"))
}
