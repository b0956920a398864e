//! Turns errors into what clients see. The database's own messages are for the operator.

mod redact;

use database::Error;
use matcher::Query;
pub use matcher::fault::{busy, interrupted, unavailable, unbound, with_limit};
use source::{Code, Fault};
use sql::{Inputs, Template};
use tracing::warn;

pub use self::redact::redact;

/// Only for a development server. Elsewhere an unknown name looks like a forbidden one.
pub fn undeclared(section: &str, name: &str) -> Fault {
    Fault::detailed(
        Code::NotFound,
        format!("the configuration has no [{section}.{name}]"),
    )
}

/// Like [`matcher::fault::failed`], and logs the error under `name`.
pub fn failed(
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

/// Logs the error that has ended a result of `query`, unless its subscribers receive the cause or
/// the change stream reports it. Returns true if it has.
pub fn log_read(
    query: &Query,
    error: &Error,
    title: Option<&str>,
    templates: &[&Template],
) -> bool {
    // The server of a foreign table can be unreachable while the stream is healthy.
    if matches!(error, Error::Unavailable(_)) && !query.plan.audit.polled.is_empty() {
        warn!(name = query.name, title, %error, "cannot read a polled relation");
        return true;
    }
    let fault = matcher::fault::failed(error, Code::QueryFailed, &query.plan.inputs, templates);
    log(&fault, error, &query.name, title, templates);
    fault.code == Code::QueryFailed
}

/// Logs `error` if its `fault` does not include the cause.
fn log(fault: &Fault, error: &Error, name: &str, title: Option<&str>, templates: &[&Template]) {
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
