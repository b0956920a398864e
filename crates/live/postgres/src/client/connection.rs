//! One connection, for SQL or replication: message framing and pipelined statements.

use std::collections::{BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use database::{Error, Row, Statement, Value};
use postgres_protocol::IsNull;
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::time::timeout;

use super::prepared::{Named, Prepared};
use super::tls::Transport;
use crate::failure::Failure;
use crate::preempt::{Backend, Preemptible};
use crate::reader::{Malformed, Reader};
use crate::text;

const READ_BYTES: usize = 64 << 10;

/// Messages up to this size are never truncated. It covers the description of any table.
const MESSAGE_BYTES: usize = 256 << 10;

pub(crate) struct Message {
    pub(crate) tag: u8,
    pub(crate) body: BytesMut,
    pub(crate) is_truncated: bool,
}

/// What happens when the rows of a statement exceed the limit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Overflow {
    Fail,
    /// The statement completes, and its remaining rows are dropped as they arrive.
    Discard,
}

/// The server's response to one round trip.
#[derive(Default)]
pub(crate) struct Response {
    /// The rows of each statement.
    pub(crate) results: Vec<Vec<Row>>,
    /// The type OIDs of the last statement's parameters, if it was only described.
    pub(crate) params: Vec<u32>,
    /// The names and type OIDs of the columns of the last statement that was described.
    pub(crate) columns: Vec<(String, u32)>,
    pub(crate) changed_rows: u64,
    /// True if a result exceeded the limit, and so may lack rows.
    pub(crate) has_overflowed: bool,
}

impl Response {
    /// Removes the last result.
    pub(crate) fn pop(&mut self) -> Vec<Row> {
        self.results.pop().unwrap_or_default()
    }

    /// Removes the last result and returns its only row.
    pub(crate) fn pop_row(&mut self) -> Result<Row, Malformed> {
        self.pop().pop().ok_or(Malformed)
    }
}

/// A message of the extended query protocol that the server has yet to complete.
enum Pending {
    /// With the SQL, if the statement is named.
    Parse(Option<Arc<str>>),
    Bind {
        is_reused: bool,
    },
    /// With the statement, if the types of its columns can be kept.
    Execute(Option<Arc<Named>>),
}

/// Why the prepared statements of a connection cannot be used any more.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stale {
    /// A migration changed the types of parameters or results.
    Schema,
    /// The server's session is not the one that prepared them.
    Session,
}

pub(crate) struct Connection {
    socket: Box<dyn Transport>,
    input: BytesMut,
    /// Sent while waiting for input, so that a long pipeline cannot deadlock.
    pub(crate) output: BytesMut,
    /// The rest of a truncated message.
    discard: usize,
    /// How long the server may be silent while a response is due.
    pub(crate) timeout: Duration,
    /// True if no response is outstanding and no transaction is open.
    pub(crate) is_idle: bool,
    /// The process ID in BackendKeyData. A pooler makes one up.
    pub(crate) announced_pid: u32,
    /// The time zone with which the session began.
    pub(crate) announced_time_zone: Option<String>,
    /// True if every transaction is certain to have the same backend, which keeps its settings.
    pub(crate) has_session: bool,
    /// True if prepared statements are kept between transactions.
    pub(crate) prepares: bool,
    /// True once the session has been asked to create its temporary schema.
    pub(crate) has_probed: bool,
    /// A replication slot that the session's server is known to have.
    pub(crate) verified_slot: Option<String>,
    /// See [`Pool::begin_labelled`](super::pool::Pool::begin_labelled).
    pub(crate) label: BTreeSet<String>,
    /// The custom settings that are known to be `''` on a new connection too.
    pub(crate) empty_by_default: BTreeSet<String>,
    pub(crate) stale: Option<Stale>,
    /// The process that runs the transaction. Behind a pooler, each transaction has another.
    pub(crate) backend: Option<Backend>,
    /// Set if the transaction gives way to other sessions.
    pub(crate) preemptible: Option<Preemptible>,
    /// The queued statement whose row identifies the `backend`, by its index.
    pub(crate) identifying_statement: Option<usize>,
    prepared: Prepared,
    pending: VecDeque<Pending>,
}

pub(crate) fn statement(sql: &str, params: &[Value]) -> Statement {
    Statement {
        sql: sql.into(),
        params: params.to_vec(),
    }
}

impl Connection {
    pub(crate) fn new(socket: Box<dyn Transport>) -> Self {
        Self {
            socket,
            input: BytesMut::new(),
            output: BytesMut::new(),
            discard: 0,
            timeout: Duration::MAX,
            is_idle: true,
            announced_pid: 0,
            announced_time_zone: None,
            has_session: false,
            prepares: false,
            has_probed: false,
            verified_slot: None,
            label: BTreeSet::new(),
            empty_by_default: BTreeSet::new(),
            stale: None,
            backend: None,
            preemptible: None,
            identifying_statement: None,
            prepared: Prepared::default(),
            pending: VecDeque::new(),
        }
    }

    /// False if the server closed an idle connection or announced that it will.
    pub(crate) fn is_open(&mut self) -> bool {
        self.input.is_empty()
            && self
                .poll_fill(&mut Context::from_waker(Waker::noop()))
                .is_pending()
    }

    /// Sends pending output and waits for more input. Cancel safe.
    pub(crate) async fn fill(&mut self) -> Result<(), Failure> {
        let filled = timeout(self.timeout, poll_fn(|cx| self.poll_fill(cx))).await;
        Ok(filled.map_err(io::Error::from)??)
    }

    /// Like [`fill`](Self::fill), but returns false instead of waiting.
    pub(crate) fn try_fill(&mut self) -> Result<bool, Failure> {
        let polled = self.poll_fill(&mut Context::from_waker(Waker::noop()))?;
        Ok(polled.is_ready())
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.output.is_empty() {
            match Pin::new(&mut self.socket).poll_write(cx, &self.output)? {
                Poll::Ready(0) => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                Poll::Ready(count) => self.output.advance(count),
                Poll::Pending => break,
            }
        }
        let _ = Pin::new(&mut self.socket).poll_flush(cx)?;
        self.input.reserve(READ_BYTES);
        Poll::Ready(
            match ready!(pin!(self.socket.read_buf(&mut self.input)).poll(cx))? {
                0 => Err(io::Error::other("the server closed the connection")),
                _ => Ok(()),
            },
        )
    }

    /// Takes a message from the input. Of one above `limit`, it keeps only the start.
    pub(crate) fn buffered(&mut self, limit: usize) -> Result<Option<Message>, Malformed> {
        let discarded = self.discard.min(self.input.len());
        self.input.advance(discarded);
        self.discard -= discarded;
        let mut header = Reader(&self.input);
        let (Ok(tag), Ok(length)) = (header.u8(), header.u32()) else {
            return Ok(None);
        };
        let length = length.checked_sub(4).ok_or(Malformed)? as usize;
        let is_truncated = length > limit.max(MESSAGE_BYTES);
        let kept = if is_truncated { READ_BYTES } else { length };
        if header.0.len() < kept {
            return Ok(None);
        }
        self.input.advance(5);
        self.discard = length - kept;
        Ok(Some(Message {
            tag,
            body: self.input.split_to(kept),
            is_truncated,
        }))
    }

    pub(crate) async fn receive(&mut self, limit: usize) -> Result<Message, Failure> {
        loop {
            match self.buffered(limit)? {
                Some(message) => return Ok(message),
                None => self.fill().await?,
            }
        }
    }

    /// Runs a script or a replication command by the simple query protocol.
    pub(crate) async fn script(&mut self, sql: &str, limit: usize) -> Result<Response, Failure> {
        self.is_idle = false;
        frontend::query(sql, &mut self.output).map_err(unencodable)?;
        self.response(limit, Overflow::Fail).await
    }

    pub(crate) async fn rollback(&mut self) -> Result<(), Failure> {
        self.script("rollback", 0).await.map(drop)
    }

    /// Queues statements for the next [`run`](Self::run).
    pub(crate) fn queue(&mut self, statements: &[Statement]) -> Result<(), Failure> {
        statements
            .iter()
            .try_for_each(|statement| self.queue_one(statement, false))
    }

    /// Like [`queue`](Self::queue), but a session parses each statement only once.
    pub(crate) fn queue_prepared(&mut self, statements: &[Statement]) -> Result<(), Failure> {
        // Only at the start of a pipeline, because the server skips messages after an error.
        while self.is_idle
            && let Some(evicted) = self.prepared.evict()
        {
            frontend::close(b'S', &evicted.name, &mut self.output)?;
        }
        statements
            .iter()
            .try_for_each(|statement| self.queue_one(statement, self.prepares))
    }

    fn queue_one(&mut self, statement: &Statement, is_named: bool) -> Result<(), Failure> {
        self.is_idle = false;
        let Statement { sql, params } = statement;
        if !self.has_session && matches!(&**sql, "commit" | "rollback") {
            // A pooler may give the backend to another client before we have the response.
            self.backend = None;
            self.identifying_statement = None;
        }
        let encode = |value: &Value, output: &mut BytesMut| {
            let written = text::encode(value).map(|text| output.extend_from_slice(text.as_bytes()));
            Ok(written.map_or(IsNull::Yes, |()| IsNull::No))
        };
        let known = is_named.then(|| self.prepared.get(sql)).flatten();
        let is_reused = known.is_some();
        let named = known.or_else(|| is_named.then(|| self.prepared.insert(sql))?);
        let name = named.as_ref().map_or("", |named| &named.name);
        let output = &mut self.output;
        if !is_reused {
            frontend::parse(name, sql, [], output).map_err(unencodable)?;
            self.pending
                .push_back(Pending::Parse(is_named.then(|| sql.clone())));
        }
        frontend::bind("", name, [], params, encode, [], output).map_err(|_| {
            let count = params.len();
            Error::Sql(format!(
                "{count} parameters are more than the Postgres protocol allows"
            ))
        })?;
        // A pooler prepares it again on each backend, where a migration can give it other types.
        let named = named.filter(|_| self.has_session);
        if named
            .as_ref()
            .is_none_or(|named| named.column_types.get().is_none())
        {
            frontend::describe(b'P', "", output)?;
        }
        frontend::execute("", 0, output)?;
        self.pending
            .extend([Pending::Bind { is_reused }, Pending::Execute(named)]);
        Ok(())
    }

    /// The number of results that the queued statements will have.
    pub(crate) fn queued_count(&self) -> usize {
        let is_execution = |pending: &&Pending| matches!(pending, Pending::Execute(_));
        self.pending.iter().filter(is_execution).count()
    }

    /// Queues a request for the parameters and columns of `sql`.
    pub(crate) fn queue_describe(&mut self, sql: &str) -> Result<(), Failure> {
        self.is_idle = false;
        frontend::parse("", sql, [], &mut self.output).map_err(unencodable)?;
        self.pending.push_back(Pending::Parse(None));
        Ok(frontend::describe(b'S', "", &mut self.output)?)
    }

    /// Runs the queued statements in one round trip. An error ends the transaction.
    pub(crate) async fn run(&mut self, limit: usize) -> Result<Response, Failure> {
        self.run_with(limit, Overflow::Fail).await
    }

    /// Like [`run`](Self::run), with a choice of what happens above `limit`.
    pub(crate) async fn run_with(
        &mut self,
        limit: usize,
        overflow: Overflow,
    ) -> Result<Response, Failure> {
        frontend::sync(&mut self.output);
        let mut preemptible = self.preemptible.take();
        let backend = preemptible.as_ref().and_then(|_| self.backend.clone());
        let round_trip = self.response(limit, overflow);
        let response = match preemptible.as_mut().zip(backend) {
            Some((preemptible, backend)) => preemptible.run(&backend, round_trip).await,
            None => round_trip.await,
        };
        if let Ok(response) = &response {
            self.preemptible = preemptible;
            if let Some(index) = self.identifying_statement.take() {
                let row = response.results.get(index).and_then(|rows| rows.first());
                self.backend = row.map(Backend::from_row);
            }
        }
        if response.as_ref().is_err_and(|it| !it.code.is_empty()) && !self.is_idle {
            // If this fails, the connection is not idle and will not be reused.
            let _ = self.rollback().await;
        }
        response
    }

    /// Awaits `work`, but fails if the open transaction keeps another session from its lock.
    pub(crate) async fn give_way<T>(
        &mut self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        match self.preemptible.as_mut().zip(self.backend.as_ref()) {
            Some((preemptible, backend)) => preemptible.run(backend, work).await,
            None => work.await,
        }
    }

    /// Runs the queued statements and one of our own, and returns the rows of the latter.
    pub(crate) async fn query(&mut self, sql: &str, params: &[Value]) -> Result<Vec<Row>, Failure> {
        self.queue(&[statement(sql, params)])?;
        Ok(self.run(usize::MAX).await?.pop())
    }

    /// Handles an ErrorResponse, after which the server skips the rest of the pipeline.
    fn fail(&mut self, body: &[u8], completed: usize) -> Failure {
        let failed = self.pending.front();
        let is_binding = matches!(failed, Some(Pending::Bind { .. }));
        let is_reused = matches!(failed, Some(Pending::Bind { is_reused: true }));
        let mut failure = Failure::parse(body, completed, is_binding);
        // After a migration, Postgres analyses the SQL again, but with the old parameter types.
        let is_analysis_error = failure.code.starts_with("42") && failure.position.is_some();
        if self.prepares && matches!(&*failure.code, "26000" | "42P05") {
            self.stale = Some(Stale::Session);
        } else if is_reused && (failure.has_result_changed || is_analysis_error) {
            self.stale = Some(Stale::Schema);
        }
        if self.stale.is_some() {
            failure.error = Error::Unavailable(format!("Postgres: {}", failure.error));
        }
        for skipped in self.pending.drain(..) {
            if let Pending::Parse(Some(sql)) = skipped {
                self.prepared.remove(&sql);
            }
        }
        failure
    }

    /// The types of the columns of the running statement, if they are kept.
    fn kept_types(&self) -> Option<&OnceLock<Vec<u32>>> {
        match self.pending.front()? {
            Pending::Execute(named) => Some(&named.as_ref()?.column_types),
            Pending::Parse(_) | Pending::Bind { .. } => None,
        }
    }

    async fn response(&mut self, limit: usize, overflow: Overflow) -> Result<Response, Failure> {
        let mut response = Response::default();
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let mut types = Vec::new();
        let mut failure = None;
        loop {
            let message = match self.receive(limit).await {
                Ok(message) => message,
                Err(lost) => return Err(failure.unwrap_or(lost)),
            };
            let mut body = Reader(&message.body);
            match message.tag {
                // ParseComplete and BindComplete.
                b'1' | b'2' => drop(self.pending.pop_front()),
                b't' => response.params = (0..body.u16()?).flat_map(|_| body.u32()).collect(),
                // RowDescription and NoData.
                b'T' | b'n' => {
                    response.columns = columns(body)?;
                    types = Vec::from_iter(response.columns.iter().map(|(_, oid)| *oid));
                    if let Some(kept) = self.kept_types() {
                        kept.get_or_init(|| types.clone());
                    }
                }
                b'D' if message.is_truncated || bytes > limit => response.has_overflowed = true,
                b'D' => {
                    let kept = self.kept_types().and_then(OnceLock::get);
                    let row = row(body, kept.unwrap_or(&types))?;
                    bytes += Value::bytes(&row).max(1);
                    response.has_overflowed |= bytes > limit;
                    rows.push(row);
                }
                // CommandComplete and EmptyQueryResponse.
                b'C' | b'I' => {
                    self.pending.pop_front();
                    response.changed_rows += changed_rows(body).unwrap_or(0);
                    response.results.push(std::mem::take(&mut rows));
                    bytes = 0;
                }
                b'E' => failure = Some(self.fail(body.0, response.results.len())),
                b'G' => return Err(Error::Sql("COPY FROM STDIN requires psql".into()).into()),
                // ReadyForQuery, or CopyBothResponse at the start of replication.
                b'Z' | b'W' => {
                    self.is_idle = body.0 == b"I";
                    return failure.map_or(Ok(response), Err);
                }
                _ => {}
            }
            if response.has_overflowed && overflow == Overflow::Fail {
                return Err(Error::TooLarge.into());
            }
        }
    }
}

impl Drop for Connection {
    /// Sends Terminate if that does not block, so that the server logs no lost connection.
    fn drop(&mut self) {
        if self.output.is_empty() {
            frontend::terminate(&mut self.output);
            let _ = self.poll_fill(&mut Context::from_waker(Waker::noop()));
        }
    }
}

fn unencodable<E>(_: E) -> Error {
    Error::Sql("the statement contains a NUL character".into())
}

fn columns(mut body: Reader<'_>) -> Result<Vec<(String, u32)>, Malformed> {
    let mut columns = Vec::new();
    // NoData has an empty body.
    for _ in 0..body.u16().unwrap_or(0) {
        let (name, _origin, oid, _format) =
            (body.string()?, body.take(6)?, body.u32()?, body.take(8)?);
        columns.push((name, oid));
    }
    Ok(columns)
}

fn row(mut body: Reader<'_>, types: &[u32]) -> Result<Row, Malformed> {
    let mut row = Vec::with_capacity(body.u16()?.into());
    for &oid in types {
        row.push(match body.u32()? {
            u32::MAX => Value::Null,
            length => text::decode(text::result_type(oid), body.take(length as usize)?)?,
        });
    }
    Ok(row.into())
}

fn changed_rows(mut body: Reader<'_>) -> Option<u64> {
    let tag = body.string().ok()?;
    let mut words = tag.split(' ');
    let is_write = matches!(words.next()?, "INSERT" | "UPDATE" | "DELETE" | "MERGE");
    words.next_back().filter(|_| is_write)?.parse().ok()
}
