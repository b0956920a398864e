//! WATCH: a stream on which a client is told of changes until one side ends it.
//!
//! [`open`] decides who may watch; a [`Serving`] task per connection does the telling. A watch is
//! admitted if its token, or the public, could read anything in its scope. From then on it holds a
//! place among the world's and the connection's watches and no request slot.
//!
//! What a watcher may rely on: the acknowledgement comes first and every later change in scope
//! follows it in order, each checked against the grants of its moment (P7, P10); what is missed is
//! told by a last `resync` block with the reason and the position to go on from (P3); 20 s after
//! the last block comes one with the position, so silence means that nothing happened. Changes
//! that may not be read are left out without a trace, and the position moves past them.
//!
//! Watches of a connection that share scope and caller form a [`cohort`] with one place in the
//! feed: a change is read, checked and encoded once for all of them. A client that doesn't read
//! costs its place and nothing else: its watch goes its own way ([`alone`]) from a position in the
//! ring, its neighbours on the connection go on, and it ends when a block isn't taken in time. A
//! task per watch was rejected: a hundred wakes per change and connection instead of one.

mod alone;
mod block;
mod cohort;
mod line;
mod serving;
mod spec;
mod telling;

use std::sync::Arc;

use auth::WatchRight;
use gate::Phase;
use tokio::sync::{Semaphore, SemaphorePermit};
use wire::{Cursor, DocumentScope, Request, Response, Status, Verb};

use crate::connection::{Client, OpenStream};
use crate::face::Face;
use crate::handler::{self, bad_request, denied, reserved_hash};
use crate::limits::Limit;
use crate::reply::Reply;
use crate::request::{describe_memory, rate_limited, send};

pub(crate) use serving::Serving;
use spec::Spec;

/// An admitted watch on its way to the task that serves it.
#[derive(Debug)]
pub(crate) struct Opening {
    reply: Reply,
    spec: Spec,
    since: Option<Cursor>,
    seats: Seats,
}

/// What the serving task of a connection is told to do.
#[derive(Debug)]
pub(crate) enum Order {
    /// End the watches: the connection reached its longest age.
    Leave,
    /// Serve one more watch.
    Open(Box<Opening>),
}

/// What a watch occupies for as long as it runs: its stream, and a place among the watches of its
/// connection and of the world. One pointer, since there may be a hundred thousand.
#[derive(Debug)]
struct Seats(Arc<Client>);

impl Drop for Seats {
    fn drop(&mut self) {
        self.0.watches.add_permits(1);
        self.0.face.watches.add_permits(1);
        self.0.end_stream();
    }
}

/// Admits the watch that `request` asks for, or answers with the refusal. The stream counts for the
/// request until then.
pub(crate) async fn open(
    request: Request,
    mut reply: Reply,
    _stream: OpenStream,
    client: &Arc<Client>,
) {
    let face = &client.face;
    let admitted = async {
        let (permission, since) = admit(&request, face)?;
        let spec = Spec::new(permission, &request.metadata, &*face.store);
        if let Some(catching_up) = face.store.catch_up() {
            let caught_up = catching_up.await;
            caught_up.map_err(|error| handler::unavailable(&error))?;
        }
        Ok::<_, Response>((spec, since, seats(client)?))
    };
    match admitted.await {
        Ok((spec, since, seats)) => {
            client.grow();
            client
                .open_watch(Opening {
                    reply,
                    spec,
                    since,
                    seats,
                })
                .await;
        }
        Err(refusal) => {
            answered(face, refusal.status);
            send(client, &mut reply, &with_message(refusal)).await;
        }
    }
}

/// Counts the first answer to a WATCH.
fn answered(face: &Face, status: Status) {
    let verb = Verb::Watch.as_str();
    face.metrics.answered(verb, status.as_str());
}

/// Who may watch what, from where. Rights come before the cursor, so that a refusal says nothing
/// of positions.
fn admit(request: &Request, face: &Face) -> Result<(WatchRight, Option<Cursor>), Response> {
    let target = handler::target(request)?;
    if target.path.content_address().is_some() {
        return Err(reserved_hash());
    }
    face.authority.refresh();
    let caller = handler::caller(&request.metadata);
    let scope = DocumentScope::from(target);
    let now = face.handler.now();
    let grants = face.authority.current();
    if grants.rejects(&caller, now) {
        return Err(denied(auth::Denied::Unauthorized));
    }
    let right = WatchRight::admit(&grants, caller, scope, now).map_err(denied)?;
    let since = request.metadata.get("since").map(str::parse).transpose();
    let since = since.map_err(|_| bad_request("invalid since cursor"))?;
    if let Phase::Closing(window) = face.phase() {
        let after = window.returns_after(face.ticket()).as_millis();
        let refusal = rate_limited(face, Limit::Draining, handler::DRAINING);
        return Err(refusal.with("retry-after", after.to_string()));
    }
    Ok((right, since))
}

fn seats(client: &Arc<Client>) -> Result<Seats, Response> {
    let face = &client.face;
    if face.memory.is_over() {
        return Err(rate_limited(face, Limit::Memory, &describe_memory(face)));
    }
    let of_connection = place(face, &client.watches, Limit::WatchesPerConnection)?;
    place(face, &face.watches, Limit::Watches)?.forget();
    of_connection.forget();
    client.begin_stream();
    Ok(Seats(client.clone()))
}

fn place<'a>(
    face: &Face,
    places: &'a Semaphore,
    limit: Limit,
) -> Result<SemaphorePermit<'a>, Response> {
    places.try_acquire().map_err(|_| {
        let (max, key) = match limit {
            Limit::Watches => (face.limits.watches, "`limits.mark.watches`"),
            _ => (
                face.limits.watches_per_connection(),
                "half of `limits.mark.streams_max`",
            ),
        };
        let message = format!("limit reached: {max} {} ({key})", limit.as_str());
        rate_limited(face, limit, &message)
    })
}

/// The original's watch client shows the key `message` and reads no body.
fn with_message(refusal: Response) -> Response {
    match refusal.message().map(str::to_owned) {
        Some(message) => refusal.with("message", message),
        None => refusal,
    }
}
