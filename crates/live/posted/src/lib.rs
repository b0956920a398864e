//! Live queries from application code.
//!
//! ```text
//! backend ── SQL, parameters, user ──▶ post ──▶ rows, cursor, handle ──▶ page
//!                                       │                                 │
//!                                      plan ◀── subscribe ◀── live:HANDLE ┘
//! ```
//!
//! A handle contains the statement and its parameters, encrypted. Any server with the key can
//! therefore serve it, and nothing is stored for it. Its result is kept like that of a declared
//! query. A `POST /v1/live` takes this way:
//!
//! 1. `post` authorises and validates it. `connection` compares the backend's session with ours.
//! 2. `form` reduces it to a `statement` that others can share, and `clock` finds parameters that
//!    come from the backend's clock.
//! 3. `plan` has [`rows`] plan that statement, and checks it against the settings in `[live]`.
//! 4. `handle` seals the statement, its values and who may subscribe.
//! 5. `subscribe` opens the handle for a page, and ends the subscription when it expires, or when
//!    its gate closes.
//!
//! A gate, which is the `while` of `live()`, is a second SELECT that must return a row. `gate`
//! checks that it does. [`rows::Permissions`] holds each patch back until the gate has its commits.
//!
//! `recorded` plans the statements of the crate `recordings` in the same way.

mod analysis;
mod clock;
mod compared_settings;
mod connection;
mod form;
mod gate;
mod handle;
mod packing;
mod plan;
mod post;
mod recorded;
mod statement;
mod subscribe;

pub use connection::SharedState;
pub use handle::{HandleKey, LIVE_REQUEST_BYTES_MAX};
pub use post::{LiveHandle, LiveRequest, PostedQueries};
pub use recorded::CLOCK_REFRESH;
pub use statement::{Recorded, Statement};
pub use subscribe::PREFIX;
