//! Why a request or a frame is refused.

use source::{Code, Fault};

/// The label of a rejection in the log and the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    Key,
    Version,
    Signature,
    Clock,
    Name,
    Size,
    Frame,
    Permission,
    Rate,
    Limit,
}

impl Cause {
    /// In the order of their discriminants.
    pub(crate) const NAMES: [&str; 10] = [
        "key",
        "version",
        "signature",
        "clock",
        "name",
        "size",
        "frame",
        "permission",
        "rate",
        "limit",
    ];

    pub(crate) fn because(self, message: impl Into<String>) -> Rejection {
        Rejection {
            cause: self,
            message: message.into(),
        }
    }
}

/// A client's mistake. The message is for the client and for the log.
#[derive(Debug, PartialEq, Eq)]
pub struct Rejection {
    pub(crate) cause: Cause,
    pub(crate) message: String,
}

impl Rejection {
    /// For input that does not parse as `what`. Serde's errors quote strings, so this one is cut.
    pub(crate) fn malformed(what: &str, error: &serde_json::Error) -> Self {
        let error = error.to_string();
        let error = &error[..error.floor_char_boundary(200)];
        Cause::Frame.because(format!("invalid {what}: {error}"))
    }

    pub(crate) const fn code(&self) -> Code {
        match self.cause {
            Cause::Key | Cause::Signature | Cause::Clock => Code::Unauthorized,
            Cause::Version | Cause::Name | Cause::Frame => Code::BadBody,
            Cause::Size => Code::TooLarge,
            Cause::Permission => Code::NotPermitted,
            Cause::Rate | Cause::Limit => Code::RateLimited,
        }
    }
}

impl From<Rejection> for Fault {
    fn from(rejection: Rejection) -> Self {
        let fault = Self::detailed(rejection.code(), rejection.message);
        match fault.code {
            // The usual texts are about tokens.
            Code::Unauthorized => fault
                .member("message", "the request is not signed correctly")
                .member(
                    "fix",
                    "check the `id`, `key` and `secret` of `[pusher.NAME]`",
                ),
            // Our OpenAPI document does not describe Pusher's routes.
            Code::BadBody => fault.member("fix", "correct the request as the detail describes"),
            _ => fault,
        }
    }
}

/// Quotes the start of a client's text, with its control characters escaped.
pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", &text[..text.floor_char_boundary(80)])
}
