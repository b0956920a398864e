//! The body of an answer on its way to the client.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use thiserror::Error;
use tracing::warn;

use crate::back_end::Turn;
use crate::connection::Connection;
use crate::failure::BoxError;
use crate::idle::Idle;
use crate::lane::Coming;

/// The body of an answer, as its back end sends it.
///
/// It ends with an error if the back end did not finish it; whoever passes it on must cut the
/// client's body then. Dropped before its end it closes the connection to the back end.
pub struct AnswerBody {
    body: Coming,
    /// What brings the body, unless a task of its own does that.
    connection: Option<Box<Connection>>,
    idle: Idle,
    turn: Turn,
}

/// Why the body of an answer broke off.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Cut {
    /// The back end closed the connection, or sent what can't be read.
    #[error("upstream response body was interrupted")]
    Broken(#[source] BoxError),
    /// The back end paused for too long.
    #[error("upstream response body timed out (`proxy.body_idle_timeout_ms`)")]
    Stalled,
}

impl AnswerBody {
    pub(crate) fn new(
        body: Coming,
        connection: Option<Box<Connection>>,
        turn: Turn,
        pause_max: Duration,
    ) -> Self {
        let mut answer = Self {
            body,
            connection,
            idle: Idle::new(pause_max),
            turn,
        };
        if answer.body.is_end_stream() {
            answer.release();
        }
        answer
    }

    /// Gives the connection back once the answer is read.
    fn release(&mut self) {
        if let Some(connection) = self.connection.take() {
            self.turn.back_end().park(connection);
        }
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Some(connection) = &mut self.connection else {
            return Pin::new(&mut self.body).poll_frame(cx);
        };
        let mut silent = Context::from_waker(Waker::noop());
        if let Poll::Ready(piece) = Pin::new(&mut self.body).poll_frame(&mut silent) {
            return Poll::Ready(piece);
        }
        if connection.drive(cx) {
            // Dropping it ends the body, with an error if something is missing.
            self.connection = None;
        }
        Pin::new(&mut self.body).poll_frame(&mut silent)
    }

    fn cut(&mut self, why: Cut) -> Cut {
        let back_end = self.turn.back_end();
        back_end.counters.cut.add_one();
        warn!(back_end = back_end.origin.as_str(), cause = %why, "response truncated");
        self.connection = None;
        why
    }
}

impl Body for AnswerBody {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        let this = self.get_mut();
        let Poll::Ready(piece) = this.poll_piece(cx) else {
            ready!(this.idle.poll_too_long(cx));
            return Poll::Ready(Some(Err(this.cut(Cut::Stalled))));
        };
        this.idle.end_wait();
        let piece = piece.map(|piece| piece.map_err(|error| this.cut(Cut::Broken(error))));
        if piece.is_none() || this.body.is_end_stream() {
            this.release();
        }
        Poll::Ready(piece)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl fmt::Debug for AnswerBody {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnswerBody").finish_non_exhaustive()
    }
}
