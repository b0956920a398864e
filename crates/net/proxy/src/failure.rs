//! Why a request has no answer of its back end.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use thiserror::Error;

/// An error of a body that isn't ours.
pub(crate) type BoxError = Box<dyn Error + Send + Sync>;

/// Why a request has no answer of its back end.
///
/// The text of the error is for the log and names the back end; [`told`](Self::told) is for the
/// client.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Failure {
    /// The back end closed the connection, or sent what is no answer.
    #[error("backend {back_end} sent no valid response")]
    Broken {
        /// Which.
        back_end: Arc<str>,
        /// What happened.
        #[source]
        source: BoxError,
    },
    /// The request can't be understood in one way only.
    #[error("malformed request: {0}")]
    Malformed(&'static str),
    /// No route is for the host and the path.
    #[error("no route matches the request")]
    NoRoute,
    /// The back end took the request and did not answer in time.
    #[error("backend {back_end} timed out (`proxy.head_timeout_ms`)")]
    Silent {
        /// Which.
        back_end: Arc<str>,
    },
    /// The back end, or the last of several, can't be reached.
    #[error("cannot connect to backend {back_end}")]
    Unreachable {
        /// Which.
        back_end: Arc<str>,
        /// What happened.
        #[source]
        source: io::Error,
    },
    /// A method that is for other kinds of proxies.
    #[error("CONNECT is not supported")]
    Unsupported,
    /// The client's body broke off: most often the client is gone.
    #[error("request body was interrupted")]
    UploadCut(#[source] BoxError),
    /// The client paused for too long within its body.
    #[error("the request body paused for {} ms (`proxy.body_idle_timeout_ms`)", .0.as_millis())]
    UploadStalled(Duration),
}

impl Failure {
    /// What the client is answered with.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::Broken { .. } | Self::Unreachable { .. } => StatusCode::BAD_GATEWAY,
            Self::Malformed(_) | Self::UploadCut(_) => StatusCode::BAD_REQUEST,
            Self::NoRoute => StatusCode::NOT_FOUND,
            Self::Silent { .. } => StatusCode::GATEWAY_TIMEOUT,
            Self::Unsupported => StatusCode::NOT_IMPLEMENTED,
            Self::UploadStalled(_) => StatusCode::REQUEST_TIMEOUT,
        }
    }

    /// What the client is told, which names nothing behind the proxy.
    pub fn told(&self) -> &'static str {
        match self {
            Self::Broken { .. } => "backend sent no valid response",
            Self::Malformed(reason) => reason,
            Self::NoRoute => "no route matches the request",
            Self::Silent { .. } => "backend timed out",
            Self::Unreachable { .. } => "cannot connect to the backend",
            Self::Unsupported => "CONNECT is not supported",
            Self::UploadCut(_) => "request body was interrupted",
            Self::UploadStalled(_) => "request body timed out",
        }
    }

    /// The back end that it is about, if one was asked.
    pub fn back_end(&self) -> Option<&str> {
        match self {
            Self::Broken { back_end, .. }
            | Self::Silent { back_end }
            | Self::Unreachable { back_end, .. } => Some(back_end),
            _ => None,
        }
    }
}
