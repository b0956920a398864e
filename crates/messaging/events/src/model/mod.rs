//! The pure core: no I/O, no clock and no threads.

mod aggregate;
mod command;
mod compacted;
mod decide;
mod event;
pub(crate) mod fault;
mod horizon;
mod key;
mod layout;
mod record;
mod retention;
mod scope;
pub(crate) mod survey;
mod time_range;
mod transaction;

pub(crate) use aggregate::{Aggregate, Chunk};
pub use command::{Command, Effect, Expect, IdempotencyKey, Write};
pub(crate) use compacted::Compacted;
pub(crate) use decide::{Decision, decide};
pub use event::{Data, Event, Events};
pub(crate) use event::{as_bytes, encode};
pub use horizon::Expiry;
pub(crate) use horizon::{ANY_TYPE, Horizons};
pub use key::Key;
pub(crate) use key::{segment, segments};
pub(crate) use layout::Layout;
pub use layout::Routing;
pub(crate) use record::{Change, Entry, Marker, Record, Skip};
pub use retention::RetentionRule;
pub(crate) use retention::Sweep;
pub use scope::Scope;
pub use time_range::TimeRange;
pub(crate) use transaction::{Lookup, Receipt, Totals, Transaction, Updates, Written};
pub use wire::events::Op;
