//! The HTTP API: requests, subscriptions, documents, live queries, channels, [held streams](holds)
//! and the [event log](events).
//!
//! ```no_run
//! # async fn follow() -> Result<(), Box<dyn std::error::Error>> {
//! use client::http::HttpClient;
//!
//! let client = HttpClient::new("http://127.0.0.1:8080".parse()?);
//! let mut tasks = client.watch_query("open_tasks", [("team", "7")]);
//! loop {
//!     tasks.next().await?;
//!     for task in tasks.rows() {
//!         println!("{}", task.get::<String>("title")?);
//!     }
//! }
//! # }
//! ```

mod api;
mod channels;
pub(crate) mod documents;
#[doc(hidden)]
pub mod embedded;
pub mod events;
pub mod holds;
mod lines;
pub mod mcp;
mod query;
mod rows;
mod subscription;
mod target;
mod url;

pub use api::{ApiError, HttpClient, escaped};
pub use channels::ChannelEvent;
pub use lines::Lines;
pub use query::{QueryUpdate, QueryWatch};
pub use rows::{QueryResult, Record};
pub use subscription::{Item, SubscribeOptions, Subscription, Update};
pub use url::{HttpError, HttpUrl, HttpUrlError};
