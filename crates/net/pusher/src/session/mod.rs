//! One client's socket, as a state machine without I/O.
//!
//! A client's mistake gets an error frame, and its socket stays open. A failure of the server
//! closes the socket, because only a reconnect makes a client subscribe again.

mod client_events;
mod handshake;
mod pacing;
mod subscriptions;

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use channels::Receipt;
use gate::{Bucket, Key};
use prometheus_client::metrics::gauge::Gauge;
use source::{BoxFuture, Client, Code, Fault};
use sync::{Close, Protocol, Transport};

pub use self::handshake::Refusal;
use self::pacing::Backlog;
use self::subscriptions::{SignedIn, Subscription};
use crate::app::App;
use crate::frames::client::ClientFrame;
use crate::frames::server::{self, ErrorCode};
use crate::limits::ACTIVITY_TIMEOUT;
use crate::names::new_socket_id;
use crate::pusher::Pusher;
use crate::rejection::{Cause, Rejection, quoted};

#[derive(Debug)]
struct Session {
    pusher: Pusher,
    /// As of the last frame or permission check.
    app: Arc<App>,
    config: Arc<sync::Config>,
    client: Client,
    socket_id: Arc<str>,
    subscriptions: Vec<Subscription>,
    /// Boxed, because most clients do not sign in.
    user: Option<Box<SignedIn>>,
    unconfirmed: Unconfirmed,
    frame_budget: Bucket,
    backlog: Option<Box<Backlog>>,
    /// Created with the first client event.
    event_budget: Option<Box<Bucket>>,
    last_frame: Instant,
    /// The gauge that counts this socket, even if the application is renamed.
    connections: Gauge,
}

/// Client events that the hub has yet to accept. Dropping one does not cancel it.
#[derive(Default)]
struct Unconfirmed(Vec<BoxFuture<Result<Receipt, Fault>>>);

/// Why a frame has no effect.
enum Error {
    Rejected(Rejection),
    /// The server cannot serve it now.
    Unavailable(Fault),
}

impl Session {
    fn new(pusher: Pusher, app: Arc<App>, client: Client, config: Arc<sync::Config>) -> Self {
        let now = Instant::now();
        app.metrics.connections.inc();
        Self {
            pusher,
            connections: app.metrics.connections.clone(),
            app,
            frame_budget: Bucket::new(config.frames, now),
            config,
            client,
            socket_id: new_socket_id().into(),
            subscriptions: Vec::new(),
            user: None,
            unconfirmed: Unconfirmed::default(),
            backlog: None,
            event_budget: None,
            last_frame: now,
        }
    }

    /// Switches to the application's current settings. Closes the socket, and returns false, if
    /// they no longer allow it.
    fn follow_reload(&mut self, io: &mut dyn Transport) -> bool {
        let current = self.pusher.app(&self.app.config.id);
        let Some(app) = current.filter(|app| app.config.key == self.app.config.key) else {
            let message = "the configuration no longer has this application's ID and key";
            fail(ErrorCode::UnknownApp, message, io);
            return false;
        };
        if Arc::ptr_eq(&app, &self.app) {
            return true;
        }
        self.app = app;
        let subscriptions = self.subscriptions.iter();
        let mut secrets = subscriptions
            .filter_map(|subscription| subscription.secret.as_ref())
            .chain(self.user.as_ref().map(|user| &user.secret));
        let is_authorized = secrets.all(|secret| self.app.secrets.contains(secret));
        if !is_authorized {
            close(ErrorCode::Reconnect, "the secret was replaced", io);
        }
        is_authorized
    }

    fn dispatch(
        &mut self,
        frame: Result<ClientFrame<'_>, Rejection>,
        now: Instant,
        io: &mut dyn Transport,
    ) {
        if !self.follow_reload(io) {
            return;
        }
        match frame {
            Err(rejection) => self.report(rejection.into(), None, io),
            Ok(frame) => {
                if let Err(error) = self.process(&frame, now, io) {
                    self.report(error, Some(&frame), io);
                }
            }
        }
        self.poll_pending(io);
    }

    fn process(
        &mut self,
        frame: &ClientFrame<'_>,
        now: Instant,
        io: &mut dyn Transport,
    ) -> Result<(), Error> {
        match frame {
            ClientFrame::Ping => io.send(server::PONG),
            ClientFrame::Pong => {}
            ClientFrame::Subscribe(request) => self.subscribe(request, io)?,
            ClientFrame::Unsubscribe(channel) => self.unsubscribe(channel, io),
            ClientFrame::SignIn(request) => self.sign_in(request, io)?,
            ClientFrame::Event(event) => self.publish(event, now)?,
        }
        Ok(())
    }

    /// Reports `error` where the client's library looks for the outcome of `frame`.
    fn report(&self, error: Error, frame: Option<&ClientFrame<'_>>, io: &mut dyn Transport) {
        let rejection = match error {
            Error::Rejected(rejection) => rejection,
            Error::Unavailable(fault) => return close(ErrorCode::TryLater, &fault.text(), io),
        };
        self.app.metrics.rejections.record(&rejection);
        io.count_error(rejection.code());
        let code = match (frame, rejection.cause) {
            // Only pusher-js knows the first event. Other libraries report the second, and some of
            // them close the socket if it has a code.
            (Some(ClientFrame::Subscribe(request)), _) => {
                io.send(&server::subscription_error(&request.channel, &rejection));
                let channel = quoted(&request.channel);
                let message = format!("cannot subscribe to {channel}: {}", rejection.message);
                return io.send(&server::error(None, &message));
            }
            (_, Cause::Rate) => Some(ErrorCode::RateLimited),
            (Some(ClientFrame::SignIn(_)), _) | (_, Cause::Permission) => {
                Some(ErrorCode::Unauthorized)
            }
            _ => None,
        };
        io.send(&server::error(code, &rejection.message));
    }

    fn activity_timeout(&self) -> Duration {
        ACTIVITY_TIMEOUT.min(self.config.idle_timeout / 2)
    }
}

impl Protocol for Session {
    fn handle_open(&mut self, io: &mut dyn Transport) {
        let timeout = self.activity_timeout();
        io.send(&server::connection_established(&self.socket_id, timeout));
    }

    fn handle_frame(&mut self, text: &str, now: Instant, io: &mut dyn Transport) -> bool {
        self.pace(text, now, io)
    }

    fn handle_activity(&mut self, now: Instant) -> bool {
        let is_allowed = self.frame_budget.take(self.config.frames, now);
        if is_allowed {
            self.last_frame = now;
        }
        is_allowed
    }

    /// A WebSocket ping is answered even by a tab whose timers are throttled.
    fn handle_heartbeat(&self, now: Instant, io: &mut dyn Transport) {
        let silence = now.saturating_duration_since(self.last_frame);
        if silence >= self.activity_timeout()
            || silence >= self.config.heartbeat / 2 && io.has_leases()
        {
            io.ping();
        }
    }

    fn deadline(&self) -> Instant {
        let idle = self.last_frame + self.config.idle_timeout;
        self.backlog
            .as_ref()
            .map_or(idle, |backlog| backlog.resumes_at)
    }

    fn handle_timeout(&mut self, now: Instant, io: &mut dyn Transport) {
        self.resume(now, io);
        if now >= self.last_frame + self.config.idle_timeout {
            close(ErrorCode::NoPong, "no response to a ping", io);
        }
    }

    fn reauthorize(&mut self, io: &mut dyn Transport) {
        self.follow_reload(io);
    }

    fn handle_ended(&mut self, _: Key, code: Code, io: &mut dyn Transport) {
        if code == Code::Disconnected {
            let message = "the application has terminated this user's connections";
            return fail(ErrorCode::Unauthorized, message, io);
        }
        self.app.metrics.lost.inc();
        close(ErrorCode::TryLater, code.message(), io);
    }

    /// The client has no setting for a delay, so only the times of the disconnects spread a drain.
    fn disconnect(&self, reason: &str, _: Duration, io: &mut dyn Transport) {
        close(ErrorCode::Reconnect, reason, io);
    }

    fn poll_pending(&mut self, io: &mut dyn Transport) {
        self.unconfirmed.0.retain_mut(|published| {
            let waker = io.waker();
            let outcome = published.as_mut().poll(&mut Context::from_waker(&waker));
            if let Poll::Ready(Err(fault)) = &outcome {
                let message = format!("a client event may have been lost: {}", fault.text());
                io.send(&server::error(None, &message));
            }
            outcome.is_pending()
        });
    }

    fn can_resume(&self) -> bool {
        false
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        self.connections.dec();
    }
}

impl std::fmt::Debug for Unconfirmed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Unconfirmed({})", self.0.len())
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        match fault.code {
            Code::SubscriptionLimit => Cause::Limit.because(fault.text()).into(),
            _ => Self::Unavailable(fault),
        }
    }
}

fn close(code: ErrorCode, reason: &str, io: &mut dyn Transport) {
    io.close(Close::Code(code.into()), reason);
}

/// Closes the socket with a code after which the client gives up, and so must learn why.
fn fail(code: ErrorCode, message: &str, io: &mut dyn Transport) {
    io.send(&server::error(Some(code), message));
    close(code, message, io);
}
