//! The open-file limit, and the number of HTTP connections that it allows.

use super::Surroundings;
use super::finding::Finding;
use crate::{open_files, serve};

const SUBJECT: &str = "open files";

/// Below this limit, a few thousand open pages fill the server.
const OPEN_FILES_MIN: u64 = 4_096;

const FIX: &str = "ulimit -n 1048576   # or LimitNOFILE in systemd, --ulimit nofile in a container";

pub(super) fn examine(around: &Surroundings<'_>, found: &mut Vec<Finding>) {
    let of_server = around.holder.and_then(open_files::limit_of);
    let limit = of_server.unwrap_or_else(open_files::raise_limit);
    let mut settings = around.settings.clone();
    let warning = settings.fit_to(serve::capacity(&settings, limit));
    let connections = settings.web_limits.connections;
    let text = format!("the limit is {limit}; up to {connections} HTTP connections are accepted");
    found.push(match warning {
        Some(warning) => Finding::warn(SUBJECT, warning, FIX),
        None if limit < OPEN_FILES_MIN => Finding::warn(SUBJECT, text, FIX),
        None => Finding::ok(SUBJECT, text),
    });
}
