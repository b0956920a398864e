//! Turns errors into what clients see. The database's own messages are for the operator.

use database::Error;
use source::{Code, Fault, RETRY_SOON};
use sql::{BindError, Inputs, Template};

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
        Error::TooLarge => Code::ResultTooLarge.into(),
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
