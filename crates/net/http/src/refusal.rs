//! The error for each limit of the HTTP listeners, with the limit's value and setting.

use gate::{RateLimiter, Sender};
use quota::Memory;
use source::Code;

use crate::limits::{ATTACHMENT_BYTES_MAX, Limit, Limits};

/// A limit that a request has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The bytes of buffered responses.
    AnswerBytes,
    /// The bytes of attachments that are being sent.
    AttachmentBytes,
    /// The connections that streams can take.
    Connections,
    /// The number of request headers.
    HeadFields,
    /// The server's memory.
    Memory,
    /// The request rate of one address.
    Rate(Sender),
    /// The time for a request's body.
    RequestTimeout,
    /// Concurrent requests.
    Requests,
    /// The rate of new streams.
    StreamAccepts,
    /// Open streams.
    Streams,
    /// Concurrent uploads.
    Uploads,
}

impl Refusal {
    /// Its label in the metrics, and the caller's error code.
    pub(crate) const fn classify(self) -> (Limit, Code) {
        match self {
            Self::AnswerBytes | Self::AttachmentBytes => (Limit::AnswerBytes, Code::Busy),
            Self::Connections => (Limit::Connections, Code::Busy),
            Self::HeadFields => (Limit::HeadFields, Code::HeadTooLarge),
            Self::Memory => (Limit::Memory, Code::Busy),
            Self::Rate(_) => (Limit::Rate, Code::RateLimited),
            Self::RequestTimeout => (Limit::RequestTimeout, Code::SlowBody),
            Self::Requests => (Limit::Requests, Code::Busy),
            Self::StreamAccepts => (Limit::StreamAccepts, Code::Busy),
            Self::Streams => (Limit::Streams, Code::Busy),
            Self::Uploads => (Limit::Uploads, Code::Busy),
        }
    }

    pub(crate) fn describe(self, limits: &Limits, memory: &Memory, rates: &RateLimiter) -> String {
        let streams = &limits.streams;
        match self {
            Self::AnswerBytes => format!(
                "at most {} bytes of responses can wait to be sent (`limits.web.answer_bytes`)",
                limits.answer_bytes
            ),
            Self::AttachmentBytes => {
                format!("at most {ATTACHMENT_BYTES_MAX} bytes of attachments can wait to be sent")
            }
            Self::Connections => format!(
                "the last of {} connections (`limits.web.connections`) are reserved for requests",
                limits.connections
            ),
            Self::HeadFields => format!(
                "at most {} headers (`limits.web.head_fields`)",
                limits.head_fields
            ),
            Self::Memory => format!(
                "the server has no room for this caller in {} bytes of memory \
                 (`limits.memory_bytes`)",
                memory.budget_bytes()
            ),
            Self::Rate(sender) => rates.describe(sender, "limits.web"),
            Self::RequestTimeout => format!(
                "the limit is {} ms (`limits.web.request_timeout_ms`)",
                limits.request_timeout.as_millis()
            ),
            Self::Requests => format!(
                "at most {} concurrent requests (`limits.web.requests`)",
                limits.requests
            ),
            Self::StreamAccepts => format!(
                "at most {} new streams per second (`limits.web.accepts_per_second`), in bursts of \
                 {} (`limits.web.accepts_burst`)",
                streams.accepts_per_second, streams.accepts_burst
            ),
            Self::Streams => format!(
                "at most {} streams and WebSockets (`limits.web.streams`)",
                streams.streams
            ),
            Self::Uploads => format!(
                "at most {} concurrent uploads (`limits.web.uploads`)",
                limits.uploads
            ),
        }
    }
}
