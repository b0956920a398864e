//! Errors, classified by whether a retry can help.

use std::fmt::Display;

use async_nats::jetstream::stream::{self, StorageType};
use async_nats::jetstream::{self, ErrorCode};

/// A failed operation on the bus.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The configuration of Tidings or of NATS has to change.
    #[error("{0}")]
    Refused(String),
    /// NATS has no room for a write. An earlier attempt that timed out may have been stored.
    #[error("NATS storage is full: {0}")]
    Full(String),
    /// NATS is unreachable, or has no leader.
    #[error("NATS is unavailable: {0}")]
    Unavailable(String),
}

impl Error {
    /// Wraps an error of the NATS client.
    pub fn unavailable(cause: impl Display) -> Self {
        Self::Unavailable(cause.to_string())
    }

    /// Explains why NATS did not open or create `stream`.
    pub(crate) fn of_stream(stream: &stream::Config, error: jetstream::Error) -> Self {
        let count = stream.num_replicas;
        if is_too_large(&error) {
            let mib = stream.max_bytes.max(1).cast_unsigned().div_ceil(1 << 20);
            let (storage, limit) = match stream.storage {
                StorageType::File => ("file storage", "max_file_store"),
                StorageType::Memory => ("memory", "max_memory_store"),
            };
            return Self::Refused(format!(
                "NATS refused the stream {}, which needs {mib} MiB of {storage} per replica: \
                 {error}; raise the account's limits or the servers' `{limit}`, or change the \
                 stream's setting (docs/operations/cluster.md#storage)",
                stream.name
            ));
        }
        // A server may still be starting. Falling back to one copy would last for good.
        if error.error_code() == ErrorCode::CLUSTER_NO_PEERS {
            return Self::Unavailable(format!(
                "{error}; {count} replicas need {count} NATS servers: start them, or lower \
                 `bus.replicas`"
            ));
        }
        error.into()
    }
}

/// True if NATS cannot reserve a new stream's size.
pub(crate) fn is_too_large(error: &jetstream::Error) -> bool {
    match error.error_code() {
        ErrorCode::STORAGE_RESOURCES_EXCEEDED
        | ErrorCode::MEMORY_RESOURCES_EXCEEDED
        | ErrorCode::STREAM_MAX_STREAM_BYTES_EXCEEDED => true,
        // Only the text has the reasons. A server that is offline may have room.
        ErrorCode::CLUSTER_NO_PEERS => {
            let reasons = error.to_string();
            reasons.contains("insufficient storage") && !reasons.contains("offline")
        }
        _ => false,
    }
}

impl From<jetstream::Error> for Error {
    fn from(error: jetstream::Error) -> Self {
        let fix = match error.error_code() {
            ErrorCode::JETSTREAM_NOT_ENABLED | ErrorCode::JETSTREAM_NOT_ENABLED_FOR_ACCOUNT => {
                "enable JetStream for this account"
            }
            ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED => "set `bus.replicas = 1`, or cluster NATS",
            ErrorCode::STORAGE_RESOURCES_EXCEEDED | ErrorCode::MEMORY_RESOURCES_EXCEEDED => {
                "raise JetStream's `max_file_store` and `max_memory_store`"
            }
            ErrorCode::MAXIMUM_STREAMS_LIMIT => "raise the account's limit on streams",
            ErrorCode::NO_LIMITS => {
                "set `bus.replicas` to a number that the account has a tier for"
            }
            ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM => "raise the stream's `max_msg_size`",
            ErrorCode::STREAM_SUBJECT_OVERLAP => "choose another `bus.name`",
            _ => return Self::unavailable(error),
        };
        Self::Refused(format!("NATS refused the request: {error}; {fix}"))
    }
}

impl From<Error> for broker::BrokerError {
    fn from(error: Error) -> Self {
        match error {
            Error::Full(_) => Self::StorageFull,
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

/// Why [`Log::append`](crate::Log::append) failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AppendError {
    /// The log does not end at the expected cursor. Nothing was stored.
    #[error("another node has written to the log")]
    Conflict,
    /// The record exceeds what NATS stores atomically. Nothing was stored.
    #[error("the record exceeds {0} bytes; raise `max_payload` in the NATS configuration")]
    TooLarge(usize),
    /// The record may have been stored, or may still be.
    #[error(transparent)]
    Bus(#[from] Error),
}
