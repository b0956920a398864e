//! What a connection needs from the protocol that runs on it.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gate::Key;
use source::{BoxFuture, Code, Fault, ForwardedCookies, Published};

use crate::transport::Transport;

/// The state of one client that exchanges text frames. No method blocks.
///
/// The transport calls the `handle_*` methods for input and timers,
/// [`poll_pending`](Self::poll_pending) when its waker fires, and
/// [`handle_timeout`](Self::handle_timeout) no later than [`deadline`](Self::deadline).
pub trait Protocol: Debug + Send {
    /// Called once, before any frame.
    fn handle_open(&mut self, _io: &mut dyn Transport) {}

    /// Processes a text frame. Returns false if it exceeds the rate limit.
    fn handle_frame(&mut self, text: &str, now: Instant, io: &mut dyn Transport) -> bool;

    /// Counts a frame of the transport, such as a ping. Returns false if it exceeds the rate limit,
    /// in which case it is not a sign of life.
    fn handle_activity(&mut self, now: Instant) -> bool;

    /// Keeps an idle connection alive. Called at least once in each heartbeat interval.
    fn handle_heartbeat(&self, now: Instant, io: &mut dyn Transport);

    /// When the session times out unless the client sends something, or has other work to do.
    fn deadline(&self) -> Instant;

    /// Does what is due at [`deadline`](Self::deadline), such as closing the connection.
    fn handle_timeout(&mut self, now: Instant, io: &mut dyn Transport);

    /// Checks the credentials that only the protocol knows, whenever the transport checks its own.
    fn reauthorize(&mut self, _io: &mut dyn Transport) {}

    /// Reports a subscription that the transport is dropping.
    fn handle_ended(&mut self, watch: Key, code: Code, io: &mut dyn Transport);

    /// Forgets a subscription that has delivered its last item.
    fn handle_finished(&mut self, _watch: Key) {}

    /// Asks the client to reconnect, and closes the connection.
    fn disconnect(&self, reason: &str, retry_after: Duration, io: &mut dyn Transport);

    /// Completes the requests whose decision is ready.
    fn poll_pending(&mut self, io: &mut dyn Transport);

    /// Ends the session. Returns its pending publications, which the transport must complete: a
    /// page may publish and close at once.
    fn finish(self: Box<Self>) -> Vec<BoxFuture<Result<Published, Fault>>> {
        Vec::new()
    }

    /// False if a client cannot resume, so that closing an old connection would lose events.
    fn can_resume(&self) -> bool {
        true
    }

    /// Announces the application's current build, once, if the client runs another.
    fn handle_build(&mut self, _io: &mut dyn Transport) {}

    /// Sends the position of each subscription that `is_included`.
    fn send_positions(&self, _is_included: &dyn Fn(Key) -> bool, _io: &mut dyn Transport) {}

    /// The cookies that the connection opened with, for authorisation endpoints.
    fn cookies(&self) -> Option<Arc<ForwardedCookies>> {
        None
    }
}
