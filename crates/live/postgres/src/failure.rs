//! Classifies the errors that the server reports.

use std::io;

use database::Error;

use crate::reader::{Malformed, Reader};

/// An error, with the SQLSTATE that decides about retries.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    /// Empty if the error does not come from the server.
    pub(crate) code: String,
    /// The number of statements in the same round trip that succeeded.
    pub(crate) completed: usize,
    /// Where the error is in the SQL, in characters from 1.
    pub(crate) position: Option<usize>,
    /// True if a migration changed the result columns of a prepared statement.
    pub(crate) has_result_changed: bool,
}

impl Failure {
    /// Parses an ErrorResponse. It omits the detail field, which quotes rows.
    pub(crate) fn parse(body: &[u8], completed: usize, is_binding: bool) -> Self {
        let field = |wanted: u8| {
            let mut reader = Reader(body);
            let mut fields = std::iter::from_fn(|| reader.u8().ok().zip(reader.string().ok()));
            fields.find(|it| it.0 == wanted).unwrap_or_default().1
        };
        let [code, message, context, routine, severity, position] = b"CMWRVP".map(field);
        let parameter = parameter_index(&context).filter(|_| is_binding);
        let error = match (code.get(..2).unwrap_or_default(), &*code, parameter) {
            // Only its text distinguishes `pg_cancel_backend` from the statement timeout.
            (_, "57014", _) if message.ends_with("user request") => Error::Sql(message),
            (_, "57014", _) => Error::Timeout,
            (_, "53100", _) => Error::StorageFull(format!("Postgres: {message}")),
            (_, "08P01", _) if is_refused_login(&message) => {
                Error::Setup(format!("Postgres: {message}"))
            }
            ("08" | "40" | "53" | "57" | "58", ..) | (_, "55P03" | "55006" | "25006", _) => {
                Error::Unavailable(format!("Postgres: {message}"))
            }
            // Proxies report their own errors like this. Postgres itself names the routine.
            ("XX", ..) if routine.is_empty() || severity == "FATAL" => {
                Error::Unavailable(format!("Postgres: {message}"))
            }
            (.., Some(index)) => Error::Parameter {
                statement: completed,
                index,
                message,
            },
            _ if routine == "exec_stmt_raise" => Error::Constraint(message),
            // A row policy has refused the new row.
            (_, "42501", _) if routine == "ExecWithCheckOptions" => Error::Constraint(message),
            ("23" | "44", ..) => Error::Constraint(message),
            ("22", ..) => {
                // The offending value follows a colon or a quotation mark.
                let reason = message.split([':', '"', '«', '»', '„', '“']).next();
                let reason = reason.unwrap_or_default().trim();
                Error::Constraint(format!("invalid data (SQLSTATE {code}): {reason}"))
            }
            ("28" | "3D", ..) | (_, "42501", _) => Error::Setup(format!("Postgres: {message}")),
            _ => Error::Sql(message),
        };
        Self {
            error,
            has_result_changed: code == "0A000" && routine == "RevalidateCachedQuery",
            code,
            completed,
            position: position.parse().ok(),
        }
    }

    /// Numbers the statements as the caller does, for whom index `from` is index `to`.
    pub(crate) const fn renumber(mut self, from: usize, to: usize) -> Self {
        if let Error::Parameter { statement, .. } = &mut self.error {
            *statement = statement.saturating_sub(from) + to;
        }
        self
    }

    pub(crate) fn is_lock_timeout(&self) -> bool {
        self.code == "55P03"
    }

    /// Converts a failure on the read pool, whose lock timeout is short.
    pub(crate) fn into_read_error(self) -> Error {
        if self.is_lock_timeout() {
            Error::Locked
        } else {
            self.into()
        }
    }

    /// Converts the failure to describe a statement, which can name a parameter without a type.
    pub(crate) fn into_describe_error(self) -> Error {
        let is_indeterminate = self.code == "42P18";
        match self.into_read_error() {
            Error::Sql(message)
                if is_indeterminate && let Some(index) = parameter_index(&message) =>
            {
                Error::Parameter {
                    statement: 0,
                    index,
                    message,
                }
            }
            error => error,
        }
    }

    /// True for a serialization failure or a deadlock.
    pub(crate) fn is_conflict(&self) -> bool {
        matches!(&*self.code, "40001" | "40P01")
    }
}

/// PgBouncer gives all its errors one code, including those of an outage.
fn is_refused_login(message: &str) -> bool {
    message.ends_with("authentication failed") || message.starts_with("no such ")
}

/// Reads a context such as `unnamed portal parameter $2 = '...'`, in any language.
fn parameter_index(context: &str) -> Option<usize> {
    let (_, rest) = context.lines().last()?.split_once('$')?;
    let digits = rest.split(|it: char| !it.is_ascii_digit()).next()?;
    digits.parse::<usize>().ok()?.checked_sub(1)
}

/// Only a write reports [`Error::Constraint`], by taking the field instead.
impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure.error {
            Self::Constraint(message) => Self::Sql(message),
            // A write in a read-only transaction, which only a mutation can retry after a failover.
            Self::Unavailable(message) if failure.code == "25006" => Self::Sql(message),
            error => error,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self {
            error,
            code: String::new(),
            completed: 0,
            position: None,
            has_result_changed: false,
        }
    }
}

impl From<Malformed> for Failure {
    fn from(malformed: Malformed) -> Self {
        Error::from(malformed).into()
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Error::Unavailable(format!("Postgres connection failed: {error}")).into()
    }
}
