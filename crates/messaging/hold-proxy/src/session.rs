//! Streams that are told what no other is: a task for each.
//!
//! [`holds::Session`] decides; the task has its socket, its clock and its questions. It ends like
//! every stream: by its goodbye, by its back end, a client that left, or one that takes nothing.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fanout::{End, Lifetime};
use feed::Outlet;
use gate::{Seat, spread};
use holds::{Beginning, Dialect, Ending, Hold, Mode, Session, Step};
use hyper::Response;
use hyper::http::response;
use source::{Code, Fault, Since};
use tidings_http::admission::Admitted;
use tidings_http::answer::{self, Answer};
use tidings_http::held::{Held, Place, Socket, response_head};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{sleep, sleep_until, timeout};

use crate::format::TRANSPORT;
use crate::link::{self, Origin, Reply};
use crate::state::HoldProxy;
use crate::stream::{Words, begun, presented};
use crate::upstream::Asked;

/// Bytes that are written at once, if there are more.
const PIECE_BYTES: usize = 64 << 10;

/// Bytes that a stream's client may say in one silence before it is taken for broken.
const WASTE_MAX: usize = 64;

/// The most by which streams that asked a link together are kept apart.
const LINK_SPREAD: Duration = Duration::from_secs(1);

struct Holding {
    state: Arc<HoldProxy>,
    session: Session,
    outlet: Arc<Outlet>,
    origin: Origin,
    /// Where to say that the client left.
    gone: Option<Box<str>>,
    out: Out,
    _admitted: Admitted,
}

/// Where a stream is written.
enum Out {
    /// The body of an answer, over TLS and on HTTP/2.
    Body(mpsc::Sender<Bytes>),
    /// The socket itself: a third of the memory.
    Socket(Box<Taken>),
}

/// A socket that was taken out of HTTP, with its place among the connections.
struct Taken {
    io: Socket,
    _place: Place,
    _seat: Seat,
}

/// Holds a stream that is told what no other is.
pub(super) async fn hold(
    state: &Arc<HoldProxy>,
    asked: &Asked,
    mut head: response::Parts,
    words: Words,
    mut hold: Hold,
) -> Result<Answer, Fault> {
    if let Some(next) = &hold.next
        && link::resolve(&asked.uri, &next.uri).is_none()
    {
        let detail = "Grip-Link is not a valid URL";
        tracing::warn!(path = asked.uri.path(), link = ?next.uri, "{detail}");
        return Err(Fault::detailed(Code::BadInstruction, detail));
    }
    let mut admitted = state.context.admit_stream(asked.address)?;
    let (words, is_sse) = begun(&mut head.headers, words, Dialect::Grip).await?;
    let hub = state.hub().await?;
    let outlet = Outlet::new();
    let since = presented(asked, Dialect::Grip);
    let beginning = Beginning {
        words,
        is_sse,
        heartbeat: state
            .context
            .jittered(state.context.limits.streams.heartbeat),
        since: since.cursor().cloned(),
    };
    // What comes to an end by itself needs chunks, by which its client knows that it has all.
    let is_endless = hold.mode == Mode::Stream;
    let gone = hold.gone.take();
    let now = state.context.started.elapsed();
    let mut session = Session::begin(&hub, hold, beginning, &outlet, now);
    if since == Since::Malformed {
        session.report_malformed_position();
    }
    admitted.begin();
    let (origin, own) = (Origin::new(&state.links, asked), state.clone());
    let run = move |out, begun| {
        let holding = Holding {
            state: own.clone(),
            session,
            outlet,
            origin,
            gone,
            out,
            _admitted: admitted,
        };
        own.context.held.spawn(holding.run(begun));
    };
    if !asked.can_be_held || !is_endless {
        let (out, pieces) = mpsc::channel(1);
        run(Out::Body(out), Vec::new());
        return Ok(Response::from_parts(head, answer::arriving(pieces)).into());
    }
    let begun = response_head(head.status, &head.headers);
    Ok(Answer::Hold(Box::new(move |held: Held| {
        let taken = Taken {
            io: held.io,
            _place: held.place,
            _seat: held.seat,
        };
        run(Out::Socket(Box::new(taken)), begun);
    })))
}

impl Out {
    /// Writes a piece. Not cancel-safe: a part may have been written.
    async fn send(&mut self, piece: Vec<u8>) -> io::Result<()> {
        match self {
            Self::Body(out) => {
                let sent = out.send(piece.into()).await;
                sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
            }
            Self::Socket(taken) => {
                taken.io.write_all(&piece).await?;
                taken.io.flush().await
            }
        }
    }

    /// Waits until the client left, or says more than it has to. Cancel-safe.
    async fn left(&mut self) {
        match self {
            Self::Body(out) => out.closed().await,
            Self::Socket(taken) => {
                let mut wasted = [0; WASTE_MAX];
                let mut len = 0;
                while len < WASTE_MAX
                    && let Ok(more @ 1..) = taken.io.read(&mut wasted[len..]).await
                {
                    len += more;
                }
            }
        }
    }
}

impl Holding {
    /// Says what is `begun`, and then whatever is due.
    async fn run(mut self, begun: Vec<u8>) {
        self.state.fanout.metrics().opened(TRANSPORT);
        let end = match self.send(begun).await {
            Some(end) => end,
            None => self.write().await,
        };
        self.state.fanout.metrics().closed(TRANSPORT, end);
        if let (End::Left | End::Stalled, Some(gone)) = (end, &self.gone) {
            self.origin.leave(&self.state.links, gone);
        }
        if let (End::Closed, Out::Socket(taken)) = (end, &mut self.out) {
            // Without `close_notify`, a TLS client reports the body as truncated.
            let _ = timeout(self.state.context.limits.write_stall, taken.io.shutdown()).await;
        }
    }

    async fn write(&mut self) -> End {
        let mut signal = self.state.context.signal.subscribe();
        let mut lifetime = Lifetime::new(&self.state.context, None);
        let mut asked: Option<link::Answer> = None;
        loop {
            let phase = signal.borrow_and_update().phase;
            lifetime.observe(&self.state.context, phase);
            if let Some(farewell) = lifetime.expired(&self.state.context) {
                return self.part(farewell.retry_after).await;
            }
            let (words, step) = self.step();
            self.state.count(&self.session.tally());
            if !words.is_empty()
                && let Some(end) = self.send(words).await
            {
                return end;
            }
            let (until, is_reading) = match step {
                Step::Ask(question) => {
                    asked = Some(self.origin.ask(&self.state.links, question));
                    continue;
                }
                Step::End(Ending::Closed) => return End::Closed,
                Step::End(Ending::Leaving | Ending::Lost) => {
                    return self.part(Some(self.state.context.reconnect_delay())).await;
                }
                // There is more to be said.
                Step::Say(_) => continue,
                Step::Wait { until, is_reading } => (until, is_reading),
            };
            let now = self.now();
            let pause = until.map(|until| until.saturating_sub(now));
            tokio::select! {
                biased;
                _ = signal.changed() => {}
                () = self.out.left() => return End::Left,
                reply = answered(&mut asked) => {
                    asked = None;
                    self.hear(reply);
                }
                () = sleep_until(lifetime.deadline().into()) => {}
                () = sleep(pause.unwrap_or_default()), if pause.is_some() => {}
                () = self.state.due(&self.outlet), if is_reading => {}
            }
        }
    }

    /// What is to be written now, and what is to be done then.
    fn step(&mut self) -> (Vec<u8>, Step) {
        let mut words = Vec::new();
        loop {
            match self.session.step(self.now()) {
                Step::Say(more) => {
                    words.extend_from_slice(&more);
                    if words.len() >= PIECE_BYTES {
                        return (words, Step::Say(Bytes::new()));
                    }
                }
                step => return (words, step),
            }
        }
    }

    fn hear(&mut self, reply: Reply) {
        let now = self.now();
        match reply {
            Reply::Failed => {
                let jitter = spread(self.state.context.ticket(), LINK_SPREAD);
                self.session.failed(jitter, now);
            }
            Reply::More(hold, words) => {
                self.session.answered(hold.map(|hold| *hold), &words, now);
            }
        }
    }

    async fn part(&mut self, come_back: Option<Duration>) -> End {
        let farewell = self.session.terms().farewell(come_back);
        if farewell.is_empty() {
            return End::Closed;
        }
        self.send(farewell).await.unwrap_or(End::Closed)
    }

    /// Hands on a piece. Gives the end if the client is gone or takes nothing.
    async fn send(&mut self, piece: Vec<u8>) -> Option<End> {
        if piece.is_empty() {
            return None;
        }
        let stall = self.state.context.limits.write_stall;
        match timeout(stall, self.out.send(piece)).await {
            Ok(Ok(())) => None,
            Ok(Err(_)) => Some(End::Left),
            Err(_) => Some(End::Stalled),
        }
    }

    fn now(&self) -> Duration {
        self.state.context.started.elapsed()
    }
}

/// The answer to the question that is on its way; never if there is none. Cancel-safe.
async fn answered(asked: &mut Option<link::Answer>) -> Reply {
    let Some(answer) = asked else {
        return std::future::pending().await;
    };
    let told = answer.wait_for(Option::is_some).await;
    let reply = told.ok().and_then(|reply| reply.clone());
    reply.unwrap_or(Reply::Failed)
}
