//! Gives each caller a share of the server's queues, stores and memory.
//!
//! There is one rule, which network switches know as a *dynamic threshold*: a caller can hold at
//! most seven times what it leaves free. Of 800 idempotency keys:
//!
//! ```text
//! Ann is alone, and takes all that she can    700; 100 stay free
//! Bob takes 10                                he gets them at once
//! Eve takes all that she can                  79; 11 stay free for the next caller
//! ```
//!
//! 1. An [`Account`] names the caller.
//! 2. [`Balances`] counts what each holds, and applies the rule.
//! 3. A [`FairSemaphore`] lets callers wait for permits, and take turns.
//! 4. [`Memory`] applies the rule to the resident memory, and says who must give some back.
//!
//! Nothing here needs a runtime or reads a clock.

mod account;
mod balances;
mod memory;
mod network;
mod semaphore;

pub use self::account::Account;
pub use self::balances::{Balances, is_within_share};
pub use self::memory::{Charge, Crossing, Memory};
pub use self::network::Network;
pub use self::semaphore::{FairSemaphore, Permit};
