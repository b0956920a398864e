//! A held WebSocket, between its client and a back end that only answers requests.
//!
//! What the client says goes to the back end one request at a time and in order; what waits is
//! bounded by a window, beyond which the client is not read ([`Socket::is_full`]). What is
//! published to the socket's channels is read at the client's pace: a slow one is behind in the hub
//! and has no copies here, and where it falls too far behind it is told a gap, or the socket ends
//! (P3).
//!
//! An M0 back end gets a message as it is and accepts it with a 2xx response. A message is never
//! sent twice, so the socket is closed after any other response, or if the outcome is unknown.
//! A back end of GRIP's WebSocket-over-HTTP gets events and answers in events; what it did
//! not answer, or answered with a failure of its server, it is given again.
//!
//! [`Socket::step`] says what to do next; there is no connection, runtime or clock in here. After
//! the client is gone the steps go on until the back end has everything.

mod control;
mod event;
mod following;
mod hearing;
mod inbox;
mod speech;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use feed::Outlet;
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use serde::Serialize;
use thiserror::Error;
use wire::websocket::{self, CloseCode, Message, Violation};
use wire::{Cursor, GapReason};

use crate::channel::Channel;
use crate::hub::{Hub, Since};
use crate::item::Meta;
use crate::keep_alive::{KeepAlive, Rhythm};
use crate::tally::Tally;
use crate::terms::Gap;

use event::Event;
use following::{Following, Told};
use inbox::Inbox;
use speech::{Grip, M0, Speech};

pub use event::Malformed;

/// The payload of our pings, by which their answers are told from those to the back end's.
const PROBE: &[u8] = b"tidings";

/// Bytes of frames that are said at once, if there are more.
const PIECE_BYTES: usize = 64 << 10;

/// A held WebSocket. Call [`step`](Self::step) until it waits, and after whatever happened.
#[derive(Debug)]
pub struct Socket {
    following: Following,
    speech: Speech,
    inbox: Inbox,
    /// What filters and the ends of sessions go by.
    session: Meta,
    times: Times,
    /// Frames for the client.
    words: Vec<u8>,
    tally: Tally,
    wants_positions: bool,
    /// The client is to be told its position, if it wants that.
    is_moved: bool,
    /// The client is gone, or was told that it is over.
    is_over: bool,
    /// The back end hears nothing more.
    is_detached: bool,
    /// The back end is asked though there is nothing to tell.
    is_wanted: bool,
    keep_alive: Option<KeepAlive>,
    /// A message of the back end's that is said then.
    delayed: Option<(Duration, Bytes)>,
    /// When the client was heard last, and when it was asked whether it lives.
    heard: Duration,
    probed: Duration,
    /// When something was said last, and the last keep-alive.
    spoke: Duration,
    beaten: Duration,
}

/// How long a client may be silent.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// Then it is asked whether it lives.
    pub heartbeat: Duration,
    /// Then the socket ends.
    pub idle: Duration,
}

/// What every socket begins with.
#[derive(Clone, Copy, Debug)]
pub struct Beginning<'a> {
    /// Where its channels are.
    pub hub: &'a Hub,
    /// What tells whoever steps it that something was published.
    pub outlet: &'a Arc<Outlet>,
    /// How long its client may be silent.
    pub times: Times,
    /// The time.
    pub now: Duration,
}

/// What a client comes with.
#[derive(Clone, Copy, Debug)]
pub struct Visit<'a> {
    /// Where it goes on.
    pub since: Since<'a>,
    /// That as it said it.
    pub presented: Option<&'a str>,
    /// It is told the positions that it can come back with, among the messages.
    pub wants_positions: bool,
}

/// What is to be done.
#[derive(Debug)]
pub enum Step {
    /// Ask the back end, and give the answer to [`Socket::answered`] or [`Socket::failed`].
    Ask(Question),
    /// Nothing: the client is gone and the back end knows everything.
    End,
    /// Write this.
    Say(Vec<u8>),
    /// Nothing until then, until something happens, or until the outlet names something.
    Wait {
        /// When to step again in any case.
        until: Option<Duration>,
    },
}

/// What a back end is told: the fields of the request that are about the socket, and its body.
#[derive(Debug)]
pub struct Question {
    /// They stand in place of the client's.
    pub headers: HeaderMap,
    /// The body.
    pub body: Bytes,
}

/// Why a back end can't go on with a socket.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Trouble {
    /// A control message is not known, or asks for more than may be.
    #[error("invalid GRIP control message: {0}")]
    Control(String),
    /// The events can't be read.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The socket's meta is no header, or too long.
    #[error("connection metadata has an invalid name or exceeds 8 KiB")]
    Meta,
    /// The first answer doesn't open the socket.
    #[error("the first event is not OPEN")]
    NotOpen,
    /// The status is no success.
    #[error("unexpected backend response with status {0}")]
    Status(StatusCode),
}

/// A position as a text message.
#[derive(Serialize)]
struct PositionMessage<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    head: &'a str,
}

/// A gap as a text message.
#[derive(Serialize)]
struct GapMessage<'a> {
    #[serde(rename = "type")]
    kind: &'static str,
    #[serde(flatten)]
    gap: Gap<'a>,
}

impl Socket {
    /// A socket on `channels` whose back end gets each message under `slot`.
    pub fn m0(
        beginning: Beginning<'_>,
        channels: Vec<Channel>,
        session: Meta,
        visit: Visit<'_>,
        slot: HeaderValue,
    ) -> Self {
        let speech = Speech::M0(M0::new(&channels, slot));
        let mut socket = Self::new(beginning, speech);
        socket.session = session;
        socket.wants_positions = visit.wants_positions;
        socket.is_moved = true;
        if let Some((reason, cursor)) = socket.following.begin(channels, visit.since) {
            socket.tell_gap(reason, visit.presented, &cursor);
        }
        socket
    }

    /// A socket whose back end speaks WebSocket-over-HTTP and knows it as `id`. Its first question
    /// is whether the socket may be opened: [`opened`](Self::opened) takes the answer.
    pub fn over_http(beginning: Beginning<'_>, id: HeaderValue) -> Self {
        let speech = Speech::Grip(Box::new(Grip::new(id)));
        let mut socket = Self::new(beginning, speech);
        socket.inbox.push(Event::Open);
        socket
    }

    fn new(beginning: Beginning<'_>, speech: Speech) -> Self {
        let Beginning {
            hub,
            outlet,
            times,
            now,
        } = beginning;
        Self {
            following: Following::new(hub.clone(), outlet.clone()),
            speech,
            inbox: Inbox::default(),
            session: Meta::new(),
            times,
            words: Vec::new(),
            tally: Tally::default(),
            wants_positions: false,
            is_moved: false,
            is_over: false,
            is_detached: false,
            is_wanted: false,
            keep_alive: None,
            delayed: None,
            heard: now,
            probed: now,
            spoke: now,
            beaten: now,
        }
    }

    /// What is to be done at `now`.
    pub fn step(&mut self, now: Duration) -> Step {
        self.look_at_clock(now);
        while !self.is_over && self.words.len() < PIECE_BYTES && self.read() {
            self.is_moved = true;
        }
        self.tell_position();
        if !self.words.is_empty() {
            self.spoke = now;
            return Step::Say(std::mem::take(&mut self.words));
        }
        if let Some(question) = self.question(now) {
            return Step::Ask(question);
        }
        if self.is_over && self.inbox.is_empty() {
            return Step::End;
        }
        Step::Wait {
            until: self.until(),
        }
    }

    /// What was told since the last call.
    pub fn tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }

    /// True while the client should not be read: its back end is behind.
    pub const fn is_full(&self) -> bool {
        self.inbox.is_full()
    }

    /// True once nothing more is said to the client beyond what was given out.
    pub const fn is_over(&self) -> bool {
        self.is_over && self.words.is_empty()
    }

    /// The client said something.
    pub fn take(&mut self, message: Message, now: Duration) {
        self.heard = now;
        if self.is_over {
            return;
        }
        let is_told = matches!(self.speech, Speech::Grip(_)) && !self.is_detached;
        match message {
            Message::Binary(bytes) => self.tell(Event::Binary(bytes.into())),
            Message::Close(code) => {
                let code = code.unwrap_or(CloseCode::NORMAL);
                self.tell(Event::Close(code, "".into()));
                self.say_close(code, "");
            }
            Message::Ping(payload) if is_told => self.tell(Event::Ping(payload.into())),
            Message::Ping(payload) => websocket::pong(&payload, &mut self.words),
            Message::Pong(payload) if payload != PROBE => self.tell(Event::Pong(payload.into())),
            Message::Pong(_) => {}
            Message::Text(text) => self.tell(Event::Text(text.into())),
        }
    }

    /// The client broke the protocol.
    pub fn refuse(&mut self, violation: Violation) {
        self.close(
            violation.code(),
            &violation.describe(crate::limits::SOCKET_MESSAGE_BYTES_MAX),
        );
    }

    /// The client is gone without a word.
    pub fn lost(&mut self) {
        if !self.is_over {
            self.tell(Event::Disconnect);
        }
        self.words = Vec::new();
        self.end();
    }

    /// Ends the socket from this side.
    pub fn close(&mut self, code: CloseCode, reason: &str) {
        if !self.is_over {
            self.tell(Event::Disconnect);
            self.say_close(code, reason);
        }
    }

    /// The back end answered the first question, and lets the socket be opened if this is no error.
    pub fn opened(
        &mut self,
        headers: &HeaderMap,
        body: &Bytes,
        now: Duration,
    ) -> Result<(), Trouble> {
        let events = Event::read_all(body)?;
        if events.first() != Some(&Event::Open) {
            return Err(Trouble::NotOpen);
        }
        if let Speech::Grip(grip) = &mut self.speech {
            grip.agree(headers);
            grip.heed(headers)?;
        }
        self.inbox.taken();
        events
            .into_iter()
            .try_for_each(|event| self.hear(event, now))
    }

    /// Handles the backend's response. An error is for the log: the request is repeated, or the
    /// socket is closed. `jitter` spreads the retries of sockets that have failed together.
    pub fn answered(
        &mut self,
        status: StatusCode,
        headers: &HeaderMap,
        body: &Bytes,
        jitter: Duration,
        now: Duration,
    ) -> Result<(), Trouble> {
        let Speech::Grip(grip) = &mut self.speech else {
            self.inbox.taken();
            if status.is_success() {
                return Ok(());
            }
            self.reject_message(status);
            return Err(Trouble::Status(status));
        };
        if self.inbox.is_farewell() {
            // Whatever the answer is, there is nobody left for whom to ask again.
            self.inbox.taken();
            return Ok(());
        }
        if status.is_server_error() {
            self.retry(jitter, now);
            return Err(Trouble::Status(status));
        }
        let kind = headers.get(CONTENT_TYPE);
        let is_events = body.is_empty() || kind.is_some_and(is_events);
        let heeded = match status.is_success() && is_events {
            true => grip.heed(headers),
            false => Err(Trouble::Status(status)),
        };
        let heard = heeded.and_then(|()| {
            let events = Event::read_all(body)?;
            self.inbox.taken();
            let mut events = events.into_iter();
            events.try_for_each(|event| self.hear(event, now))
        });
        if heard.is_err() {
            self.give_up();
        }
        heard
    }

    /// The back end gave no answer. `was_sent` tells that it may have taken what it was told.
    /// A message is then not sent again, because it could take effect twice.
    pub fn failed(&mut self, was_sent: bool, jitter: Duration, now: Duration) {
        match was_sent && self.inbox.has_sent_message() {
            true => self.give_up(),
            false => self.retry(jitter, now),
        }
    }

    /// Sends the same events again after a pause, or closes the socket after the last attempt.
    fn retry(&mut self, jitter: Duration, now: Duration) {
        if !self.inbox.missed(jitter, now) {
            self.give_up();
        }
    }

    /// Closes the socket, which is the only way to report the loss of a message. Those behind it
    /// are dropped, so that the client can resend them in order. If the client has left, they are
    /// still forwarded.
    fn reject_message(&mut self, status: StatusCode) {
        if self.is_over {
            return;
        }
        let code = match status.is_server_error() {
            true => CloseCode::FAILED,
            false => CloseCode::POLICY,
        };
        self.detach();
        let reason = format!("backend responded with {}", status.as_u16());
        self.say_close(code, &reason);
    }

    /// The back end can't go on.
    fn give_up(&mut self) {
        self.detach();
        self.say_close(CloseCode::FAILED, "backend request failed");
    }

    fn detach(&mut self) {
        self.is_detached = true;
        self.inbox.clear();
    }

    fn say_close(&mut self, code: CloseCode, reason: &str) {
        if !self.is_over {
            websocket::close(code, reason, &mut self.words);
        }
        self.end();
    }

    fn end(&mut self) {
        self.is_over = true;
        self.following.end();
    }

    /// Has the back end told, if it is to hear of such things.
    fn tell(&mut self, event: Event) {
        let is_message = matches!(event, Event::Binary(_) | Event::Text(_));
        let is_heard = is_message || matches!(self.speech, Speech::Grip(_));
        if is_heard && !self.is_detached {
            self.inbox.push(event);
        }
    }

    /// What the back end is to be asked now.
    fn question(&mut self, now: Duration) -> Option<Question> {
        match &mut self.speech {
            Speech::M0(m0) => {
                let event = self.inbox.send(1, false, now)?.next()?;
                Some(m0.question(event))
            }
            Speech::Grip(grip) => {
                let is_quiet = grip.asks_at().is_some_and(|at| at <= now);
                let is_due = (self.is_wanted || is_quiet) && !self.is_over && !self.is_detached;
                let events = self.inbox.send(usize::MAX, is_due, now)?;
                self.is_wanted = false;
                Some(grip.question(events, now))
            }
        }
    }

    /// Reads one thing that was published. False if there is nothing.
    fn read(&mut self) -> bool {
        let before = self.words.len();
        let told = self.following.read(&self.session, &mut self.words);
        self.tally.changes += u64::from(self.words.len() > before);
        match told {
            None => return false,
            Some(Told::End(code, reason)) => self.close(code, &reason),
            Some(Told::Gap(reason, cursor)) => self.tell_gap(reason, None, &cursor),
            Some(Told::Leave) => self.close(CloseCode::LEAVING, "draining"),
            Some(Told::Refresh) => self.is_wanted = true,
            Some(Told::Said) => {}
        }
        true
    }

    /// Says that something was missed; where the words are the back end's own, the end says it.
    fn tell_gap(&mut self, reason: GapReason, presented: Option<&str>, cursor: &Cursor) {
        self.tally.gaps.push(reason);
        if matches!(self.speech, Speech::Grip(_)) {
            return self.close(CloseCode::TRY_LATER, "messages were missed");
        }
        let gap = GapMessage {
            kind: "m0-gap",
            gap: Gap {
                last_event_id: presented,
                head: &cursor.event_id(),
                reason: reason.as_str(),
            },
        };
        let json = serde_json::to_vec(&gap).expect("its keys are texts");
        websocket::text(&json, &mut self.words);
    }

    fn tell_position(&mut self) {
        let is_due = std::mem::take(&mut self.is_moved) && self.wants_positions && !self.is_over;
        if let Some(position) = self.following.position().filter(|_| is_due) {
            let message = PositionMessage {
                kind: "m0-position",
                head: &position.event_id(),
            };
            let json = serde_json::to_vec(&message).expect("its keys are texts");
            websocket::text(&json, &mut self.words);
            self.tally.beats += 1;
        }
    }

    /// Says what is said by the clock.
    fn look_at_clock(&mut self, now: Duration) {
        if self.is_over {
            return;
        }
        if self.is_full() {
            // It can't be heard.
            self.heard = now;
        }
        if self.heard + self.times.idle <= now {
            return self.close(CloseCode::IDLE, "idle");
        }
        if self.probes_at() <= now {
            self.probed = now;
            // What others were told moves a quiet client on too.
            self.is_moved = true;
            websocket::ping(PROBE, &mut self.words);
            self.tally.beats += 1;
        }
        if self.delayed.as_ref().is_some_and(|(at, _)| *at <= now) {
            self.flush_delayed();
        }
        if self.beats_at().is_some_and(|at| at <= now)
            && let Some(keep_alive) = &self.keep_alive
        {
            self.beaten = now;
            self.words.extend_from_slice(&keep_alive.content);
            self.tally.beats += 1;
        }
    }

    fn probes_at(&self) -> Duration {
        self.heard.max(self.probed) + self.times.heartbeat
    }

    fn beats_at(&self) -> Option<Duration> {
        let keep_alive = self.keep_alive.as_ref()?;
        let last = match keep_alive.rhythm {
            Rhythm::Idle => self.spoke.max(self.beaten),
            Rhythm::Interval => self.beaten,
        };
        Some(last + keep_alive.after)
    }

    fn until(&self) -> Option<Duration> {
        let asks_at = self.inbox.until();
        if self.is_over {
            return asks_at;
        }
        let wants_at = match &self.speech {
            Speech::Grip(grip) if !self.is_detached && self.inbox.is_empty() => grip.asks_at(),
            _ => None,
        };
        let delayed = self.delayed.as_ref().map(|(at, _)| *at);
        let own = Some(self.probes_at().min(self.heard + self.times.idle));
        let all = [asks_at, wants_at, delayed, self.beats_at(), own];
        all.into_iter().flatten().min()
    }
}

/// True if a body of this kind is events.
pub fn is_events(kind: &HeaderValue) -> bool {
    let kind = kind.as_bytes().split(|byte| *byte == b';').next();
    kind.is_some_and(|kind| {
        kind.trim_ascii()
            .eq_ignore_ascii_case(speech::EVENTS.as_bytes())
    })
}
