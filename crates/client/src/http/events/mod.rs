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
//!     // Store the effects of `step.entries` and `step.checkpoint` in one transaction.
//! }
//! # }
//! ```

mod messages;
mod position;
mod project;
mod requests;
mod watch;

pub use messages::{AggregatePage, Append, Appended, AppendedAtomically, Notification};
pub use position::Position;
pub use project::{Projection, Step};
pub use requests::{AppendOptions, EventLog, ListOptions, LogOptions, ReadOptions, Recreate};
pub use watch::{EventWatch, WatchUpdate};
pub use wire::events::{Batch, Event, ListPage, Listed, LogEntry, LogPage, Op};
