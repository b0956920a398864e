//! Runs a session over WebSocket framing.

use std::net::IpAddr;
use std::sync::Arc;
use std::task::Waker;
use std::time::Instant;

use gate::Key;
use source::{Access, BoxFuture, Code, Fault, Principal, Since, Start, Subscription};
use sync::{Close, Exceeded, Transport};
use tidings_http::limits::Limit;
use wire::Cursor;
use wire::limits::SYNC_FRAME_LEN_MAX;
use wire::websocket::{self, CloseCode, Message};

use crate::arrival::WebSocket;
use crate::connection::Sent;
use crate::subscriber::Subscriber;

/// Decodes and handles bytes from the client.
pub(crate) fn receive(socket: &mut WebSocket, mut input: &[u8], io: &mut Subscriber<'_>) {
    let mut decoder = socket.take_decoder();
    let (now, session) = (Instant::now(), &mut socket.session);
    let mut is_alive = false;
    while !io.connection.is_closing() {
        match decoder.next(&mut input) {
            Ok(None) => break,
            Ok(Some(Message::Text(text))) => is_alive |= session.handle_frame(&text, now, io),
            Ok(Some(Message::Close(code))) => close(code.unwrap_or(CloseCode::NORMAL), "", io),
            Ok(Some(message)) if session.handle_activity(now) => {
                is_alive = true;
                if let Message::Ping(payload) = message {
                    send(&payload, websocket::pong, io);
                }
            }
            Ok(Some(_)) => {}
            Err(violation) => {
                io.shared.metrics.refused("protocol");
                close(
                    violation.code(),
                    &violation.describe(SYNC_FRAME_LEN_MAX),
                    io,
                );
            }
        }
    }
    socket.put_decoder(decoder);
    if is_alive {
        io.leases().for_each(Subscription::renew_lease);
    }
}

/// Queues a message, or closes the connection if its outbox is full.
fn send(payload: &[u8], frame: fn(&[u8], &mut Vec<u8>), io: &mut Subscriber<'_>) {
    let (context, connection) = (&io.shared.context, &mut *io.connection);
    let is_full = |len| len > 0 && len + payload.len() > context.limits.streams.outbox_bytes;
    // One read can produce more responses than fit, so offer them to the kernel first.
    if !connection.is_closing()
        && is_full(connection.queued_bytes())
        && connection.flush(Instant::now()) != Sent::Gone
        && is_full(connection.queued_bytes())
    {
        context.metrics.refused(Limit::Outbox);
        return close(CloseCode::TRY_LATER, "outbox", io);
    }
    connection.queue(|out| frame(payload, out));
}

fn close(code: CloseCode, reason: &str, io: &mut Subscriber<'_>) {
    io.connection
        .queue(|out| websocket::close(code, reason, out));
    io.connection.close();
}

impl Transport for Subscriber<'_> {
    fn send(&mut self, frame: &[u8]) {
        send(frame, websocket::text, self);
    }

    fn ping(&mut self) {
        send(b"", websocket::ping, self);
    }

    fn close(&mut self, why: Close, reason: &str) {
        let code = match why {
            Close::Idle => CloseCode::IDLE,
            Close::Policy => CloseCode::POLICY,
            Close::Reconnect => CloseCode::LEAVING,
            Close::TryLater => CloseCode::TRY_LATER,
            Close::Code(code) => code,
        };
        close(code, reason, self);
    }

    fn admit_subscription(&self) -> Result<(), Fault> {
        let stream = &self.connection.state().permits.stream;
        self.shared.context.admit_memory(stream.account())
    }

    fn open(&mut self, subscription: Arc<dyn Subscription>, since: &Since) -> (Key, Start) {
        let format = self.connection.state().format.clone();
        self.add(subscription, format, since)
    }

    fn start(&mut self, watch: Key, start: Start) {
        self.send_start(watch, &start, None);
    }

    fn cancel(&mut self, watch: Key) {
        self.remove(watch);
    }

    fn position(&self, watch: Key) -> Cursor {
        self.watches.position(watch)
    }

    fn catch_up_url(&self, watch: Key) -> Option<String> {
        self.watches.slab[watch].subscription.catch_up_url(0)
    }

    fn change_principal(&mut self, principal: &Principal) -> Vec<(Key, Code)> {
        self.connection.state_mut().credential = principal.credential().map(Box::new);
        let mut ended = Vec::new();
        for watch in self.watch_keys() {
            if let Err(code) = self.transfer(watch, principal) {
                self.revoke(watch);
                ended.push((watch, code));
            }
        }
        ended
    }

    fn has_leases(&self) -> bool {
        self.leases().next().is_some()
    }

    fn authenticate(
        &self,
        token: &str,
        address: Option<IpAddr>,
    ) -> BoxFuture<Result<Principal, Fault>> {
        self.shared.context.authority.refresh();
        tidings_http::principal::from_frame(&self.shared.context, token, address)
    }

    fn access(&self) -> Access {
        self.shared.context.access()
    }

    fn build(&self) -> Option<Arc<str>> {
        self.shared.build.borrow().clone()
    }

    fn waker(&self) -> Waker {
        self.connection.waker().context().waker().clone()
    }

    fn count_error(&self, code: Code) {
        self.shared.metrics.refused(code.as_str());
    }

    fn count_exceeded(&self, limit: Exceeded) {
        self.shared.context.metrics.refused(match limit {
            Exceeded::Frames => Limit::Frames,
            Exceeded::Subscriptions => Limit::WatchesPerSocket,
        });
    }
}
