//! Response bodies that count against `answer_bytes` until they are sent.
//!
//! hyper drops a body as soon as it has buffered the last chunk, however large. A large body is
//! therefore handed over in small chunks, which hyper takes only as the client reads. They are
//! copies, because a slice would keep the whole allocation alive after its permit is released.
//!
//! An HTTP/2 client can pause one response indefinitely. Such a response is aborted if the budget
//! is exhausted, so that it cannot block other clients.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, SizeHint};
use mutex::lock;
use quota::Permit;
use source::{Code, Fault};
use tokio_util::task::AbortOnDropHandle;

use crate::answer::{self, Body, Cut};

/// A body of this size fits the send buffer that each stream has anyway.
const UNSPLIT_BYTES_MAX: u64 = 64 << 10;
const CHUNK_BYTES: usize = 32 << 10;

/// The unsent bytes and their permit, or `None` once the response is aborted.
type Unsent = Mutex<Option<(Bytes, Permit)>>;

struct Reserved {
    unsent: Arc<Unsent>,
    remaining: usize,
    _watchdog: AbortOnDropHandle<()>,
}

/// Ties `permit` to `body`. The client may pause for at least `stall`.
pub(crate) async fn body(body: Body, permit: Permit, stall: Duration) -> Result<Body, Fault> {
    let len = body.size_hint().exact();
    if len.is_none_or(|len| len <= UNSPLIT_BYTES_MAX) {
        return Ok(answer::keeping(body, permit));
    }
    let bytes = body.collect().await.map_err(|_| Code::Internal)?.to_bytes();
    let remaining = bytes.len();
    let unsent = Arc::new(Mutex::new(Some((bytes, permit))));
    let watchdog = tokio::spawn(abort_if_stalled(unsent.clone(), remaining, stall));
    let reserved = Reserved {
        unsent,
        remaining,
        _watchdog: AbortOnDropHandle::new(watchdog),
    };
    Ok(reserved.boxed_unsync())
}

async fn abort_if_stalled(unsent: Arc<Unsent>, mut previous_len: usize, stall: Duration) {
    while lock(&unsent).is_some() {
        tokio::time::sleep(stall).await;
        lock(&unsent).take_if(|(bytes, permit)| {
            let is_stalled = std::mem::replace(&mut previous_len, bytes.len()) == bytes.len();
            is_stalled && permit.is_contended()
        });
    }
}

impl hyper::body::Body for Reserved {
    type Data = Bytes;
    type Error = Cut;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cut>>> {
        let len = self.remaining.min(CHUNK_BYTES);
        if len == 0 {
            return Poll::Ready(None);
        }
        let chunk = lock(&self.unsent).as_mut().map(|(bytes, _)| {
            let chunk = Bytes::copy_from_slice(&bytes[..len]);
            bytes.advance(len);
            Frame::data(chunk)
        });
        self.remaining -= len;
        let stalled = || io::Error::new(io::ErrorKind::TimedOut, "the client stopped reading");
        Poll::Ready(Some(chunk.ok_or_else(|| Cut::Broken(stalled().into()))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining as u64)
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        // The watchdog's reference lasts until the runtime gets to cancel it.
        lock(&self.unsent).take();
    }
}
