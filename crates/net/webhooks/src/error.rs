//! Why a webhook makes no progress. No message contains a secret, a URL or a response's body.

use std::io;
use std::time::Duration;

use hyper::StatusCode;
use source::Fault;

/// The smallest common limit on the body of a request, which is the default of Express.
const LARGE_REQUEST_BYTES: usize = 100 << 10;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(
        "the receiver responded with {}{}",
        .status.as_u16(),
        advice(*.status, *.request_bytes)
    )]
    Response {
        status: StatusCode,
        retry_after: Option<Duration>,
        request_bytes: usize,
    },
    #[error("the receiver did not respond within {} s{}", .0.as_secs(), .1)]
    Timeout(Duration, String),
    #[error("the request to `url` failed: {0}")]
    Connection(String),
    #[error("cannot read the scope: {}{}", .0.text(), scope_advice(.0))]
    Source(Fault),
    #[error("cannot load or save the cursor: {0}")]
    Disk(#[from] io::Error),
    #[error("cannot load or save the cursor: {0}")]
    Bus(#[from] bus::Error),
    #[error("the stored cursor has format {0}, which a later release wrote; upgrade this server")]
    NewerFormat(u32),
}

impl Error {
    /// Its label in metrics.
    pub(crate) fn cause(&self) -> &str {
        match self {
            Self::Response { status, .. } => status.as_str(),
            Self::Timeout(..) => "timeout",
            Self::Connection(_) => "connection",
            Self::Source(_) => "source",
            Self::Disk(_) | Self::Bus(_) | Self::NewerFormat(_) => "storage",
        }
    }

    /// True for an outage of a source or of NATS, which logs that itself.
    pub(crate) fn is_server_outage(&self) -> bool {
        match self {
            Self::Source(fault) => fault.is_temporary(),
            Self::Bus(error) => matches!(error, bus::Error::Unavailable(_)),
            _ => false,
        }
    }

    /// True if the receiver wants no more messages.
    pub(crate) fn is_gone(&self) -> bool {
        matches!(self, Self::Response { status, .. } if *status == StatusCode::GONE)
    }

    /// True if the receiver will not take a body of this size. With `Retry-After`, it will later.
    pub(crate) const fn is_too_large(&self) -> bool {
        matches!(
            self,
            Self::Response {
                status: StatusCode::PAYLOAD_TOO_LARGE,
                retry_after: None,
                ..
            }
        )
    }

    /// True if the receiver's own code has responded, and has not asked to wait.
    pub(crate) const fn is_rejection(&self) -> bool {
        matches!(
            self,
            Self::Response { status, retry_after: None, .. }
                if matches!(status.as_u16(), 400..=403 | 422 | 500)
        )
    }

    /// True if another node of the cluster may not have this problem.
    pub(crate) const fn is_local(&self) -> bool {
        matches!(self, Self::Source(_) | Self::Disk(_) | Self::NewerFormat(_))
    }

    /// How long the receiver has asked to wait.
    pub(crate) fn retry_after(&self) -> Duration {
        match self {
            Self::Response { retry_after, .. } => retry_after.unwrap_or_default(),
            _ => Duration::ZERO,
        }
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        Self::Source(fault)
    }
}

fn advice(status: StatusCode, request_bytes: usize) -> String {
    let kib = request_bytes >> 10;
    match status {
        StatusCode::GONE => ", so nothing more is sent; run `tidings reload` to resume".into(),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            "; check that it has the same secret, that its route needs no login or CSRF token, and \
             that `headers` has any credentials that a gateway needs"
                .into()
        }
        StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
            "; check the user name and password in the proxy's URL".into()
        }
        _ if status.is_redirection() => ", and redirects are not followed; check `url`".into(),
        // Django responds to a large body with 400.
        _ if status == StatusCode::PAYLOAD_TOO_LARGE || request_bytes > LARGE_REQUEST_BYTES => {
            format!(" to a body of {kib} KiB; check that it and its proxy accept that size")
        }
        _ => String::new(),
    }
}

fn scope_advice(fault: &Fault) -> &'static str {
    match fault.is_temporary() {
        true => "",
        false => "; run `tidings check`",
    }
}
