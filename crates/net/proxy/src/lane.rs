//! What carries a request to its back end: a connection of its own, or a place on a shared one.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::{Request, Response};
use tokio::time::timeout;

use crate::back_end::BackEnd;
use crate::connection::{Connection, Miss};
use crate::failure::BoxError;
use crate::interim::Heard;
use crate::shared::{Seat, Shared};
use crate::stream::{self, Arriving};
use crate::transport::{Tls, Transport};
use crate::upload::{Progress, Upload};

/// What carries one request.
pub(crate) enum Lane {
    /// Over HTTP/1, with its whole connection.
    Own(Box<Connection>),
    /// Over HTTP/2, beside others.
    Shared(Arc<Seat>),
}

/// Whether other requests may come beside one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Company {
    /// None: it asks to leave HTTP, which only HTTP/1 can.
    Refused,
    Welcome,
}

impl Lane {
    /// Connects within a bound. Cancel-safe.
    pub(crate) async fn open(
        back_end: &BackEnd,
        tls: Option<&Tls>,
        company: Company,
        limit: Duration,
    ) -> io::Result<Self> {
        let (origin, queued) = (&back_end.origin, &back_end.counters.queued);
        let stream = back_end.dialer.connect(origin, queued).await?;
        let opening = async {
            let transport = Transport::open(stream, origin, tls, company).await?;
            if company == Company::Welcome && (origin.is_http2 || transport.is_http2()) {
                Ok(Self::Shared(Arc::new(Shared::begin(transport).await?)))
            } else {
                Ok(Self::Own(Connection::begin(transport).await?))
            }
        };
        timeout(limit, opening).await?
    }

    /// True if it may have been closed just when it is used.
    pub(crate) fn is_used(&self) -> bool {
        match self {
            Self::Own(connection) => connection.is_used,
            Self::Shared(_) => true,
        }
    }

    /// Sends a request and waits for the head of its answer.
    ///
    /// `limit` counts from when the back end has had all that the client sent so far. Dropping the
    /// future leaves a lane that must be dropped too.
    pub(crate) async fn exchange(
        &mut self,
        request: Request<Upload>,
        heard: Option<Heard>,
        progress: Option<&Progress>,
        limit: Duration,
    ) -> Result<Response<Coming>, Miss> {
        match self {
            Self::Own(connection) => {
                let answer = connection.exchange(request, heard, progress, limit).await?;
                Ok(answer.map(Coming::Own))
            }
            Self::Shared(seat) => {
                let answer = stream::exchange(seat, request, heard, progress, limit).await?;
                Ok(answer.map(Coming::Shared))
            }
        }
    }
}

/// The body of an answer as it comes.
pub(crate) enum Coming {
    Own(Incoming),
    Shared(Arriving),
}

impl Body for Coming {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match self.get_mut() {
            Self::Own(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
            Self::Shared(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Own(body) => body.is_end_stream(),
            Self::Shared(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Own(body) => body.size_hint(),
            Self::Shared(body) => body.size_hint(),
        }
    }
}
