//! The HTTP error for each error of the document service.

use documents::{DraftError, MetadataError, ReadError, ServiceError, WriteError};
use idempotency::KeyError;
use source::{Code, Fault, RETRY_SOON};
use tidings_http::answer::Answer;

use crate::app::Call;

const NEEDS_TOKEN: &str = "outside development mode (`--dev`), documents need a token from \
    `tidings token add`; `documents.public` lists the paths that anyone can read";

const DIRECTORY_DENIED: &str = "the token's `--read` does not cover this directory; name one \
    that it covers, as in `in=/tenants/acme/`. A directory above those can be listed and searched \
    only while no token's `--read`, such as `/**`, protects it";

/// Like [`fault`], for a listing or a search.
pub(super) fn directory_fault(error: ServiceError) -> Fault {
    match error {
        ServiceError::Denied(auth::Denied::NotPermitted) => {
            Fault::detailed(Code::NotPermitted, DIRECTORY_DENIED)
        }
        error => fault(error),
    }
}

/// Runs `handler`, whose errors do not know whether the caller is a signed-in user.
pub(super) async fn handle<F>(call: Call, handler: impl FnOnce(Call) -> F) -> Result<Answer, Fault>
where
    F: Future<Output = Result<Answer, Fault>>,
{
    let principal = call.principal.clone();
    let result = handler(call).await;
    result.map_err(|fault| documents::denial(fault, &principal))
}

pub(crate) fn fault(error: ServiceError) -> Fault {
    use ServiceError::{Contended, Denied, Idempotency, InvalidETag, Precondition, Read, Write};
    let detail = error.to_string();
    let detailed = |code| Fault::detailed(code, detail);
    let retry = |code| Fault::new(code).retry_after(RETRY_SOON);
    match error {
        Contended | ServiceError::LinksNotIndexed | ServiceError::MoveUnfinished(_) => {
            detailed(Code::Busy).retry_after(RETRY_SOON)
        }
        Denied(auth::Denied::Unauthorized) => Fault::detailed(Code::Unauthorized, NEEDS_TOKEN),
        Denied(denied) => Fault::from(denied),
        Idempotency(KeyError::Full { retry_after, .. }) => {
            detailed(Code::Busy).retry_after(retry_after.max(RETRY_SOON))
        }
        Idempotency(KeyError::InProgress) => retry(Code::IdempotencyKeyInProgress),
        Idempotency(KeyError::Journal(error)) if error.is_storage_full() => {
            Code::StorageFull.into()
        }
        Idempotency(KeyError::Journal(_)) | Write(WriteError::Poisoned(_)) => Code::Unready.into(),
        Idempotency(KeyError::Reused) => Code::IdempotencyKeyReused.into(),
        Idempotency(KeyError::Unknown) => Code::OutcomeUnknown.into(),
        InvalidETag(_) => detailed(Code::ConditionFailed),
        Precondition(server) | Write(WriteError::Conflict { server, .. }) => {
            let detail = match server {
                0 => "there is no document at this path".to_owned(),
                _ => format!("the document is at version {server}"),
            };
            Fault::detailed(Code::ConditionFailed, detail).member("current_version", server)
        }
        Read(ReadError::Archived(_)) | Write(WriteError::Archived) => Code::Archived.into(),
        Read(ReadError::NotFound) | Write(WriteError::NotFound) => Code::NotFound.into(),
        Read(ReadError::Unavailable(error)) | Write(WriteError::Unavailable(error)) => error.into(),
        Write(WriteError::Unconfirmed(_)) => {
            let detail = "the write may have been applied";
            Fault::detailed(Code::StoreUnavailable, detail).retry_after(RETRY_SOON)
        }
        ServiceError::ReadOnly(_) => detailed(Code::ReadOnly),
        Write(WriteError::Closed) => retry(Code::Draining),
        ServiceError::InvalidMove(_) => detailed(Code::BadParameter),
        ServiceError::MoveOutdated(version, _) => {
            detailed(Code::ConditionFailed).member("current_version", version)
        }
        ServiceError::MoveOvertaken(_)
        | ServiceError::Occupied(_)
        | Write(
            WriteError::Collision { .. }
            | WriteError::FlatFile { .. }
            | WriteError::OtherSpelling { .. },
        ) => detailed(Code::Collision),
        Write(
            WriteError::Draft(DraftError::AttachmentTooLarge | DraftError::TooLarge)
            | WriteError::TooLarge { .. },
        ) => detailed(Code::TooLarge),
        Write(WriteError::Draft(DraftError::Metadata(error @ MetadataError::Reserved(_)))) => {
            Fault::detailed(Code::BadDocument, format!("{error}; choose another name"))
        }
        Write(WriteError::Draft(_)) => detailed(Code::BadDocument),
        Write(WriteError::NotPermitted) => Code::NotPermitted.into(),
        Write(error) if error.is_full() => Code::StorageFull.into(),
        _ => Code::Internal.into(),
    }
}
