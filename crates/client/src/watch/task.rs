//! The task that reads a watch's stream: it does what [`State`] says, with a socket and a clock.

use std::sync::Arc;

use bytes::Bytes;
use quinn::RecvStream;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout_at};
use wire::{BlockError, BlockReader, BlockView, ContentHash, Cursor, DocumentScope, Status, Verb};

use super::state::{End, Failure, State, Step, Verdict};
use super::{Notice, QUEUE_LEN, Queued, WatchError, line};
use crate::client::Client;
use crate::dial::DialError;
use crate::error::Refusal;
use crate::exchange::{Contact, ExchangeError, open, read_error};
use crate::http::documents::{self, DocumentApi};
use crate::http::{HttpClient, Lines};

/// What a server that doesn't know the verb says, beside the status.
const UNKNOWN_VERB: &str = "bad request";

pub(super) struct Task {
    client: Client,
    scope: DocumentScope,
    inline: bool,
    state: State,
    queue: mpsc::Sender<Queued>,
    /// Told of the first position; dropped untold if there never is one.
    opened: Option<oneshot::Sender<Cursor>>,
    /// How the last stream failed, for the caller of a watch that never began.
    failure: ExchangeError,
}

/// An open watch on either transport.
enum Transport {
    Http(Lines),
    Mark(Stream),
}

/// A stream that is being read.
struct Stream {
    contact: Contact,
    receiving: RecvStream,
    blocks: BlockReader,
    /// Bytes that arrived and weren't read.
    rest: Bytes,
    /// The server takes leave of whoever is on this connection.
    is_closing: bool,
}

/// What came off the stream.
enum Read {
    /// What the state made of a block, and the block's inline body.
    Block(Result<Option<Notice>, Verdict>, Option<String>),
    /// The stream ended cleanly.
    End,
    /// Bytes that are no block.
    Bad(BlockError),
}

impl Task {
    pub(super) fn new(
        client: Client,
        scope: DocumentScope,
        since: Option<Cursor>,
        inline: bool,
        queue: mpsc::Sender<Queued>,
        opened: oneshot::Sender<Cursor>,
    ) -> Self {
        Self {
            state: State::new(scope.clone(), since, Instant::now()),
            client,
            scope,
            inline,
            queue,
            opened: Some(opened),
            failure: ExchangeError::Timeout,
        }
    }

    /// Runs until the watch is over or nobody takes its notices any more.
    pub(super) async fn run(mut self, wake: Arc<Notify>, ending: oneshot::Sender<WatchError>) {
        let queue = self.queue.clone();
        let end = tokio::select! {
            // The caller dropped the watch: the stream is dropped with the future beside this.
            () = queue.closed() => return,
            end = self.follow(&wake) => end,
        };
        // The caller may be gone, which is as good.
        let _ = ending.send(self.error(end));
    }

    async fn follow(&mut self, wake: &Notify) -> End {
        let mut stream = None;
        loop {
            let now = Instant::now();
            let step = self.state.step(now);
            if !matches!(step, Step::Read(_)) {
                stream = None;
            }
            let done = match (step, &mut stream) {
                (Step::Wait(until), _) => {
                    tokio::select! {
                        () = sleep_until(until) => {}
                        () = wake.notified() => self.state.handle_wake(Instant::now()),
                    }
                    Ok(())
                }
                (Step::Open(since), stream) => self.open(since, stream).await,
                (Step::Read(until), Some(Transport::Mark(stream))) => {
                    self.read(stream, until).await
                }
                (Step::Read(until), open @ Some(_)) => self.read_line(open, until).await,
                (Step::Read(_), None) => self.state.handle_failure(Failure::Cut, now),
            };
            match done {
                Ok(()) => {}
                Err(Verdict::Over(end)) => return end,
                Err(Verdict::Failed(failure)) => {
                    if let Err(Verdict::Over(end)) = self.fail(failure) {
                        return end;
                    }
                }
            }
        }
    }

    async fn open(
        &mut self,
        since: Option<Cursor>,
        stream: &mut Option<Transport>,
    ) -> Result<(), Verdict> {
        match self.client.clone().http() {
            Some(DocumentApi::Embedded(_)) => return Err(Verdict::Over(End::Unreachable)),
            Some(DocumentApi::Remote(http)) => return self.open_lines(http, since, stream).await,
            None => {}
        }
        let mut request = self.client.request(Verb::Watch, &self.scope.to_string());
        if let Some(since) = since {
            request.metadata.set("since", since.to_string());
        }
        if self.inline {
            request.metadata.set("inline", "true");
        }
        let Ok(request) = request.encode() else {
            // A scope is a legal path and a cursor is short; only a token can be too long.
            return Err(Verdict::Over(End::Unreachable));
        };
        match self.subscribe(request).await {
            Ok(opened) => {
                *stream = Some(Transport::Mark(opened));
                self.state.handle_open(Instant::now());
                Ok(())
            }
            Err(error) => self.exchange_failed(error),
        }
    }

    async fn open_lines(
        &mut self,
        http: &HttpClient,
        since: Option<Cursor>,
        stream: &mut Option<Transport>,
    ) -> Result<(), Verdict> {
        let scope = self.scope.to_string();
        let scopes = [format!("doc:{scope}")];
        let inline = self.inline.then(|| ("inline", true.to_string()));
        let error = match http
            .lines_with(&scopes, since.as_ref(), inline.as_slice())
            .await
        {
            Ok(lines) => {
                *stream = Some(Transport::Http(lines));
                self.state.handle_open(Instant::now());
                return Ok(());
            }
            Err(error) => error,
        };
        match documents::refusal(&error, &scope) {
            Ok(response) => self
                .state
                .handle_refusal(Refusal::of(&response), Instant::now())
                .map(drop),
            Err(error) => self.exchange_failed(error),
        }
    }

    /// Reads one line of an HTTP watch and queues its notice.
    async fn read_line(
        &mut self,
        stream: &mut Option<Transport>,
        until: Instant,
    ) -> Result<(), Verdict> {
        let text = match stream {
            Some(Transport::Http(lines)) => timeout_at(until, lines.next()).await.ok().flatten(),
            _ => None,
        };
        let Some(text) = text else {
            return self.exchange_failed(ExchangeError::Http("the stream ended".to_owned()));
        };
        if let Some(notice) = line::handle(&mut self.state, &text, Instant::now())? {
            let body = self.inline.then(|| line::inline_body(&text)).flatten();
            self.hand_on(notice, body, || *stream = None).await;
        }
        Ok(())
    }

    async fn subscribe(&self, request: Bytes) -> Result<Stream, ExchangeError> {
        let client = &self.client;
        let attempt = |key| open(client.pool(), key, client.patience());
        let opened = client.with_failover(attempt).await?;
        let contact = opened.contact.clone();
        match opened.send(request).await {
            Ok(receiving) => Ok(Stream {
                contact,
                receiving,
                blocks: BlockReader::new(),
                rest: Bytes::new(),
                is_closing: false,
            }),
            Err(error) => {
                self.give_up_if_broken(&contact, &error).await;
                Err(error)
            }
        }
    }

    /// Reads one block and hands on what it says.
    async fn read(&mut self, stream: &mut Stream, until: Instant) -> Result<(), Verdict> {
        let read = match timeout_at(until, next_block(stream, &mut self.state)).await {
            Ok(Ok(read)) => read,
            Ok(Err(error)) => {
                self.give_up_if_broken(&stream.contact, &error).await;
                return self.exchange_failed(error);
            }
            Err(_) => {
                self.give_up_if_broken(&stream.contact, &ExchangeError::Timeout)
                    .await;
                return self.exchange_failed(ExchangeError::Timeout);
            }
        };
        if stream.is_closing {
            // Its other requests would meet the end of the connection.
            let contact = &stream.contact;
            contact.give_up(self.client.pool(), self.client.key()).await;
        }
        match read {
            Read::Block(Ok(Some(notice)), body) => {
                // Fails on a stream that has ended already.
                let stop = || _ = stream.receiving.stop(quinn::VarInt::from_u32(0));
                self.hand_on(notice, body, stop).await;
                Ok(())
            }
            Read::Block(Ok(None), _) => Ok(()),
            Read::Block(Err(verdict), _) => Err(verdict),
            Read::End => self.exchange_failed(ExchangeError::Reset(0)),
            Read::Bad(error) => {
                tracing::warn!(server = %self.client.server(), %error, "malformed watch block");
                Err(Verdict::Failed(Failure::BadBlock))
            }
        }
    }

    /// Queues a notice. A full queue costs the stream, not the notice.
    async fn hand_on(&mut self, notice: Notice, body: Option<String>, stop: impl FnOnce()) {
        if let Some(opened) = self.opened.take() {
            // A caller that cancelled has closed the queue as well.
            let _ = opened.send(notice.cursor().clone());
        }
        let body = body.filter(|body| match &notice {
            Notice::Change(change) => change.hash == Some(ContentHash::of(body.as_bytes())),
            _ => false,
        });
        let notice = match self.queue.try_send((notice, body)) {
            Ok(()) => return,
            // Says nothing that the queued notices and the next position don't.
            Err(mpsc::error::TrySendError::Full((Notice::Position(_), _))) => return,
            Err(mpsc::error::TrySendError::Full(notice)) => notice,
            Err(mpsc::error::TrySendError::Closed(_)) => return,
        };
        tracing::debug!(server = %self.client.server(), "watch queue full, stream dropped");
        stop();
        if let Ok(mut places) = self.queue.reserve_many(QUEUE_LEN / 2).await
            && let Some(place) = places.next()
        {
            place.send(notice);
        }
        self.state.handle_dropped(Instant::now());
    }

    fn exchange_failed(&mut self, error: ExchangeError) -> Result<(), Verdict> {
        tracing::debug!(server = %self.client.server(), %error, "watch interrupted");
        // A server that isn't believed stays so until a person decides.
        let is_final = matches!(error, ExchangeError::Dial(DialError::Trust(_)));
        let failure = match error {
            ExchangeError::Connect(_) | ExchangeError::Dial(_) | ExchangeError::NoStream => {
                Failure::Unopened
            }
            ExchangeError::Lost(_) => Failure::Lost,
            _ => Failure::Cut,
        };
        let is_passing = error.is_passing();
        self.failure = error;
        if is_final || (self.opened.is_some() && !is_passing) {
            return Err(Verdict::Over(End::Unreachable));
        }
        self.fail(failure)
    }

    fn fail(&mut self, failure: Failure) -> Result<(), Verdict> {
        self.state.handle_failure(failure, Instant::now())
    }

    async fn give_up_if_broken(&self, contact: &Contact, error: &ExchangeError) {
        contact
            .give_up_if_broken(self.client.pool(), self.client.key(), error)
            .await;
    }

    fn error(&self, end: End) -> WatchError {
        let server = self.client.server().clone();
        match end {
            End::Resyncs => WatchError::Resyncs { server },
            End::Unreachable => WatchError::Unreachable {
                server,
                error: self.failure.clone(),
            },
            End::Refused(refusal)
                if matches!(refusal.status, Status::BadRequest | Status::ServerError)
                    && matches!(refusal.message.as_str(), "" | UNKNOWN_VERB) =>
            {
                WatchError::Unsupported { server }
            }
            End::Refused(refusal) => WatchError::Refused(refusal),
        }
    }
}

/// Reads up to the end of one block and hands it to the state. Not cancel safe as to the bytes, so
/// a stream whose read was cancelled is read no more.
async fn next_block(stream: &mut Stream, state: &mut State) -> Result<Read, ExchangeError> {
    loop {
        let mut input = &stream.rest[..];
        let before = input.len();
        let block = stream.blocks.read(&mut input);
        let taken = before - input.len();
        let read = match block {
            Ok(Some(BlockView::Control(control))) => {
                let control = control.to_control();
                stream.is_closing = control.status == Status::Closing;
                Some(Read::Block(
                    state.handle_control(control, Instant::now()),
                    None,
                ))
            }
            Ok(Some(BlockView::Event(event))) => {
                let now = Instant::now();
                let body = event.body.map(str::to_owned);
                let notice = match event.to_event() {
                    Some(event) => state.handle_event(event, now),
                    None => state.handle_unknown(&event.cursor.to_cursor(), now),
                };
                Some(Read::Block(notice.map(Some).map_err(Verdict::Failed), body))
            }
            Ok(None) => None,
            Err(error) => Some(Read::Bad(error)),
        };
        let _ = stream.rest.split_to(taken);
        if let Some(read) = read {
            return Ok(read);
        }
        // What a block may have at most; more only waits in the connection's window.
        match stream
            .receiving
            .read_chunk(wire::limits::BLOCK_LEN_MAX, true)
            .await
        {
            Ok(Some(chunk)) => stream.rest = chunk.bytes,
            Ok(None) => return Ok(Read::End),
            Err(error) => return Err(read_error(error)),
        }
    }
}
