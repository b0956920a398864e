//! Runs the mutations that [`rows`] has planned. Their changes return through its stream like any
//! others. A `POST /v1/mutations/NAME` takes this way:
//!
//! 1. `service` applies the caller policy, converts the parameters and validates the `events`.
//! 2. `receipt` recognises a retry by its idempotency key, and has its response replayed.
//! 3. `call` runs the SQL, with the receipt and an entry of the `outbox` in its transaction, or
//!    calls the application's URL, which is the mutation's `action`.
//! 4. `publish` sends the events. If the server dies first, the `outbox` does.
//! 5. `service` responds with a cursor that includes the write.
//!
//! An application with `defineSync` runs its mutations itself. `backend` then does steps 4 and 5.

mod backend;
mod call;
mod claims;
mod events;
mod full;
mod outbox;
mod publish;
mod receipt;
mod request;
mod service;
mod state;

pub use request::{Action, Mutated, MutationRequest};
pub use service::Mutator;
