//! Faults as JSON-RPC errors and tool results, with advice that an MCP client can follow.

use std::borrow::Cow;

use rmcp::ErrorData;
use rmcp::model::CallToolResult;
use serde_json::Value;
use source::{Code, Fault};

pub(crate) fn rpc_error(fault: &Fault) -> ErrorData {
    let message = format!("{}; {}", fault.text(), fix(fault));
    let data = Some(describe(fault));
    match fault.code {
        Code::Archived | Code::NotFound => ErrorData::resource_not_found(message, data),
        _ if fault.code.status().is_server_error() => ErrorData::internal_error(message, data),
        _ => ErrorData::invalid_params(message, data),
    }
}

pub(crate) fn resource_error(fault: Fault, uri: &str) -> ErrorData {
    rpc_error(&fault.member("uri", uri))
}

/// Hosts show a tool's result to the model, but may hide a JSON-RPC error from it.
pub(crate) fn tool_error(fault: &Fault) -> CallToolResult {
    CallToolResult::structured_error(describe(fault))
}

fn describe(fault: &Fault) -> Value {
    let mut error = fault.body()["error"].take();
    error["fix"] = fix(fault).into();
    error
}

/// Replaces the advice that refers to HTTP. A tool can give its own in the member `fix`.
fn fix(fault: &Fault) -> Cow<'static, str> {
    if let Some(Value::String(fix)) = fault.members.get("fix") {
        return fix.clone().into();
    }
    let current_version = fault.members.get("current_version");
    Cow::Borrowed(match fault.code {
        Code::Archived => {
            "it may have been moved, so look for it with search_documents; otherwise call \
             restore_document first, or call read_document with a `version`"
        }
        Code::BadIdempotencyKey => {
            "use 1 to 255 printable ASCII characters, without spaces, as `idempotency_key`"
        }
        Code::BadPath => "use a path such as /notes/plan.md",
        Code::Busy | Code::Draining => "wait a moment and try again",
        Code::ConditionFailed if current_version.is_some_and(|it| it == 0) => {
            "to create the document, call publish_document with `expected_version` 0"
        }
        Code::ConditionFailed => {
            "call read_document, apply your change to that text, and try again with its version \
             as `expected_version`"
        }
        Code::MutationFailed => "try again with the same `idempotency_key`, or ask the operator",
        Code::NotPermitted | Code::Unauthorized => {
            "ask the user to configure this MCP server with a token that has the permission"
        }
        Code::SubscriptionLimit => "unsubscribe from unused resources",
        Code::UnknownParameter => "remove the parameter named in `detail`",
        _ => return fault.fix(),
    })
}
