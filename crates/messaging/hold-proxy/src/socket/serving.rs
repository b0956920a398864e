//! The task of a held socket: reads and writes its client, and asks its back end.
//!
//! [`holds::socket::Socket`] decides; the task has the connection, the clock and the question under
//! way. The client is read only while what it was told was taken and its back end keeps up. When it
//! is gone the task goes on until the back end has heard everything, or the server stops.

use std::future::poll_fn;
use std::io;
use std::mem::take;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use fanout::{End, Lifetime};
use feed::Outlet;
use gate::{Seat, spread};
use holds::limits::{EVENT_PAUSE, SOCKET_MESSAGE_BYTES_MAX};
use holds::socket::{Question, Socket, Step};
use hyper::header::HeaderMap;
use hyper::http::StatusCode;
use proxy::Failure;
use tidings_http::admission::Admitted;
use tidings_http::held::{self, Held, Place};
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::warn;
use wire::websocket::{CloseCode, Decoder};

use super::back_end::BackEnd;
use crate::format::TRANSPORT;
use crate::state::HoldProxy;
use crate::upstream::collect;

/// Bytes that are read at once. They lie on the stack, so that an idle socket has no buffer.
const READ_BYTES: usize = 8 << 10;

/// How long a client may take to answer our end with its own.
const LINGER: Duration = Duration::from_secs(2);

/// The client of a socket.
pub(super) struct Client {
    io: held::Socket,
    /// What it sent with its handshake.
    ahead: Bytes,
    /// What it is being told.
    unsent: Bytes,
    /// Until when it has to take something of that; None if it has everything.
    stalls: Option<Instant>,
    /// What was left of it when that was set.
    left: usize,
    /// The connection's places.
    _ties: (Place, Seat),
}

/// A socket that is being served.
pub(super) struct Serving {
    state: Arc<HoldProxy>,
    socket: Socket,
    outlet: Arc<Outlet>,
    back_end: BackEnd,
    client: Option<Client>,
    decoder: Decoder,
    asking: Option<Asking>,
    end: End,
    _admitted: Admitted,
}

/// A question on its way.
type Asking = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// What a back end answered.
type Reply = Result<(StatusCode, HeaderMap, Bytes), Failed>;

/// No answer.
struct Failed {
    /// The back end may have taken what it was told.
    was_sent: bool,
    reason: String,
}

/// What a task waited for.
enum Woken {
    Answered(Reply),
    /// The client took everything, or said this; nothing more at the end.
    Attended(io::Result<Option<Bytes>>),
    /// Something that shows by itself.
    Other,
    Stopped,
}

impl Client {
    /// One whose connection was taken out of HTTP before `head` was sent.
    pub(super) fn held(held: Held, head: Vec<u8>) -> Self {
        Self {
            ahead: held.read_buf,
            unsent: head.into(),
            io: held.io,
            stalls: None,
            left: 0,
            _ties: (held.place, held.seat),
        }
    }

    fn say(&mut self, words: Bytes, stalls: Instant) {
        self.left = words.len();
        self.unsent = words;
        self.stalls = Some(stalls);
    }

    /// True if it took nothing for too long. Otherwise it has until `stalls` from then on.
    fn is_stalled(&mut self, now: Instant, stalls: Instant) -> bool {
        if self.stalls.is_none_or(|at| now < at) {
            return false;
        }
        let had = std::mem::replace(&mut self.left, self.unsent.len());
        self.stalls = Some(stalls);
        self.left == had
    }

    /// Writes what is unsent, or else reads if `may_read`. Cancel-safe.
    async fn attend(&mut self, may_read: bool) -> io::Result<Option<Bytes>> {
        if self.stalls.is_some() {
            while self.unsent.has_remaining() {
                if self.io.write_buf(&mut self.unsent).await? == 0 {
                    return Err(io::ErrorKind::WriteZero.into());
                }
            }
            self.io.flush().await?;
            self.stalls = None;
            return Ok(None);
        }
        if !may_read {
            return std::future::pending().await;
        }
        poll_fn(|cx| self.poll_read(cx)).await.map(Some)
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let mut scratch = [0; READ_BYTES];
        let mut buf = ReadBuf::new(&mut scratch);
        ready!(Pin::new(&mut self.io).poll_read(cx, &mut buf))?;
        Poll::Ready(Ok(Bytes::copy_from_slice(buf.filled())))
    }

    /// Ends the connection once the client does, so that it sees what it was told last.
    async fn part(mut self) {
        let parting = async {
            self.io.shutdown().await?;
            while !poll_fn(|cx| self.poll_read(cx)).await?.is_empty() {}
            io::Result::Ok(())
        };
        // Whoever does not answer is cut off.
        let _ = timeout(LINGER, parting).await;
    }
}

impl Serving {
    pub(super) fn new(
        state: &Arc<HoldProxy>,
        socket: Socket,
        outlet: Arc<Outlet>,
        back_end: BackEnd,
        mut admitted: Admitted,
    ) -> Self {
        admitted.begin();
        Self {
            state: state.clone(),
            socket,
            outlet,
            back_end,
            client: None,
            decoder: Decoder::new(SOCKET_MESSAGE_BYTES_MAX).with_binary(),
            asking: None,
            end: End::Closed,
            _admitted: admitted,
        }
    }

    /// Serves `client` until it is gone and its back end knows everything.
    pub(super) async fn run(mut self, mut client: Client) {
        self.state.fanout.metrics().opened(TRANSPORT);
        let (ahead, head) = (take(&mut client.ahead), take(&mut client.unsent));
        client.say(head, self.stalls());
        self.client = Some(client);
        self.hear(&ahead);
        self.serve().await;
        self.state.fanout.metrics().closed(TRANSPORT, self.end);
    }

    async fn serve(&mut self) {
        let mut signal = self.state.context.signal.subscribe();
        let mut lifetime = Lifetime::new(&self.state.context, None);
        let mut is_leaving = false;
        loop {
            let phase = signal.borrow_and_update().phase;
            lifetime.observe(&self.state.context, phase);
            let farewell = lifetime.expired(&self.state.context);
            if let Some(farewell) = farewell.filter(|_| !is_leaving) {
                is_leaving = true;
                self.socket.close(CloseCode::LEAVING, farewell.reason);
            }
            let Some(mut until) = self.step() else {
                return;
            };
            if !is_leaving {
                until = until.min(lifetime.deadline().into());
            }
            let may_read = !self.socket.is_full();
            let woken = tokio::select! {
                biased;
                () = self.state.context.stopping.cancelled() => Woken::Stopped,
                _ = signal.changed() => Woken::Other,
                reply = answered(&mut self.asking) => Woken::Answered(reply),
                attended = attend(&mut self.client, may_read) => Woken::Attended(attended),
                () = self.state.due(&self.outlet) => Woken::Other,
                () = sleep_until(until) => Woken::Other,
            };
            match woken {
                Woken::Answered(reply) => self.take(reply),
                Woken::Attended(Ok(None)) | Woken::Other => {}
                Woken::Attended(Ok(Some(bytes))) if !bytes.is_empty() => self.hear(&bytes),
                Woken::Attended(_) => self.lose(End::Left),
                Woken::Stopped => return,
            }
        }
    }

    /// Does what is to be done now. Gives when to look again, and nothing at the end.
    fn step(&mut self) -> Option<Instant> {
        loop {
            let (now, stalls) = (Instant::now(), self.stalls());
            if let Some(client) = &mut self.client {
                if client.is_stalled(now, stalls) {
                    self.lose(End::Stalled);
                    continue;
                }
                if client.stalls.is_some() {
                    return client.stalls;
                }
            }
            let elapsed = self.elapsed();
            match self.socket.step(elapsed) {
                Step::Ask(question) => self.asking = Some(self.ask(question)),
                Step::End => {
                    self.part();
                    return None;
                }
                Step::Say(words) => {
                    if let Some(client) = &mut self.client {
                        client.say(words.into(), stalls);
                        self.state.count(&self.socket.tally());
                    }
                }
                Step::Wait { until } => {
                    if self.socket.is_over() {
                        self.part();
                    }
                    let pause = until.map(|until| until.saturating_sub(elapsed));
                    return Some(
                        now + pause.unwrap_or(self.state.context.limits.streams.idle_timeout),
                    );
                }
            }
        }
    }

    /// Takes in what the client sent.
    fn hear(&mut self, mut bytes: &[u8]) {
        let now = self.elapsed();
        while !self.socket.is_over() {
            match self.decoder.next(&mut bytes) {
                Ok(Some(message)) => self.socket.take(message, now),
                Ok(None) => return,
                Err(violation) => {
                    self.state.fanout.metrics().refused("protocol");
                    return self.socket.refuse(violation);
                }
            }
        }
    }

    /// The client is gone.
    fn lose(&mut self, end: End) {
        if !self.socket.is_over() {
            self.end = end;
        }
        self.client = None;
        self.socket.lost();
    }

    /// Lets the client go after it was told the end.
    fn part(&mut self) {
        if let Some(client) = self.client.take() {
            self.state.context.connections.spawn(client.part());
        }
    }

    fn ask(&self, question: Question) -> Asking {
        let asking = self.back_end.ask(&self.state, question);
        Box::pin(async move {
            let answered = asking.await.map_err(|failure| Failed {
                was_sent: !matches!(failure, Failure::NoRoute | Failure::Unreachable { .. }),
                reason: failure.to_string(),
            })?;
            let (head, body) = answered.into_parts();
            let body = collect(body).await.map_err(|fault| Failed {
                was_sent: true,
                reason: fault.text(),
            })?;
            Ok((head.status, head.headers, body))
        })
    }

    /// Takes in what the back end answered.
    fn take(&mut self, reply: Reply) {
        self.asking = None;
        let now = self.elapsed();
        let jitter = spread(self.state.context.ticket(), EVENT_PAUSE);
        let path = self.back_end.path();
        match reply {
            Ok((status, headers, body)) => {
                let answered = self.socket.answered(status, &headers, &body, jitter, now);
                if let Err(trouble) = answered {
                    warn!(path, %trouble, "invalid backend response for a held WebSocket");
                }
            }
            Err(Failed { was_sent, reason }) => {
                warn!(path, reason, "backend request for a held WebSocket failed");
                self.socket.failed(was_sent, jitter, now);
            }
        }
    }

    fn stalls(&self) -> Instant {
        Instant::now() + self.state.context.limits.write_stall
    }

    fn elapsed(&self) -> Duration {
        self.state.context.started.elapsed()
    }
}

/// The answer to the question that is on its way; never if there is none. Cancel-safe.
async fn answered(asking: &mut Option<Asking>) -> Reply {
    match asking {
        Some(asking) => asking.await,
        None => std::future::pending().await,
    }
}

/// Attends to the client; never ends if it is gone. Cancel-safe.
async fn attend(client: &mut Option<Client>, may_read: bool) -> io::Result<Option<Bytes>> {
    match client {
        Some(client) => client.attend(may_read).await,
        None => std::future::pending().await,
    }
}
