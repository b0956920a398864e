//! Advice for a call that the token does not permit. The cause is usually an argument, which the
//! model can correct. The advice shows only the caller's own patterns, as `/v1/whoami` does.

use auth::Pattern;
use source::{Code, Fault};

use crate::api::Api;

/// Adds the advice if `fault`, from the document or mailbox tool `tool`, is `not-permitted`.
pub(super) fn advise(api: &Api, tool: &str, fault: Fault) -> Fault {
    let access = api.server.context.access();
    let token = access.grants.allowed(&api.principal.caller, access.now);
    let Some(token) = token.filter(|_| fault.code == Code::NotPermitted) else {
        return fault;
    };
    let correction = match tool {
        "list_documents" | "search_documents" => "pass a `folder` that this token can read",
        "mailbox_claim" | "mailbox_list" | "mailbox_send" => {
            "check the name in `agent`, whose inbox is /agents/AGENT/inbox/"
        }
        _ => "check the path",
    };
    let fix = format!(
        "{correction}. Besides public paths, the token can read {}. It can write {}. If you \
         need more, ask the user for another token",
        document_paths(token.read),
        document_paths(token.publish)
    );
    fault.member("fix", fix)
}

/// Writes `/notes/**` as the folder `/notes/`, and omits channels and the event log.
fn document_paths(patterns: &[Pattern]) -> String {
    let paths = patterns.iter().map(Pattern::as_str);
    let paths = paths.filter(|path| !path.starts_with("/."));
    let paths = Vec::from_iter(paths.map(|path| path.strip_suffix("**").unwrap_or(path)));
    match paths.is_empty() {
        true => "none".to_owned(),
        false => paths.join(" and "),
    }
}
