//! Posts the changes of a scope to a URL, in order and at least once.
//!
//! Each webhook has a task (`sender`), which repeats three steps:
//!
//! 1. `subscriber` reads a batch of items from the source, as an NDJSON watch does. `unsent` and
//!    `split` divide what is too large for one request, and `portable` rewrites what a
//!    receiver could not parse.
//! 2. `store` saves them as one message, with the cursor after them (`checkpoint`).
//! 3. `endpoint` posts the message in a request from `signing`, until the receiver accepts it.
//!    `rejection` finds a way past one that it never will.
//!
//! A message is saved before it is posted, so its ID and body survive a crash:
//!
//! ```text
//! changes 7 and 8 are read     saved: cursor 8, message A
//! A is posted, and accepted
//! change 9 is read             saved: cursor 9, message B
//! B is posted; the server dies before the response
//! the server starts            B is posted again, and reading resumes after 9
//! a second passes              saved: cursor 9, no message
//! ```
//!
//! There is no queue. While a receiver is down, later changes stay in their source, and those that
//! the source does not retain become a gap.
//!
//! In a cluster, the node with the webhook's lease runs these steps. It releases the lease when it
//! cannot read the source (`probe`).

mod checkpoint;
mod endpoint;
mod error;
mod metrics;
mod options;
mod portable;
mod probe;
mod rejection;
mod sender;
mod service;
mod signing;
mod split;
mod status;
mod store;
mod subscriber;
mod unsent;

pub use endpoint::{Endpoint, InvalidEndpoint, parse_url};
pub use options::{InvalidOption, RequestOptions};
pub use probe::SourceHealth;
pub use service::{Webhook, Webhooks};
pub use signing::{RequestFormat, SignedRequest};
pub use status::{Monitor, SkipError};
pub use store::DIR;
pub use subscriber::Selection;
