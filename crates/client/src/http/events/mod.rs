//! The event log: appends, reads, watches and projections.
//!
//! ```no_run
//! # async fn orders() -> Result<(), Box<dyn std::error::Error>> {
//! use client::http::HttpClient;
//! use client::http::events::{AppendOptions, Event, Position};
//!
//! let log = HttpClient::new("http://127.0.0.1:8080".parse()?).events();
//! let placed = Event::json("placed", &serde_json::json!({ "total": 30 }))?;
//! log.append("acme/orders/42", &[placed], &AppendOptions::expect(0)).await?;
//!
//! let mut projection = log.project("acme/orders", Position::default());
//! loop {
//!     let step = projection.next().await?;
//!     // In one transaction, replace the stored checkpoint `step.previous` with `step.checkpoint`,
//!     // and apply `step.entries`. If another worker has replaced it, project again from there.
//! }
//! # }
//! ```

mod messages;
mod position;
mod project;
mod requests;
mod watch;
mod writes;

pub use messages::{AggregatePage, Append, Appended, AppendedAtomically, Notification};
pub use position::Position;
pub(super) use project::describe_omitted;
pub use project::{Projection, Step};
pub use requests::{EventLog, ListOptions, LogOptions, ReadOptions};
pub use watch::{EventWatch, WatchUpdate};
pub use wire::events::{Batch, Event, ListPage, Listed, LogEntry, LogPage, Omitted, Op};
pub use writes::{AppendOptions, Recreate, Write, WriteOptions};
