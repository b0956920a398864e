//! One stream: reads the request within its deadline, has it answered, writes the answer.
//!
//! The answer waits for the end of the request, except where the request is over its bounds or
//! its time: then it goes out early, and the client is asked to send no more, so that the stream's
//! place comes back. Every other way out resets the stream. A request that has reached the store
//! runs to its end even if the client is gone.
//!
//! What a client makes the server hold is bounded at each step: a few KiB of a request before it
//! counts as an upload, a number of uploads, of requests per connection and together, and the
//! bytes of answers that nobody reads. Of what all clients draw from, one network has a share.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use gate::Sender;
use quinn::{ReadError, RecvStream, SendStream};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{OwnedSemaphorePermit, SemaphorePermit};
use tokio::task::{block_in_place, spawn_blocking};
use tokio::time::{Instant, timeout_at};
use tracing::{Instrument, Span, debug, debug_span, error};
use wire::limits::BODY_LEN_MAX;
use wire::{Request, RequestDecoder, RequestError, Response, Status, Unreadable, Verb};

use crate::connection::{Client, OpenStream};
use crate::handler::{self, internal_error};
use crate::limits::{ATTACHMENT_READS_MAX, Limit};
use crate::rate::Charge;
use crate::reply::{ABANDONED, NO_FAULT, Reply};
use crate::watch;

/// A request that needs more than this counts as an upload: a line, a token and some conditions
/// fit many times.
const SMALL_REQUEST_BYTES: usize = 8 << 10;

/// How much is taken from the transport at once.
const CHUNK_BYTES: usize = 64 << 10;

/// Why there is no request to answer.
enum Fault {
    /// The client may not publish the attachment that it is sending.
    Denied(Response),
    /// The connection is gone.
    Lost,
    /// A limit was reached, with the message for the client.
    Over(Limit, String),
    /// The request breaks the grammar or its bounds.
    Refused(RequestError),
}

/// A request, and the place of a large one until it is answered.
struct Received {
    request: Request,
    _upload: Option<UploadPlace>,
}

struct UploadPlace {
    _of_network: OwnedSemaphorePermit,
    _of_all: OwnedSemaphorePermit,
}

/// Serves the stream to its end. Never panics on what a client sends.
pub(crate) async fn serve(
    send: SendStream,
    mut recv: RecvStream,
    stream: OpenStream,
    client: Arc<Client>,
) {
    let face = &client.face;
    let accepted = Instant::now();
    let mut reply = Reply::new(send);
    let deadline = accepted + face.limits.request_timeout;
    let mut charge = Charge::new(&client);
    let received = receive(&mut recv, deadline, &client, &mut charge).await;
    if let Err(sender) = charge.settle(received.as_ref().ok().map(|it| &it.request)) {
        drop(received);
        let answer = rate_limited(
            face,
            Limit::Rate,
            &face.rates.describe(sender, "limits.mark"),
        );
        answer_early(&client, &mut reply, &mut recv, &answer).await;
        return;
    }
    let received = match received {
        Ok(received) => received,
        Err(fault) => {
            if let Some(answer) = refusal(&client, &fault) {
                answer_early(&client, &mut reply, &mut recv, &answer).await;
            }
            return;
        }
    };
    let span = span_of(&received.request);
    if received.request.verb == Verb::Watch {
        let opening = watch::open(received.request, reply, stream, &client);
        opening.instrument(span).await;
    } else {
        answer(received, reply, deadline, &client)
            .instrument(span)
            .await;
    }
}

/// What every line about the request carries. Metadata and body stay out of it: the one has the
/// token, the other is nobody's business.
fn span_of(request: &Request) -> Span {
    let path = &request.path;
    debug_span!("request", verb = %request.verb, path = %path.escape_ascii())
}

async fn receive(
    recv: &mut RecvStream,
    deadline: Instant,
    client: &Client,
    charge: &mut Charge<'_>,
) -> Result<Received, Fault> {
    let face = &client.face;
    let mut decoder = RequestDecoder::new();
    let mut upload = None;
    let mut len = 0;
    loop {
        if upload.is_none() && len >= SMALL_REQUEST_BYTES {
            if !charge.allows_upload() {
                let message = face.rates.describe(Sender::Client, "limits.mark");
                return Err(Fault::Over(Limit::Rate, message));
            }
            upload = Some(upload_place(client, deadline).await?);
        }
        let want = if upload.is_some() {
            CHUNK_BYTES
        } else {
            SMALL_REQUEST_BYTES - len
        };
        match timeout_at(deadline, recv.read_chunk(want, true)).await {
            Err(_) | Ok(Err(ReadError::Reset(_))) => {
                return Err(Fault::Refused(Unreadable::Incomplete.into()));
            }
            Ok(Err(_)) => return Err(Fault::Lost),
            Ok(Ok(Some(chunk))) => {
                let was_within_limit = len <= BODY_LEN_MAX;
                len += chunk.bytes.len();
                if was_within_limit && len > BODY_LEN_MAX {
                    admit_attachment(&mut decoder, client).await?;
                }
                face.metrics.request_bytes.inc_by(chunk.bytes.len() as u64);
                decoder.feed(&chunk.bytes).map_err(Fault::Refused)?;
            }
            Ok(Ok(None)) => {
                let request = decoder.finish().map_err(Fault::Refused)?;
                return Ok(Received {
                    request,
                    _upload: upload,
                });
            }
        }
    }
}

/// Raises the size limit for an attachment, but only if the client may publish it.
async fn admit_attachment(decoder: &mut RequestDecoder, client: &Client) -> Result<(), Fault> {
    let is_attachment = |head: &Request| head.body_len_max() > BODY_LEN_MAX;
    let Some(head) = decoder.head().filter(is_attachment) else {
        return Ok(());
    };
    let handler = client.face.handler.clone();
    let permission = blocking(move || handler.authorize_upload(head)).await;
    permission
        .unwrap_or_else(|| Err(internal_error()))
        .map_err(Fault::Denied)?;
    decoder.allow_attachment();
    Ok(())
}

/// Waits for a place among the uploads: first of the network's share, so that whoever waits for a
/// share holds no place that others could have.
async fn upload_place(client: &Client, deadline: Instant) -> Result<UploadPlace, Fault> {
    if client.face.memory.is_over() {
        return Err(Fault::Over(Limit::Memory, describe_memory(&client.face)));
    }
    let over = || {
        let max = client.face.limits.uploads;
        let message = format!(
            "at most {max} concurrent uploads (`limits.mark.uploads`), of which one address has a \
             share"
        );
        Fault::Over(Limit::Uploads, message)
    };
    let places = async {
        Some(UploadPlace {
            _of_network: client.uploads.clone().acquire_owned().await.ok()?,
            _of_all: client.face.uploads.clone().acquire_owned().await.ok()?,
        })
    };
    timeout_at(deadline, places)
        .await
        .ok()
        .flatten()
        .ok_or_else(over)
}

/// The answer to what is no request; `None` if there is nobody to answer.
fn refusal(client: &Client, fault: &Fault) -> Option<Response> {
    let face = &client.face;
    match fault {
        Fault::Denied(response) => {
            face.metrics
                .answered(Verb::Publish.as_str(), response.status.as_str());
            Some(response.clone())
        }
        Fault::Lost => None,
        Fault::Over(limit, message) => Some(rate_limited(face, *limit, message)),
        Fault::Refused(error) => {
            debug!(%error, "rejected a malformed request");
            match error {
                RequestError::Unreadable(Unreadable::Incomplete) => {
                    face.metrics.refused(Limit::RequestTimeout);
                }
                RequestError::Unreadable(_) => face.metrics.refused(Limit::RequestSize),
                RequestError::Malformed(_) => _ = face.metrics.malformed.inc(),
            }
            Some(error.response())
        }
    }
}

/// Counts a refusal and makes its answer, which has no body. The original's watch client reads
/// the reason from `message`.
pub(crate) fn rate_limited(face: &crate::face::Face, limit: Limit, message: &str) -> Response {
    face.metrics.refused(limit);
    Response::new(Status::RateLimited).with("message", message)
}

pub(crate) fn describe_memory(face: &crate::face::Face) -> String {
    let budget = face.memory.budget_bytes();
    format!("memory limit reached: {budget} bytes (`limits.memory_bytes`)")
}

/// Has the request answered where the disk may be waited for, then sends the answer.
async fn answer(received: Received, mut reply: Reply, deadline: Instant, client: &Client) {
    let face = &client.face;
    let Ok(Ok(_turn)) = timeout_at(deadline, client.requests.acquire()).await else {
        let max = face.limits.requests_per_connection;
        let message = format!(
            "at most {max} requests per connection (`limits.mark.requests_per_connection`)"
        );
        let refused = rate_limited(face, Limit::RequestsPerConnection, &message);
        send(client, &mut reply, &refused).await;
        return;
    };
    let slot = match request_slot(client, &received.request, deadline).await {
        Ok(slot) => slot,
        Err(message) => {
            let refused = rate_limited(face, Limit::Requests, &message);
            return send(client, &mut reply, &refused).await;
        }
    };
    let verb = received.request.verb;
    let handler = face.handler.clone();
    let span = Span::current();
    let answering = blocking(move || {
        let Received { request, _upload } = received;
        span.in_scope(|| handler.answer(request))
    });
    let response = answering.await.unwrap_or_else(|| {
        error!(%verb, "request handler panicked");
        internal_error()
    });
    face.metrics
        .answered(verb.as_str(), response.status.as_str());
    match (response.status, response.metadata.get("message")) {
        (Status::RateLimited, Some(handler::DRAINING)) => face.metrics.refused(Limit::Draining),
        (Status::ServerError, Some(handler::UNCONFIRMED)) => return reply.reset(ABANDONED),
        _ => {}
    }
    if is_authorised(response.status) {
        client.grow();
    }
    let room = answer_room(client, &response).await;
    drop(slot);
    match room {
        Some(_room) => send(client, &mut reply, &response).await,
        None => reply.reset(ABANDONED),
    }
}

/// Does `work`, which may block; nothing if it panics. It runs to its end in any case.
///
/// It stays on the thread that asks for it where the runtime has others to go on with: to another
/// one and back are two wakes, a tenth of what a small write takes. So the task that asks must have
/// nothing else to do meanwhile.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => block_in_place(|| catch_unwind(AssertUnwindSafe(work)).ok()),
        _ => spawn_blocking(work).await.ok(),
    }
}

/// Permits of a network's share of a bound, and of the bound itself.
struct Held<'a> {
    _of_network: SemaphorePermit<'a>,
    _of_all: SemaphorePermit<'a>,
}

/// Waits for a slot: first of the network's share. A request keeps its slot while its answer waits
/// for room, so that a network that reads nothing would otherwise end up with every slot.
/// Reads of attachments have their own, fewer slots.
async fn request_slot<'a>(
    client: &'a Client,
    request: &Request,
    deadline: Instant,
) -> Result<Held<'a>, String> {
    let face = &client.face;
    let max = face.limits.requests;
    let Ok(Ok(share)) = timeout_at(deadline, client.network_requests.acquire()).await else {
        return Err(format!(
            "one address can have a quarter of {max} concurrent requests (`limits.mark.requests`)"
        ));
    };
    let is_attachment = request.reads_attachment();
    let slots = if is_attachment {
        &face.attachment_reads
    } else {
        &face.requests
    };
    match timeout_at(deadline, slots.acquire()).await {
        Ok(Ok(slot)) => Ok(Held {
            _of_network: share,
            _of_all: slot,
        }),
        _ if is_attachment => Err(format!(
            "at most {ATTACHMENT_READS_MAX} concurrent reads of attachments"
        )),
        _ => Err(format!(
            "at most {max} concurrent requests (`limits.mark.requests`)"
        )),
    }
}

fn is_authorised(status: Status) -> bool {
    !matches!(
        status,
        Status::BadRequest
            | Status::NotPermitted
            | Status::RateLimited
            | Status::ServerError
            | Status::Unauthorized
    )
}

/// Waits for room among the answers that are being sent, first in the network's share.
async fn answer_room<'a>(client: &'a Client, response: &Response) -> Option<Held<'a>> {
    let face = &client.face;
    let len = response.body.len();
    // An answer longer than the share goes alone.
    let len = len.min(face.limits.answer_bytes_per_address());
    let bytes = u32::try_from(len).unwrap_or(u32::MAX);
    let room = async {
        Some(Held {
            _of_network: client.answers.acquire_many(bytes).await.ok()?,
            _of_all: face.answers.acquire_many(bytes).await.ok()?,
        })
    };
    let room = tokio::time::timeout(face.limits.request_timeout, room).await;
    let room = room.ok().flatten();
    if room.is_none() {
        face.metrics.refused(Limit::AnswerBytes);
    }
    room
}

async fn answer_early(
    client: &Client,
    reply: &mut Reply,
    recv: &mut RecvStream,
    response: &Response,
) {
    // The client may wait for its request to be taken before it reads; whoever sends no more
    // gives the place of the stream back. It fails where everything has arrived already.
    let _ = recv.stop(NO_FAULT);
    send(client, reply, response).await;
}

/// Writes the answer and waits until the client has it, so that a drain doesn't close the
/// connection under it.
pub(crate) async fn send(client: &Client, reply: &mut Reply, response: &Response) {
    let face = &client.face;
    let timeout: Duration = face.limits.request_timeout;
    let mut head = BytesMut::new();
    response.encode_head_into(&mut head);
    let len = head.len() + response.body.len();
    let mut chunks = [head.freeze(), response.body.clone()];
    let mut stopped = std::pin::pin!(reply.stopped());
    let writing = async {
        tokio::select! {
            written = reply.write(&mut chunks) => written?,
            // A write that the connection's window blocks doesn't notice this by itself.
            _ = &mut stopped => {
                reply.reset(NO_FAULT);
                return Ok(());
            }
        }
        reply.finish();
        face.metrics.answer_bytes.inc_by(len as u64);
        let _ = stopped.await;
        Ok::<_, quinn::WriteError>(())
    };
    match tokio::time::timeout(timeout, writing).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => debug!(%error, "client disconnected before the response"),
        Err(_) => {
            face.metrics.refused(Limit::RequestTimeout);
            reply.reset(ABANDONED);
        }
    }
}
