//! Turns errors into what clients see. The database's own messages are for the operator.

use database::Error;
use source::{Code, Fault, RETRY_SOON};
use sql::{BindError, Inputs, Template};

use crate::limits::Limits;

/// The fault for parameters or claims that do not fit a query.
pub fn unbound(error: BindError) -> Fault {
    match error {
        BindError::Param(detail) => Fault::detailed(Code::BadParameter, detail),
        BindError::Claim(detail) => Fault::detailed(Code::NotPermitted, detail),
    }
}

/// The server is overloaded; the client retries soon.
pub fn busy() -> Fault {
    Fault::new(Code::Busy).retry_after(RETRY_SOON)
}

/// There is no memory for another result; the client retries soon.
pub(crate) fn out_of_memory() -> Fault {
    let detail = "the server has no memory for a new result of this caller (`limits.memory_bytes`)";
    Fault::detailed(Code::Busy, detail).retry_after(RETRY_SOON)
}

/// The database cannot be used now; the client retries soon.
pub fn unavailable() -> Fault {
    Fault::new(Code::DatabaseUnavailable).retry_after(RETRY_SOON)
}

/// The error of a read while no stream is running.
pub fn interrupted() -> Error {
    Error::Unavailable("the change stream is not running".to_owned())
}

/// The fault for an error of a query or mutation, which ran `templates`. It has `code` unless a
/// more specific one applies.
pub fn failed(error: &Error, code: Code, inputs: &Inputs, templates: &[&Template]) -> Fault {
    match error {
        Error::StorageFull(_) if code == Code::MutationFailed => {
            Fault::detailed(Code::StorageFull, "the database has no space left")
        }
        Error::Unavailable(_)
        | Error::Stalled(_)
        | Error::StorageFull(_)
        | Error::SchemaChanged
        | Error::Locked => unavailable(),
        Error::TooLarge | Error::TooManyRows => Code::ResultTooLarge.into(),
        Error::Constraint(detail) if code == Code::MutationFailed => {
            Fault::detailed(Code::MutationRejected, detail)
        }
        Error::Parameter {
            statement,
            index,
            message,
        } => {
            let named = templates
                .get(*statement)
                .and_then(|it| inputs.rejected(it, *index, message));
            named.map_or_else(|| Fault::detailed(Code::BadParameter, message), unbound)
        }
        Error::Timeout => Fault::detailed(code, error.to_string()),
        _ => code.into(),
    }
}

/// Adds the limit that `error` stands for, if any, and its value. A shape has limits of its own.
pub fn with_limit(fault: Fault, error: &Error, limits: &Limits, is_shape: bool) -> Fault {
    let (subject, fix, rows_max, bytes_max) = if is_shape {
        (
            "shape",
            "narrow `where`",
            limits.shape_rows,
            limits.shape_bytes,
        )
    } else {
        (
            "result",
            "select less",
            limits.result_rows,
            limits.database.result_bytes,
        )
    };
    let too_many = |max: usize, unit: &str| {
        format!("it has over {max} {unit}; {fix}, or raise `limits.queries.{subject}_{unit}`")
    };
    let detail = match error {
        Error::TooManyRows => too_many(rows_max, "rows"),
        Error::TooLarge => too_many(bytes_max, "bytes"),
        Error::Timeout => format!(
            "the statement timed out after {} ms; make it faster, or raise `database.timeout_ms`",
            limits.database.timeout.as_millis()
        ),
        _ => return fault,
    };
    Fault::detailed(fault.code, detail)
}
