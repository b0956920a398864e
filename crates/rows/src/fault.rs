//! Turns errors into what clients see. The database's own messages are for the operator.

use database::Error;
use source::{Code, Fault, RETRY_SOON};
use sql::{BindError, Inputs, Template};
use tracing::warn;

use crate::redact::redact;

pub(crate) fn unbound(error: BindError) -> Fault {
    match error {
        BindError::Param(detail) => Fault::detailed(Code::BadParameter, detail),
        BindError::Claim(detail) => Fault::detailed(Code::NotPermitted, detail),
    }
}

/// Only for a development server. Elsewhere an unknown name looks like a forbidden one.
pub(crate) fn undeclared(section: &str, name: &str) -> Fault {
    Fault::detailed(
        Code::NotFound,
        format!("the configuration has no [{section}.{name}]"),
    )
}

pub(crate) fn busy() -> Fault {
    Fault::new(Code::Busy).retry_after(RETRY_SOON)
}

pub(crate) fn unavailable() -> Fault {
    Fault::new(Code::DatabaseUnavailable).retry_after(RETRY_SOON)
}

/// The fault for an error of a query or mutation, which ran `templates`. An error that clients
/// are not shown is logged, if there is a name to log it under.
pub(crate) fn failed(
    error: &Error,
    code: Code,
    logged_as: Option<&str>,
    inputs: &Inputs,
    templates: &[&Template],
) -> Fault {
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
        _ => {
            if let Some(name) = logged_as {
                let sql = Vec::from_iter(templates.iter().map(|template| &*template.sql));
                warn!(name, error = redact(error, &sql), "{}", code.message());
            }
            match error {
                Error::Timeout => Fault::detailed(code, error.to_string()),
                _ => code.into(),
            }
        }
    }
}
