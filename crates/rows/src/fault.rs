//! Turns errors into what clients see. The database's own messages are for the operator.

use database::Error;
pub(crate) use matcher::fault::{busy, interrupted, unavailable, unbound};
use source::{Code, Fault};
use sql::{Inputs, Template};
use tracing::warn;

use crate::diagnosis::redact::redact;

/// Only for a development server. Elsewhere an unknown name looks like a forbidden one.
pub(crate) fn undeclared(section: &str, name: &str) -> Fault {
    Fault::detailed(
        Code::NotFound,
        format!("the configuration has no [{section}.{name}]"),
    )
}

/// Like [`matcher::fault::failed`], and logs the error under `name`.
pub(crate) fn failed(
    error: &Error,
    code: Code,
    name: &str,
    inputs: &Inputs,
    templates: &[&Template],
) -> Fault {
    let fault = matcher::fault::failed(error, code, inputs, templates);
    log(&fault, error, name, None, templates);
    fault
}

/// Logs `error` if its `fault` does not tell the client the cause.
pub(crate) fn log(
    fault: &Fault,
    error: &Error,
    name: &str,
    title: Option<&str>,
    templates: &[&Template],
) {
    if matches!(fault.code, Code::QueryFailed | Code::MutationFailed) {
        let sql = Vec::from_iter(templates.iter().map(|template| &*template.sql));
        warn!(
            name,
            title,
            error = redact(error, &sql),
            "{}",
            fault.code.message()
        );
    }
}
