//! One request and its answer on a shared connection.
//!
//! Until the head of the answer is there the request's own task sends the body; what is left of it
//! then has a task of its own, as over HTTP/1. Dropping the answer resets the stream, so that a
//! back end hears of a client that left.
//!
//! A back end that says goodbye, or has too much to do, names the requests that it did not take
//! up. Such a request comes back with the part of its body that was sent, as long as that is
//! short: it can go elsewhere, whatever its method.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use h2::client::ResponseFuture;
use h2::{Reason, RecvStream, SendStream};
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{CONNECTION, HOST, HeaderValue, TRANSFER_ENCODING};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, PathAndQuery, Scheme};
use hyper::{Request, Response, Uri};
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::connection::Miss;
use crate::failure::BoxError;
use crate::heads;
use crate::interim::Heard;
use crate::shared::Seat;
use crate::upload::{Progress, Upload, poll_silence};

/// What of a body is kept until the answer begins, to send it elsewhere. Forms and calls of an API
/// fit.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// Sends a request and waits for the head of its answer.
///
/// `limit` counts from when the back end has had all that the client sent so far. Dropping the
/// future resets the stream.
pub(crate) async fn exchange(
    seat: &Arc<Seat>,
    request: Request<Upload>,
    heard: Option<Heard>,
    progress: Option<&Progress>,
    limit: Duration,
) -> Result<Response<Arriving>, Miss> {
    let (parts, upload) = request.into_parts();
    let is_empty = upload.is_end_stream();
    let head = head(&parts, seat.scheme());
    let (mut answer, outlet) = match seat.requests().send_request(head, is_empty) {
        Ok(sent) => sent,
        Err(error) if error.is_go_away() || error.is_io() => {
            return Err(Miss::Unsent(Box::new(Request::from_parts(parts, upload))));
        }
        Err(error) => return Err(Miss::Reset(error)),
    };
    let mut sending = Sending::new(upload, outlet, is_empty);
    let mut deadline = pin!(sleep(limit));
    let answered = std::future::poll_fn(|cx| {
        if let Poll::Ready(Err(cause)) = sending.poll(cx) {
            return Poll::Ready(Err(Miss::Upload(cause)));
        }
        hear(&mut answer, heard.as_ref(), cx);
        if let Poll::Ready(answer) = Pin::new(&mut answer).poll(cx) {
            return Poll::Ready(answer.map_err(Miss::Reset));
        }
        ready!(poll_silence(deadline.as_mut(), progress, limit, cx));
        Poll::Ready(Err(Miss::Silent))
    })
    .await;
    match answered {
        Ok(response) => {
            let upload = sending.go_on(progress, seat);
            Ok(response.map(|body| Arriving::new(body, seat.clone(), upload)))
        }
        Err(Miss::Reset(error)) if is_untouched(&error) => match sending.take_back() {
            Some(upload) => Err(Miss::Unsent(Box::new(Request::from_parts(parts, upload)))),
            None => Err(Miss::Reset(error)),
        },
        Err(miss) => {
            if matches!(miss, Miss::Silent) {
                seat.doubt();
            }
            Err(miss)
        }
    }
}

/// Passes on what a back end says ahead of its answer.
fn hear(answer: &mut ResponseFuture, heard: Option<&Heard>, cx: &mut Context<'_>) {
    while let Poll::Ready(Some(Ok(interim))) = answer.poll_informational(cx) {
        if let Some(heard) = heard {
            heard.hear(interim.status(), interim.headers());
        }
    }
}

/// True if the back end says that it did nothing for the request.
fn is_untouched(error: &h2::Error) -> bool {
    let is_refused = error.is_reset() && error.reason() == Some(Reason::REFUSED_STREAM);
    error.is_remote() && (is_refused || error.is_go_away())
}

/// The head as HTTP/2 has it: the host is part of the target, and the connection no subject.
fn head(parts: &Parts, scheme: &Scheme) -> Request<()> {
    let mut head = Request::new(());
    *head.method_mut() = parts.method.clone();
    *head.headers_mut() = parts.headers.clone();
    head.headers_mut().remove(CONNECTION);
    head.headers_mut().remove(TRANSFER_ENCODING);
    let host = parts.headers.get(HOST).map(HeaderValue::as_bytes);
    let mut target = parts.uri.clone().into_parts();
    target.scheme = Some(scheme.clone());
    target.authority = host.and_then(|host| Authority::try_from(host).ok());
    target
        .path_and_query
        .get_or_insert(PathAndQuery::from_static("/"));
    match Uri::from_parts(target) {
        Ok(target) => {
            *head.uri_mut() = target;
            head.headers_mut().remove(HOST);
        }
        // A host that is no part of a URI stays the field that it is.
        Err(_) => *head.uri_mut() = parts.uri.clone(),
    }
    head
}

/// The body of a request while it is sent.
struct Sending {
    upload: Upload,
    outlet: SendStream<Bytes>,
    /// Nothing more is sent: it is all there, or nobody wants the rest.
    is_over: bool,
    is_whole: bool,
    /// What was sent of it, as long as it can be sent again.
    kept: Option<Vec<Bytes>>,
    kept_len: usize,
}

impl Sending {
    fn new(upload: Upload, outlet: SendStream<Bytes>, is_over: bool) -> Self {
        Self {
            upload,
            outlet,
            is_over,
            is_whole: is_over,
            kept: Some(Vec::new()),
            kept_len: 0,
        }
    }

    /// Sends what can be; ready when nothing is left, or nobody wants the rest. Fails only if the
    /// client does: what befalls the stream is for its answer to say.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        while !self.is_over {
            if !ready!(self.poll_room(cx)) {
                break;
            }
            let sent = match ready!(Pin::new(&mut self.upload).poll_frame(cx)) {
                Some(Ok(frame)) => self.send(frame),
                Some(Err(cause)) => {
                    self.outlet.send_reset(Reason::CANCEL);
                    self.is_over = true;
                    return Poll::Ready(Err(cause));
                }
                None => self.outlet.send_data(Bytes::new(), true).map(|()| true),
            };
            self.is_whole = matches!(sent, Ok(true));
            self.is_over = sent.unwrap_or(true);
        }
        self.is_over = true;
        Poll::Ready(Ok(()))
    }

    /// Waits until the back end takes more; false if it never will.
    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        if self.outlet.poll_reset(cx).is_ready() {
            return Poll::Ready(false);
        }
        self.outlet.reserve_capacity(1);
        while self.outlet.capacity() == 0 {
            match ready!(self.outlet.poll_capacity(cx)) {
                Some(Ok(_)) => {}
                Some(Err(_)) | None => return Poll::Ready(false),
            }
        }
        Poll::Ready(true)
    }

    /// Sends a piece; true if it is the last.
    fn send(&mut self, frame: Frame<Bytes>) -> Result<bool, h2::Error> {
        match frame.into_data() {
            Ok(piece) => {
                self.kept_len += piece.len();
                if self.kept_len > KEPT_BYTES_MAX {
                    self.kept = None;
                }
                if let Some(kept) = &mut self.kept {
                    kept.push(piece.clone());
                }
                self.outlet.send_data(piece, false).map(|()| false)
            }
            Err(frame) => {
                let mut trailers = frame.into_trailers().unwrap_or_default();
                heads::strip_hops(&mut trailers);
                // Trailers are read from the client once.
                self.kept = None;
                self.outlet.send_trailers(trailers).map(|()| true)
            }
        }
    }

    /// The body as it was before a piece of it was sent, if that can be had.
    fn take_back(self) -> Option<Upload> {
        Some(self.upload.again(self.kept?))
    }

    /// Sends the rest in a task of its own for as long as the answer is wanted, which is as long
    /// as the sender that is given back.
    fn go_on(
        mut self,
        progress: Option<&Progress>,
        seat: &Arc<Seat>,
    ) -> Option<oneshot::Sender<()>> {
        if self.is_whole || progress.is_some_and(Progress::decline) {
            return None;
        }
        self.kept = None;
        let (wanted, unwanted) = oneshot::channel();
        let seat = seat.clone();
        tokio::spawn(async move {
            let sent = std::future::poll_fn(|cx| self.poll(cx));
            tokio::select! {
                // A client that breaks off has reset the stream, and with it the answer.
                _ = sent => {}
                _ = unwanted => {}
            }
            drop((self.outlet, seat));
            self.upload.waste().await;
        });
        Some(wanted)
    }
}

/// The body of an answer as it comes by a shared connection.
pub(crate) struct Arriving {
    body: RecvStream,
    /// True when only trailers can still come.
    is_read: bool,
    /// Ends the upload when it is dropped.
    _upload: Option<oneshot::Sender<()>>,
    _seat: Arc<Seat>,
}

impl Arriving {
    fn new(body: RecvStream, seat: Arc<Seat>, upload: Option<oneshot::Sender<()>>) -> Self {
        Self {
            body,
            is_read: false,
            _upload: upload,
            _seat: seat,
        }
    }
}

impl Body for Arriving {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        if !self.is_read {
            if let Some(piece) = ready!(self.body.poll_data(cx)) {
                let piece = piece.and_then(|piece| {
                    // It leaves our memory with the client's next piece.
                    self.body.flow_control().release_capacity(piece.len())?;
                    Ok(Frame::data(piece))
                });
                return Poll::Ready(Some(piece));
            }
            self.is_read = true;
        }
        let trailers = ready!(self.body.poll_trailers(cx))?;
        Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.body.is_end_stream() {
            return SizeHint::with_exact(0);
        }
        SizeHint::default()
    }
}
