//! One connection to a back end, driven by the request that has it.
//!
//! Hyper splits a connection into a driver, which reads and writes, and handles that talk to it by
//! channels. Both live in one task here. So the driver is polled with the task's waker, and the
//! handles with none, after it: what they wait for can only come from the driver, and a wake-up
//! between the two would make the task run once more for nothing. For the same reason the handles
//! are not held to the task's budget: whoever goes over it is told by a wake-up.

use std::io;
use std::pin::pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::client::conn::TrySendError;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::task::coop::unconstrained;
use tokio::time::sleep;

use crate::aside::{Aside, Beside, Trailing};
use crate::back_end::Turn;
use crate::failure::BoxError;
use crate::interim::Heard;
use crate::transport::Transport;
use crate::tunnel::Tunnel;
use crate::upload::{Progress, Upload, poll_silence};

/// An open connection that speaks HTTP/1.
pub(crate) struct Connection {
    driver: Option<Driver>,
    handle: SendRequest<Trailing<Upload>>,
    aside: Aside,
    /// The driver must not be polled after its end.
    is_over: bool,
    /// True once it has carried a request: it may be closed just when the next is sent.
    pub(crate) is_used: bool,
}

type Driver = http1::Connection<TokioIo<Beside<Transport>>, Trailing<Upload>>;

/// Why a request that was sent has no answer.
pub(crate) enum Miss {
    /// The connection ended, or carried what is no answer.
    Broken(hyper::Error),
    /// The stream on a shared connection ended, or the connection did.
    Reset(h2::Error),
    /// The connection ended without a word.
    Closed,
    /// No answer came in time.
    Silent,
    /// The back end did nothing for the request; here it is again.
    Unsent(Box<Request<Upload>>),
    /// The client did not finish its body.
    Upload(BoxError),
}

impl Connection {
    /// Begins to speak HTTP/1. Cancel-safe.
    pub(crate) async fn begin(transport: Transport) -> io::Result<Box<Self>> {
        let aside = Aside::default();
        let io = Beside::new(transport, aside.clone());
        let (handle, driver) = http1::handshake(TokioIo::new(io))
            .await
            .map_err(io::Error::other)?;
        Ok(Box::new(Self {
            driver: Some(driver),
            handle,
            aside,
            is_over: false,
            is_used: false,
        }))
    }

    /// Reads and writes what can be; true when there is nothing more to come.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(driver) = self.driver.as_mut().filter(|_| !self.is_over) {
            // How it ended is told to whoever waits for an answer or its body.
            self.is_over = driver.poll_without_shutdown(cx).is_ready();
        }
        self.is_over
    }

    /// True if it can take a request, as far as can be known. Wakes nobody later.
    pub(crate) fn is_free(&mut self) -> bool {
        let is_over = self.drive(&mut Context::from_waker(Waker::noop()));
        !is_over && self.handle.is_ready()
    }

    /// Sends a request and waits for the head of its answer.
    ///
    /// `limit` counts from when the back end has had all that the client sent so far. Dropping the
    /// future leaves a connection that must be dropped too.
    pub(crate) async fn exchange(
        &mut self,
        mut request: Request<Upload>,
        heard: Option<Heard>,
        progress: Option<&Progress>,
        limit: Duration,
    ) -> Result<Response<Incoming>, Miss> {
        if let Some(heard) = heard {
            hyper::ext::on_informational(&mut request, move |interim| {
                heard.hear(interim.status(), interim.headers());
            });
        }
        let request = request.map(|upload| self.aside.trailing(upload));
        let mut answer = pin!(unconstrained(self.handle.try_send_request(request)));
        let mut deadline = pin!(sleep(limit));
        self.is_used = true;
        std::future::poll_fn(|cx| {
            let is_over = self.drive(cx);
            let mut silent = Context::from_waker(Waker::noop());
            if let Poll::Ready(answer) = answer.as_mut().poll(&mut silent) {
                return Poll::Ready(answer.map_err(Miss::from));
            }
            if is_over {
                // A request that it had not taken up comes back when it is gone.
                self.driver = None;
                let answer = answer.as_mut().poll(&mut silent);
                return answer.map_err(Miss::from).map(|answer| match answer {
                    Ok(_) => Err(Miss::Closed),
                    Err(miss) => Err(miss),
                });
            }
            ready!(poll_silence(deadline.as_mut(), progress, limit, cx));
            Poll::Ready(Err(Miss::Silent))
        })
        .await
    }

    /// Drives it to its end in a task of its own, then closes it.
    pub(crate) fn detach(self: Box<Self>) {
        if let Some(driver) = self.driver.filter(|_| !self.is_over) {
            // Without its handle the driver ends after the answer.
            tokio::spawn(driver.without_shutdown());
        }
    }

    /// Takes the connection out of HTTP after the back end agreed to another protocol.
    pub(crate) fn into_tunnel(
        mut self: Box<Self>,
        turn: Turn,
        idle_max: Duration,
    ) -> Option<Tunnel> {
        let is_over = self.drive(&mut Context::from_waker(Waker::noop()));
        let parts = self.driver.filter(|_| is_over)?.into_parts();
        let transport = parts.io.into_inner().into_inner();
        Some(Tunnel::new(transport, parts.read_buf, turn, idle_max))
    }
}

impl From<TrySendError<Request<Trailing<Upload>>>> for Miss {
    fn from(mut error: TrySendError<Request<Trailing<Upload>>>) -> Self {
        match error.take_message() {
            Some(request) => Self::Unsent(Box::new(request.map(Trailing::into_inner))),
            None => error.into_error().into(),
        }
    }
}

impl From<hyper::Error> for Miss {
    fn from(error: hyper::Error) -> Self {
        if error.is_user() {
            Self::Upload(error.into())
        } else {
            Self::Broken(error)
        }
    }
}

impl Miss {
    /// True if the connection ended before an answer began, as one does that a back end closes
    /// for want of use.
    pub(crate) fn is_end(&self) -> bool {
        match self {
            Self::Broken(error) => !error.is_parse(),
            Self::Reset(error) => error.is_io() || error.is_go_away() && error.is_remote(),
            Self::Closed | Self::Unsent(_) => true,
            Self::Silent | Self::Upload(_) => false,
        }
    }
}

impl From<Miss> for BoxError {
    fn from(miss: Miss) -> Self {
        match miss {
            Miss::Broken(error) => error.into(),
            Miss::Reset(error) => error.into(),
            Miss::Upload(cause) => cause,
            Miss::Silent => io::Error::from(io::ErrorKind::TimedOut).into(),
            Miss::Closed | Miss::Unsent(_) => "the connection was closed".into(),
        }
    }
}
