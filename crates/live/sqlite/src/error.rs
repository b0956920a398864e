//! Classification of SQLite errors.

use std::io;

use database::Error;
use rusqlite::{ErrorCode, ffi};

/// An [`Error`] that `?` can also convert from a SQLite error.
#[derive(Debug)]
pub(crate) struct Failure(pub Error);

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        failure.0
    }
}

impl From<rusqlite::Error> for Failure {
    fn from(error: rusqlite::Error) -> Self {
        // SQLite runs on the calling thread, and rusqlite does not pass on its `errno`.
        let os_error = io::Error::last_os_error();
        let message = match &error {
            rusqlite::Error::SqlInputError { msg, .. } => msg.clone(),
            other => other.to_string(),
        };
        let extended_code = error.sqlite_error().map(|error| error.extended_code.get());
        Self(match error.sqlite_error_code() {
            _ if extended_code.is_some_and(|code| is_out_of_space(code, os_error.kind())) => {
                Error::StorageFull(format!("SQLite: {message}"))
            }
            None | Some(ErrorCode::Unknown) => Error::Sql(message),
            Some(ErrorCode::OperationInterrupted) => Error::Timeout,
            Some(ErrorCode::TooBig) => Error::TooLarge,
            Some(ErrorCode::ConstraintViolation | ErrorCode::TypeMismatch) => {
                Error::Constraint(message)
            }
            Some(ErrorCode::ReadOnly | ErrorCode::PermissionDenied | ErrorCode::CannotOpen) => {
                Error::Setup(format!(
                    "{message}; Tidings needs write access to the SQLite file and its directory"
                ))
            }
            Some(_) => Error::Unavailable(format!("SQLite: {message}")),
        })
    }
}

/// SQLite reports `SQLITE_FULL` only for `ENOSPC` from a write. A quota, or a file system that
/// allocates at the sync as NFS does, gives an I/O error whose cause is `os_error`.
const fn is_out_of_space(extended_code: i32, os_error: io::ErrorKind) -> bool {
    match extended_code {
        // The second code means that the `-shm` file cannot grow.
        ffi::SQLITE_FULL | ffi::SQLITE_IOERR_SHMSIZE => true,
        ffi::SQLITE_IOERR_WRITE
        | ffi::SQLITE_IOERR_FSYNC
        | ffi::SQLITE_IOERR_TRUNCATE
        | ffi::SQLITE_IOERR_SHMOPEN => matches!(
            os_error,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
        ),
        _ => false,
    }
}
