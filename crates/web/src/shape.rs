//! `/v1/shape`: Electric's shape protocol, by long polling and server-sent events.

use std::convert::Infallible;
use std::future::pending;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use gate::Phase;
use http_body_util::BodyExt;
use hyper::body::Frame;
use hyper::header::{ACCESS_CONTROL_EXPOSE_HEADERS, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Response, StatusCode};
use shapes::limits::VALUES_BYTES_MAX;
use shapes::{Batch, Framing, Opened, Reader, Request, Subset};
use source::{Code, Credential, Fault, Login, RETRY_SOON};
use tidings_http::answer::{self, Answer, Body, Cut, JSON};
use tidings_http::route::{Content, Parameter, Reply, Shape};
use tidings_http::{Context, login, upload};
use tokio::sync::mpsc;
use tokio::time::{sleep, sleep_until, timeout};

use crate::app::{Call, Route};
use crate::watch::TOKEN;

/// The longest silence of a poll or a stream. The client restarts a poll after 45 s.
const POLL_TIMEOUT: Duration = Duration::from_secs(20);

const SSE: &str = "text/event-stream";
const KEEP_ALIVE: &[u8] = b": keep-alive\n\n";
const MUST_REFETCH: &str = r#"[{"headers":{"control":"must-refetch"}}]"#;
const EXPOSED: &str = "electric-cursor, electric-handle, electric-offset, electric-schema, \
                       electric-snapshot, electric-up-to-date, retry-after";

const fn text(name: &'static str, about: &'static str) -> Parameter {
    Parameter::query(name, Shape::Text, about)
}

const PARAMETERS: &[Parameter] = &[
    text("table", "The table of an entity that declares `shape`.").required(),
    text("offset", "`-1`, `now` or the last `electric-offset`.").required(),
    text("handle", "The last `electric-handle`."),
    text(
        "where",
        "A condition. `params[1]` is the value of its `$1`.",
    ),
    text("columns", "The columns to send, including the primary key."),
    text(
        "queryable_columns",
        "The columns that `columns` and subsets may name.",
    ),
    text("replica", "`full` sends whole rows and old values."),
    text("log", "`changes_only` omits the initial rows."),
    text("live", "`true` waits for changes."),
    text(
        "live_sse",
        "With `live`, `true` streams them as server-sent events.",
    ),
    TOKEN,
];

const ERRORS: &[Code] = &[
    Code::BadBody,
    Code::BadParameter,
    Code::DatabaseUnavailable,
    Code::NotFound,
    Code::NotPermitted,
    Code::QueryFailed,
    Code::ResultTooLarge,
    Code::SubscriptionLimit,
    Code::TooLarge,
];

pub(crate) const ROUTES: &[Route] = &[
    Route {
        template: "/v1/shape",
        id: "readShape",
        summary: "Read a shape's log",
        about: "Electric's shape protocol, for `@electric-sql/client` and TanStack DB. With \
                `subset__*` parameters it reads a subset, as POST does.",
        parameters: PARAMETERS,
        open_query: true,
        answers: &[
            Reply {
                status: 200,
                about: "The messages after the offset.",
                content: &[Content::text("application/json"), Content::text(SSE)],
                headers: &[],
            },
            Reply {
                status: 409,
                about: "The shape's definition has changed. Start again at offset -1.",
                content: &[Content::text("application/json")],
                headers: &[],
            },
        ],
        errors: ERRORS,
        admit: Some(|context, _, address| context.admit_stream(address).map(Some)),
        handler: |call| Box::pin(serve(call)),
        ..Route::BLANK
    },
    Route {
        method: Method::POST,
        template: "/v1/shape",
        id: "readShapeSubset",
        summary: "Read a subset of a shape",
        parameters: PARAMETERS.split_at(6).0,
        open_query: true,
        body: Some(Content::of::<Subset>()),
        answers: &[Reply {
            status: 200,
            about: "The rows as inserts in `data`, and the snapshot in `metadata`.",
            content: &[Content::text("application/json")],
            headers: &[],
        }],
        errors: ERRORS,
        handler: |call| Box::pin(serve(call)),
        ..Route::BLANK
    },
];

/// Ends a request when its token or login is no longer valid, or the server drains.
struct Guard {
    context: Arc<Context>,
    credential: Option<Credential>,
}

async fn serve(mut call: Call) -> Result<Answer, Fault> {
    let request = parse(&mut call).await?;
    let is_subset = request.subset.is_some();
    let (is_live, is_sse) = (request.is_live, request.is_sse && !is_subset);
    let guard = Guard {
        context: call.context.clone(),
        credential: call.principal.credential(),
    };
    let (shapes, access) = (call.app.shapes()?, call.context.access());
    let mut reader = match shapes.open(request, &call.principal, &access).await? {
        Opened::Reader(reader) => reader,
        Opened::Expired(handle) => {
            let response = answer::typed(StatusCode::CONFLICT, JSON, MUST_REFETCH);
            return finish(response, &[("electric-handle", &*handle)]);
        }
    };
    // A poll that continues is not a new stream, and all of a shape's clients send one at once.
    match (&mut call.admitted, reader.is_continuing()? && !is_sse) {
        (Some(admitted), true) => admitted.refund(),
        (Some(admitted), false) => admitted.begin(),
        (None, _) => {}
    }
    let (requested, first) = (reader.offset(), reader.start().await?);
    guard.check()?;
    let (handle, schema) = (reader.handle().to_owned(), reader.schema().to_owned());
    let cursor = call
        .query
        .all("cursor")
        .next()
        .and_then(|it| it.parse::<u32>().ok());
    let cursor = cursor.unwrap_or(0).wrapping_add(1).to_string();
    let mut headers = vec![("electric-handle", &*handle)];
    headers.push(if is_live {
        ("electric-cursor", &*cursor)
    } else {
        ("electric-schema", &*schema)
    });
    if is_sse {
        // The client adopts the offset before any event, so it must not be ahead of them.
        let offset = if first.is_some() {
            requested
        } else {
            reader.offset()
        };
        headers.extend([("electric-offset", &*offset), ("x-accel-buffering", "no")]);
        return finish(stream(&mut call, reader, first, guard), &headers);
    }
    let (batch, offset) = match first {
        Some(batch) => (batch, reader.offset()),
        None => poll(&mut reader, &guard).await?,
    };
    headers.push(("electric-offset", &*offset));
    headers.push(if is_subset {
        ("electric-snapshot", "true")
    } else {
        ("electric-up-to-date", "")
    });
    let mut response = Response::new(body(batch));
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    finish(response, &headers)
}

async fn parse(call: &mut Call) -> Result<Request, Fault> {
    let mut request = Request::parse(&call.query.pairs().collect::<Vec<_>>())?;
    if call.head.method == Method::POST {
        // The client sends each clause twice: as SQL and as a tree.
        let upload = upload::receive(call, 2 * VALUES_BYTES_MAX).await?;
        let json = upload
            .bytes
            .strip_prefix("\u{feff}".as_bytes())
            .unwrap_or(&upload.bytes);
        upload::admit_json(&call.context, &call.principal.account(), json)?;
        let subset = auth::json::from_slice(json);
        request.subset = Some(subset.map_err(|it| Fault::detailed(Code::BadBody, it.to_string()))?);
    }
    Ok(request)
}

/// Waits for a batch. A token that expires meanwhile gets an empty one, so that the client sends
/// its next request, possibly with a new token.
async fn poll(reader: &mut Reader, guard: &Guard) -> Result<(Batch, String), Fault> {
    let (_held, idle) = (guard.context.held.token(), (reader.idle(), reader.offset()));
    let batch = tokio::select! {
        batch = reader.next() => Some(batch?),
        () = sleep(guard.context.jittered(POLL_TIMEOUT)) => None,
        () = guard.ended() => None,
    };
    let batch = batch.filter(|_| guard.check().is_ok());
    Ok(batch.map_or(idle, |it| (it, reader.offset())))
}

/// A stream that ends, even within a batch, loses nothing: the client reconnects from its last
/// `up-to-date`, and receives any error then.
fn stream(
    call: &mut Call,
    mut reader: Box<Reader>,
    first: Option<Batch>,
    guard: Guard,
) -> Response<Body> {
    let ((sender, receiver), admitted) = (mpsc::channel::<Bytes>(1), call.admitted.take());
    call.context.held.spawn(async move {
        tokio::select! {
            _ = send_events(&mut reader, first, &guard, &sender) => {}
            () = sender.closed() => {}
            () = guard.ended() => {}
        }
        drop(admitted);
    });
    let mut response = Response::new(answer::arriving(receiver));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static(SSE));
    response
}

async fn send_events(
    reader: &mut Reader,
    mut batch: Option<Batch>,
    guard: &Guard,
    sender: &mpsc::Sender<Bytes>,
) -> Option<Infallible> {
    loop {
        guard.check().ok()?;
        match batch {
            Some(batch) => {
                for chunk in batch.into_chunks(Framing::Sse) {
                    sender.send(chunk.into()).await.ok()?;
                }
            }
            None => sender.send(Bytes::from_static(KEEP_ALIVE)).await.ok()?,
        }
        let next = timeout(POLL_TIMEOUT, reader.next()).await;
        batch = next.ok().transpose().ok()?;
    }
}

fn finish(mut response: Response<Body>, own: &[(&'static str, &str)]) -> Result<Answer, Fault> {
    let headers = response.headers_mut();
    headers.insert(
        CACHE_CONTROL,
        HeaderValue::from_static("private, no-store, no-transform"),
    );
    headers.insert(
        ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static(EXPOSED),
    );
    for (name, value) in own {
        // Only a handle that a subset request echoes can be invalid.
        let invalid = |_| Fault::detailed(Code::BadParameter, "`handle`: not a handle");
        headers.insert(*name, HeaderValue::from_str(value).map_err(invalid)?);
    }
    Ok(response.into())
}

fn body(batch: Batch) -> Body {
    let mut chunks = batch.into_chunks(Framing::Json).peekable();
    let first = chunks.next();
    match chunks.peek() {
        None => answer::whole(first.unwrap_or_default()),
        Some(_) => Chunks(first.into_iter().chain(chunks)).boxed_unsync(),
    }
}

impl Guard {
    fn login(&self) -> Option<&Login> {
        self.credential.as_ref()?.login()
    }

    fn check(&self) -> Result<(), Fault> {
        if let Some(Err(end)) = self.login().map(|login| login.check(Instant::now())) {
            let fault = Fault::detailed(Code::LoginUnavailable, end.as_str());
            return Err(fault.retry_after(RETRY_SOON));
        }
        match self
            .credential
            .as_ref()
            .is_none_or(|it| it.is_valid(&self.context.access()))
        {
            true => Ok(()),
            false => Err(Code::Unauthorized.into()),
        }
    }

    async fn ended(&self) {
        let expires = self.credential.as_ref().and_then(Credential::expires);
        let mut expiry = pin!(async {
            let Some(expires) = expires else {
                return pending().await;
            };
            sleep(
                expires
                    .duration_since(self.context.now())
                    .try_into()
                    .unwrap_or_default(),
            )
            .await;
        });
        let (mut signal, ticket) = (self.context.signal.subscribe(), self.context.ticket());
        while self.check().is_ok() {
            let phase = signal.borrow_and_update().phase;
            let drained = async {
                match phase {
                    Phase::Serving => pending().await,
                    Phase::Closing(window) => sleep_until(window.leaves_at(ticket).into()).await,
                    Phase::Stopping => {}
                }
            };
            tokio::select! {
                _ = signal.changed() => {}
                () = drained => return,
                () = &mut expiry => return,
                () = login::ended(self.login()) => return,
            }
        }
    }
}

/// A body that is encoded as the client reads it.
struct Chunks<I>(I);

impl<I: Iterator<Item = Vec<u8>> + Unpin> hyper::body::Body for Chunks<I> {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut task::Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        Poll::Ready(self.0.next().map(|it| Ok(Frame::data(it.into()))))
    }
}
