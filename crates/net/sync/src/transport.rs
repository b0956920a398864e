//! What a session needs from its connection.

use std::net::IpAddr;
use std::sync::Arc;
use std::task::Waker;

use gate::Key;
use source::{Access, BoxFuture, Code, Fault, Principal, Since, Start, Subscription};
use wire::Cursor;
use wire::websocket::CloseCode;

/// The connection under a [`Protocol`](crate::Protocol). No method blocks.
pub trait Transport {
    /// Queues one JSON frame.
    fn send(&mut self, frame: &[u8]);

    /// Asks the client for a sign of life.
    fn ping(&mut self);

    /// Closes the connection after the queued frames.
    fn close(&mut self, close: Close, reason: &str);

    /// Fails if the server has no memory for another subscription of this connection.
    fn admit_subscription(&self) -> Result<(), Fault>;

    /// Opens a subscription without sending anything yet.
    fn open(&mut self, subscription: Arc<dyn Subscription>, since: &Since) -> (Key, Start);

    /// Sends the initial gap and snapshot, if any. Items follow.
    fn start(&mut self, watch: Key, start: Start);

    /// Drops a subscription.
    fn cancel(&mut self, watch: Key);

    /// The cursor up to which a subscription's items and gaps are queued or sent.
    fn position(&self, watch: Key) -> Cursor;

    /// Where the client can fetch a subscription's state.
    fn catch_up_url(&self, watch: Key) -> Option<String>;

    /// Moves all subscriptions to `principal`. Drops and returns those that it may not keep.
    fn change_principal(&mut self, principal: &Principal) -> Vec<(Key, Code)>;

    /// True if any subscription [has a lease](Subscription::has_lease).
    fn has_leases(&self) -> bool;

    /// Verifies a token that was sent from `address`. The result arrives within a bounded time.
    fn authenticate(
        &self,
        token: &str,
        address: Option<IpAddr>,
    ) -> BoxFuture<Result<Principal, Fault>>;

    /// The current grants and time.
    fn access(&self) -> Access;

    /// The application's current build, if known.
    fn build(&self) -> Option<Arc<str>>;

    /// A waker that leads to a call of [`Protocol::poll_pending`](crate::Protocol::poll_pending).
    fn waker(&self) -> Waker;

    /// Counts an error frame.
    fn count_error(&self, code: Code);

    /// Counts a request that exceeded a limit.
    fn count_exceeded(&self, limit: Exceeded);
}

/// Why a session closes its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Close {
    /// The client was silent for too long.
    Idle,
    /// The client broke a rule or its token is invalid.
    Policy,
    /// The client should reconnect as the last frame said.
    Reconnect,
    /// A temporary failure.
    TryLater,
    /// A code that the protocol defines.
    Code(CloseCode),
}

/// A limit of [`Config`](crate::Config).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exceeded {
    /// `frames`.
    Frames,
    /// `subscriptions`.
    Subscriptions,
}
