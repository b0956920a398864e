//! Applies the limit on a client's frames. A frame above it waits, because Pusher's clients repeat
//! neither a subscription nor its end.

use std::collections::VecDeque;
use std::time::Instant;

use sync::{Exceeded, Transport};

use super::{Session, close};
use crate::frames::client::ClientFrame;
use crate::frames::server::ErrorCode;
use crate::limits::{SUBSCRIPTION_COST, WAITING_BYTES_MAX};
use crate::rejection::{Cause, Rejection};

/// The frames that wait for the limit, oldest first.
#[derive(Debug)]
pub(super) struct Backlog {
    frames: VecDeque<Box<str>>,
    bytes: usize,
    pub(super) resumes_at: Instant,
}

impl Session {
    /// Returns false if the frame was not processed yet.
    pub(super) fn pace(&mut self, text: &str, now: Instant, io: &mut dyn Transport) -> bool {
        let frame = ClientFrame::parse(text);
        let resumes_at = match &self.backlog {
            Some(backlog) => backlog.resumes_at,
            None => match self.pay(&frame, now) {
                Ok(()) => {
                    self.dispatch(frame, now, io);
                    return true;
                }
                Err(resumes_at) => resumes_at,
            },
        };
        io.count_exceeded(Exceeded::Frames);
        // These change nothing, and a late client event is of no use.
        if self.backlog.is_none() && matches!(frame, Err(_) | Ok(ClientFrame::Event(_))) {
            let rejection = Cause::Rate.because(self.config.describe_frame_limit());
            self.report(rejection.into(), None, io);
            return false;
        }
        let backlog = self.backlog.get_or_insert_with(|| {
            Box::new(Backlog {
                frames: VecDeque::new(),
                bytes: 0,
                resumes_at,
            })
        });
        backlog.frames.push_back(text.into());
        backlog.bytes += size_of::<Box<str>>() + text.len();
        if backlog.bytes > WAITING_BYTES_MAX {
            let rejection = Cause::Rate.because(self.config.describe_frame_limit());
            self.report(rejection.into(), None, io);
            self.backlog = None;
            close(ErrorCode::TryLater, "too many frames", io);
        }
        false
    }

    /// Processes the waiting frames for which the limit has room by `now`.
    pub(super) fn resume(&mut self, now: Instant, io: &mut dyn Transport) {
        let Some(mut backlog) = self.backlog.take() else {
            return;
        };
        while let Some(text) = backlog.frames.front() {
            let frame = ClientFrame::parse(text);
            if let Err(resumes_at) = self.pay(&frame, now) {
                backlog.resumes_at = resumes_at;
                self.backlog = Some(backlog);
                return;
            }
            self.dispatch(frame, now, io);
            backlog.bytes -= size_of::<Box<str>>() + text.len();
            backlog.frames.pop_front();
        }
    }

    /// Counts `frame` against the limit, or returns when it can be.
    fn pay(
        &mut self,
        frame: &Result<ClientFrame<'_>, Rejection>,
        now: Instant,
    ) -> Result<(), Instant> {
        let cost = match frame {
            // Each member of a presence channel receives the change.
            Ok(ClientFrame::Subscribe(request)) if request.channel.starts_with("presence-") => 1.0,
            Ok(ClientFrame::Subscribe(_) | ClientFrame::Unsubscribe(_)) => SUBSCRIPTION_COST,
            _ => 1.0,
        };
        let paid = self.frame_budget.take_amount(self.config.frames, now, cost);
        paid.map_err(|delay| now + delay)?;
        self.last_frame = now;
        Ok(())
    }
}
