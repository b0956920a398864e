//! Errors of the bucket store.

use std::error::Error as _;
use std::time::Duration;

use documents::Unavailable;
use documents::replica::Inconsistent;
use object_store::client::HttpError;
use wire::{Cursor, DocPath};

/// Why an operation on a bucket failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The bucket is not empty, and its documents did not come from the source of a migration.
    #[error(
        "the bucket already holds other documents (world {}, {} changes); choose an empty prefix",
        .0.epoch, .0.seq
    )]
    AnotherWorld(Cursor),
    /// Other nodes won every race for the head until the deadline.
    #[error("timed out competing with other nodes for a commit")]
    Contended,
    /// An object cannot be decoded.
    #[error("object `{name}` is damaged: {detail}")]
    Damaged {
        /// The name below the prefix.
        name: String,
        /// What is wrong with it.
        detail: String,
    },
    /// The log does not continue what this node has applied.
    #[error("the head object was replaced by an older copy")]
    Diverged,
    /// An environment variable that configures the client is malformed.
    #[error("{0} {1}")]
    Environment(String, &'static str),
    /// An object has a format that this build does not know.
    #[error("object `{name}` has format {format}, which this version cannot read; upgrade Tidings")]
    Format {
        /// The name below the prefix.
        name: String,
        /// Its format version.
        format: u32,
    },
    /// The log contradicts itself.
    #[error(transparent)]
    Inconsistent(#[from] Inconsistent),
    /// An object that must exist does not.
    #[error("object `{0}` is missing; check that no lifecycle rule deletes objects")]
    Missing(String),
    /// The bucket has accepted writes since the migration, and so has the source.
    #[error(
        "the bucket was migrated from this data directory at change {0}, and the two have \
         diverged since; choose an empty prefix"
    )]
    MigratedBefore(u64),
    /// The response to a commit was lost, and the log no longer has its receipt.
    #[error("the outcome of the commit is unknown")]
    OutcomeUnknown,
    /// A request failed.
    #[error("{}", describe(.0))]
    Request(Box<object_store::Error>),
    /// A version file of a migration's source cannot be read.
    #[error("cannot read version {1} of {0}: {2}")]
    Source(DocPath, u64, std::io::Error),
    /// A request got no response.
    #[error("the bucket did not respond within {} s", .0.as_secs())]
    Timeout(Duration),
    /// The peer certificate cannot be created or used.
    #[error("cannot set up the peer certificate: {0}")]
    Tls(String),
    /// The store does not implement conditional writes correctly.
    #[error(
        "the object store {0}, so nodes cannot order their writes; use a provider and version \
         that supports conditional writes"
    )]
    Unconditional(&'static str),
    /// The URL is malformed.
    #[error("expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX: {0}")]
    Url(&'static str),
}

impl Error {
    /// Returns true if the store did not respond, or responded with a 5xx status other than 501. An
    /// untrusted certificate does not count. `object_store` gives that, and the status, only as
    /// text.
    pub fn is_outage(&self) -> bool {
        let Self::Request(error) = self else {
            return matches!(self, Self::Timeout(_));
        };
        let text = self.to_string();
        let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
        let has_no_response = causes.any(<dyn std::error::Error>::is::<HttpError>);
        text.contains("status code: 5") && !self.is_unimplemented()
            || has_no_response && !text.contains("invalid peer certificate")
    }

    /// Returns true if the same request may succeed later. Includes 409 and 412, because S3 sends
    /// 409 for a race that may have had no winner.
    pub(crate) fn is_transient(&self) -> bool {
        use object_store::Error::{AlreadyExists, Generic, Precondition};
        match self {
            Self::Request(error) if !self.is_unimplemented() => {
                matches!(
                    **error,
                    AlreadyExists { .. } | Generic { .. } | Precondition { .. }
                )
            }
            _ => matches!(self, Self::Timeout(_)),
        }
    }

    /// Returns true if the store, or its client, lacks a feature that the request uses.
    pub(crate) fn is_unimplemented(&self) -> bool {
        use object_store::Error::{NotImplemented, NotSupported};
        let Self::Request(error) = self else {
            return false;
        };
        let text = error.to_string();
        let signs = ["status code: 501 ", "<Code>NotImplemented<"];
        matches!(**error, NotImplemented { .. } | NotSupported { .. })
            || signs.iter().any(|sign| text.contains(sign))
    }

    /// Returns true if the store refused the request because of a rate limit. `object_store` gives
    /// the status only as text. S3 and Azure use 503 with a code of their own.
    pub(crate) fn is_throttled(&self) -> bool {
        let Self::Request(error) = self else {
            return false;
        };
        let text = error.to_string();
        let signs = ["status code: 429 ", "<Code>SlowDown<", "<Code>ServerBusy<"];
        signs.iter().any(|sign| text.contains(sign))
    }

    pub(crate) fn unavailable(&self) -> Unavailable {
        Unavailable::Unreachable(self.to_string())
    }
}

impl From<object_store::Error> for Error {
    fn from(error: object_store::Error) -> Self {
        Self::Request(error.into())
    }
}

/// Adds the root cause, and reduces an XML response to its code and message: S3 may repeat the
/// request's session token in the rest.
fn describe(error: &object_store::Error) -> String {
    let text = error.to_string();
    if let Some((summary, xml)) = text.split_once('<') {
        let element = |tag| xml.split_once(tag)?.1.split(['<', '\n']).next();
        let parts = [element("<Code>"), element("<Message>")];
        let parts: Vec<_> = parts.into_iter().flatten().collect();
        return format!("{summary}{}", parts.join(": "));
    }
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    match causes.last().map(ToString::to_string) {
        Some(cause) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text,
    }
}
