//! The life cycle of one connection: input, catching up, periodic checks and disconnection.

use std::task::Poll;
use std::time::{Duration, Instant};

use gate::{Key, spread};
use source::{Batch, Code, Fault, LoginEnd, ReadStatus, Subscription};
use sync::Session;
use sync::frames::millis;

use crate::arrival::{Stream, WebSocket};
use crate::connection::Sent;
use crate::format::{Gap, Opening};
use crate::large_frames::{CURSOR_BYTES_MAX, LARGE_FRAME_BYTES};
use crate::lifetime::Disconnect;
use crate::metrics::{End, FrameKind};
use crate::subscriber::Subscriber;
use crate::watches::State;
use crate::websocket;

/// What one connection may do before the others have their turn.
const FRAMES_PER_TURN: usize = 32;
const READS_PER_TURN: usize = 16;

/// Clients with a gap of their own are rarely alone, so their refetches are spread over this time.
const REFETCH_SPREAD: Duration = Duration::from_secs(1);

/// A stream's client cannot send signs of life, so its leases are renewed this often. It has no
/// jitter, because a source may ignore a renewal that comes sooner.
const LEASE_RENEWAL: Duration = Duration::from_secs(10);

/// The interval of permission checks that need I/O.
const REVALIDATION_MS: u64 = 60_000;

/// Buffers that all connections of a worker share.
pub(crate) struct Scratch {
    pub(crate) batch: Batch,
    pub(crate) input: Box<[u8]>,
}

/// Drives one connection. Every other method only queues output, and is followed by `poll`.
pub(crate) struct Client<'a>(pub(crate) Subscriber<'a>);

impl<'a> Client<'a> {
    pub(crate) fn start_stream(&mut self, stream: Stream) {
        let (io, format) = (&mut self.0, stream.format);
        let (watch, start) = io.add(stream.subscription, format.clone(), &stream.since);
        let opening = Opening {
            start: &start,
            retry: io.shared.context.reconnect_delay(),
            catch_up: &io.catch_up_urls(watch),
        };
        let scopes = &io.watches.encoder(watch).key.scopes;
        io.connection
            .queue(|out| format.opening(scopes, &opening, out));
        io.send_start(watch, &start, stream.last_event_id.as_deref());
        io.connection.state_mut().builds = stream.build.map(|own| Box::new([own.clone(), own]));
        self.announce_build();
    }

    /// Announces the application's current build, once, if the client runs another.
    pub(crate) fn announce_build(&mut self) {
        self.with_websocket(|socket, io| socket.session.handle_build(io));
        let peer = self.0.connection.state_mut();
        if let (Some([own, announced]), &[watch]) = (peer.builds.as_deref_mut(), &peer.watches[..])
            && let Some(current) = self.0.shared.build.borrow().clone()
            && current != *own
            && current != std::mem::replace(announced, current.clone())
        {
            let format = &self.0.watches.encoder(watch).format;
            self.0
                .connection
                .queue(|out| format.update_available(&current, out));
        }
    }

    /// Writes, reads and catches up as far as the socket allows. Returns true if work remains.
    pub(crate) fn poll(&mut self, scratch: &mut Scratch) -> Result<bool, End> {
        self.0.connection.waker().rearm();
        flush(&mut self.0)?;
        let read = self.with_websocket(|socket, io| read(socket, &mut scratch.input, io));
        let has_input = read.transpose()?;
        self.poll_revalidations();
        let has_output = self.catch_up(&mut scratch.batch)?;
        if self.0.connection.is_closing() || !self.0.connection.is_blocked() {
            flush(&mut self.0)?;
        }
        if self.0.connection.is_closing() || has_input.is_none() {
            self.0.connection.discard_input(&mut scratch.input)?;
        }
        Ok(has_output || has_input == Some(true))
    }

    pub(crate) fn handle_timer(&mut self, now: Instant) {
        let (shared, peer) = (self.0.shared, self.0.connection.state_mut());
        if let Some(disconnect) = peer.lifetime.expired(&shared.context) {
            return self.disconnect(disconnect);
        }
        if let Some(Err(end)) = peer.login().map(|login| login.check(now)) {
            // Also after a sign-out: only a new connection has the browser's current cookies.
            let delay = shared.context.reconnect_delay();
            return self.disconnect(Disconnect::new(end.as_str(), Some(delay)));
        }
        if now >= peer.next_check {
            let revalidate = peer.unvalidated_ms >= REVALIDATION_MS;
            self.check_permissions(revalidate);
            self.keep_alive(now);
            self.schedule_check();
        }
        self.with_websocket(|socket, io| socket.session.handle_timeout(now, io));
    }

    /// Sets the time of the next permission check and keep-alive.
    pub(crate) fn schedule_check(&mut self) {
        let (peer, now) = (self.0.connection.state_mut(), Instant::now());
        peer.next_check = self.0.shared.next_check(now);
        if let (None, &[watch]) = (&peer.websocket, &peer.watches[..]) {
            let subscription = &self.0.watches.slab[watch].subscription;
            let is_throttled = !self.0.watches.encoder(watch).key.min_gap.is_zero();
            if subscription.has_lease() {
                peer.next_check = peer.next_check.min(now + LEASE_RENEWAL);
            } else if subscription.reader_authorizes() && !is_throttled {
                // The cohort's heartbeat does both.
                peer.next_check = peer.lifetime.deadline();
            }
        }
        peer.unvalidated_ms += millis(peer.next_check - now);
    }

    /// Reauthorises every watch, and closes the connection if its token is no longer valid.
    pub(crate) fn check_permissions(&mut self, revalidate: bool) {
        let (access, peer) = (
            self.0.shared.context.access(),
            self.0.connection.state_mut(),
        );
        if revalidate && peer.cookies.iter().any(|cookies| cookies.is_replaced()) {
            // Only a new connection has the browser's current cookies.
            if !self.0.connection.is_closing() {
                let delay = self.0.shared.context.reconnect_delay();
                self.disconnect(Disconnect::new(LoginEnd::Changed.as_str(), Some(delay)));
            }
            return;
        }
        let is_valid = peer.credential.iter().all(|it| it.is_valid(&access));
        if revalidate {
            peer.unvalidated_ms = 0;
        }
        self.with_websocket(|socket, io| socket.session.reauthorize(io));
        for watch in self.0.watch_keys() {
            if is_valid && revalidate {
                self.0.revalidate(watch);
            }
            match self.0.reauthorize(watch, &access) {
                Err(code) => self.revoke(watch, code),
                // On a WebSocket the subscription stays wanted: the client resumes it after it
                // reconnects with a new token.
                Ok(()) if !is_valid && self.0.connection.state().websocket.is_none() => {
                    self.revoke(watch, Code::Unauthorized)
                }

                Ok(()) => {}
            }
        }
        if !is_valid && !self.0.connection.is_closing() {
            let watches = self.0.connection.state().watches.len();
            self.0.shared.metrics.revoked.inc_by(watches as u64);
            let fault = Fault::detailed(Code::Unauthorized, "the token has expired or was revoked");
            self.with_websocket(|_, io| Session::reject_token(&fault, io));
        }
    }

    /// Acts on the reason why a read for `watch` stopped. Refetches are spread over `window`.
    pub(crate) fn handle_status(&mut self, watch: Key, status: &ReadStatus, window: Duration) {
        let context = &self.0.shared.context;
        match status {
            ReadStatus::Idle | ReadStatus::More => {}
            ReadStatus::Gap(reason, cursor) => {
                let delay = spread(context.ticket(), window);
                self.0.send_gap(watch, Gap::new(*reason, cursor, delay));
            }
            ReadStatus::Denied(code) => self.revoke(watch, *code),
            ReadStatus::Ended(_) => self.disconnect(Disconnect::new("closed", None)),
            ReadStatus::Finished => self.finish(watch),
            ReadStatus::Closed => {
                let delay = context
                    .window(Instant::now())
                    .returns_after(context.ticket());
                self.disconnect(Disconnect::new("draining", Some(delay)));
            }
        }
    }

    /// Sends a heartbeat with the positions of a WebSocket's watches.
    pub(crate) fn send_positions(&mut self) {
        if self.0.connection.is_blocked() {
            return;
        }
        let peer = self.0.connection.state_mut();
        let withheld = self.0.watches.withheld(&peer.watches);
        let awaited = withheld.iter().map(|(_, seq)| *seq);
        peer.grouped_seq = awaited.fold(peer.grouped_seq, Ord::max);
        let is_included = |watch: Key| withheld.iter().all(|(key, _)| *key != watch);
        self.with_websocket(|socket, io| socket.session.send_positions(&is_included, io));
    }

    /// Runs `run` if the connection is a WebSocket that is not closing.
    pub(crate) fn with_websocket<T>(
        &mut self,
        run: impl FnOnce(&mut WebSocket, &mut Subscriber<'a>) -> T,
    ) -> Option<T> {
        let is_open = !self.0.connection.is_closing();
        let slot = &mut self.0.connection.state_mut().websocket;
        let mut socket = slot.take_if(|_| is_open)?;
        let result = run(&mut socket, &mut self.0);
        self.0.connection.state_mut().websocket = Some(socket);
        Some(result)
    }

    /// Drops a subscription after its last item. A WebSocket stays open, and gets no frame.
    fn finish(&mut self, watch: Key) {
        if self.0.connection.is_closing() {
            return;
        }
        let forgotten = self.with_websocket(|socket, _| socket.session.handle_finished(watch));
        if forgotten.is_none() {
            self.disconnect(Disconnect::new("finished", None));
        }
        self.0.remove(watch);
    }

    /// Ends one subscription of a WebSocket, or a whole stream.
    fn revoke(&mut self, watch: Key, code: Code) {
        if self.0.connection.is_closing() {
            return;
        }
        let ended = self.with_websocket(|socket, io| socket.session.handle_ended(watch, code, io));
        if ended.is_none() {
            let encoder = self.0.watches.encoder(watch);
            for (scope, code) in self.0.watches.slab[watch].subscription.ended_scopes() {
                let scope = &encoder.key.scopes[scope];
                self.0
                    .connection
                    .queue(|out| encoder.format.ended(scope, code, out));
            }
            let delay = Some(self.0.shared.context.reconnect_delay());
            self.disconnect(match code {
                Code::TooSlow => Disconnect::new(code.as_str(), delay),
                Code::LogDamaged => Disconnect::new(code.as_str(), None),
                _ if code.is_denial() => Disconnect::new("revoked", None),
                _ => Disconnect {
                    error: Some(code),
                    ..Disconnect::new("failed", delay)
                },
            });
        }
        match code {
            Code::TooSlow | Code::LogDamaged => self.0.remove(watch),
            _ => self.0.revoke(watch),
        }
    }

    /// Sends the reason and the position of each watch, and closes the connection.
    fn disconnect(&mut self, disconnect: Disconnect) {
        let delay = disconnect.retry_after.unwrap_or_default();
        self.with_websocket(|socket, io| socket.session.disconnect(disconnect.reason, delay, io));
        let io = &mut self.0;
        if let [watch] = io.connection.state().watches[..] {
            let (format, cursor) = (
                &io.watches.encoder(watch).format,
                io.watches.position(watch),
            );
            io.connection
                .queue(|out| format.closing(&cursor, disconnect, out));
        }
        io.connection.close();
    }

    /// Sends the heartbeats that no cohort sends, and renews a stream's leases.
    fn keep_alive(&mut self, now: Instant) {
        let pinged = self.with_websocket(|socket, io| socket.session.handle_heartbeat(now, io));
        let io = &mut self.0;
        if pinged.is_none() {
            io.leases().for_each(Subscription::renew_lease);
        }
        for watch in io.watch_keys() {
            if !io.connection.is_blocked() && !io.watches.is_in_step(watch) {
                let (encoder, cursor) = (io.watches.encoder(watch), io.watches.position(watch));
                io.connection
                    .queue(|out| encoder.format.beat(&encoder.key.scopes, &cursor, out));
            }
        }
    }

    fn poll_revalidations(&mut self) {
        for (watch, mut check) in std::mem::take(&mut self.0.connection.state_mut().revalidations) {
            let mut cx = self.0.connection.waker().context();
            if check.as_mut().poll(&mut cx).is_pending() {
                let peer = self.0.connection.state_mut();
                peer.revalidations.push((watch, check));
            } else if let Err(code) = self.0.reauthorize(watch, &self.0.shared.context.access()) {
                self.revoke(watch, code);
            }
        }
    }

    /// Delivers to the watches that have their own reader. Returns true if more is available.
    fn catch_up(&mut self, batch: &mut Batch) -> Result<bool, End> {
        let (mut index, mut frames) = (0, 0);
        while let Some(&key) = self.0.connection.state().watches.get(index) {
            let Subscriber {
                connection,
                watches,
                shared,
                ..
            } = &mut self.0;
            if connection.is_blocked() || frames == FRAMES_PER_TURN {
                // The next turn starts after the watch that used up this one.
                let keys = &mut connection.state_mut().watches;
                keys.rotate_left(if frames > 0 { index + 1 } else { index });
                return Ok(!connection.is_blocked());
            }
            let watch = &mut watches.slab[key];
            let State::CatchingUp(reader) = &mut watch.state else {
                index += 1;
                continue;
            };
            let cohort = &watches.cohorts[watch.cohort];
            let cohort_position = cohort.reader.position();
            reader.stop_at(&cohort_position);
            let mut status = ReadStatus::Idle;
            let start = connection.queued_bytes();
            connection.queue(|out| status = cohort.encoder.read(&mut **reader, shared, batch, out));
            if connection.queued_bytes() - start > LARGE_FRAME_BYTES {
                let share = |tail: &[u8]| watches.large_frames.share(tail, &shared.context.memory);
                connection.share_tail(start + CURSOR_BYTES_MAX, share);
            }
            let (transport, copies) = (cohort.encoder.format.name(), batch.span().is_some().into());
            shared.metrics.sent(transport, FrameKind::Changes, copies);
            if status == ReadStatus::Idle {
                watches.go_live(key, &cohort_position);
                if !watches.is_in_step(key) {
                    let at = &mut connection.state_mut().next_check;
                    *at = shared.next_check(Instant::now()).min(*at);
                }
                index += 1;
            } else {
                self.handle_status(key, &status, REFETCH_SPREAD);
                frames += 1;
            }
            flush(&mut self.0)?;
        }
        Ok(false)
    }
}

/// Handles a WebSocket's input, but only while the client accepts the responses. Returns true if
/// more may be available.
fn read(socket: &mut WebSocket, scratch: &mut [u8], io: &mut Subscriber<'_>) -> Result<bool, End> {
    socket.session.poll_pending(io);
    for _ in 0..READS_PER_TURN {
        if io.connection.is_blocked() {
            return Ok(false);
        }
        match io.connection.poll_read(scratch) {
            Poll::Pending => return Ok(false),
            Poll::Ready(Ok([]) | Err(_)) => return Err(End::Left),
            Poll::Ready(Ok(input)) => websocket::receive(socket, input, io),
        }
        flush(io)?;
    }
    Ok(true)
}

fn flush(io: &mut Subscriber<'_>) -> Result<(), End> {
    match io.connection.flush(Instant::now()) {
        Sent::Gone => Err(End::Left),
        Sent::Accepted | Sent::Blocked => Ok(()),
    }
}
