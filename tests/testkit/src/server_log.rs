//! The check that runs on a server's log whenever its process ends.

use std::sync::atomic::{AtomicBool, Ordering};

/// A repair can hide a missed change, so no test can declare it.
const REPAIR: &str = "repaired a result that differed from the database";

/// The marks of a warning or an error, as text and as JSON, and of a panic.
const PROBLEMS: [&str; 5] = [
    "Z  WARN ",
    "Z ERROR ",
    r#""level":"WARN""#,
    r#""level":"ERROR""#,
    "panicked at",
];

const TOLERATED: &str = include_str!("../tolerated-warnings.txt");

/// What a server can log at the start after a kill during a write.
pub const INTERRUPTED_WRITE: &[&str] = &[
    "quarantined version files",
    "stray file quarantined",
    "removed an incomplete write",
];

/// What a server logs when it starts on a copy of its data directory.
pub const COPIED_DIRECTORY: &[&str] = &["new epoch", "the event log was copied or restored"];

/// What a node can log when it loses NATS, or is paused for longer than its timeouts.
pub const NATS_OUTAGE: &[&str] = &[
    "async_nats",
    "cannot follow the stream",
    "a shard of the event log is unavailable",
    "cannot free trimmed events yet",
    "cannot remove expired events yet",
    "channels are unavailable until",
    "cannot send a channel message",
    "cannot record which channels have a history",
    "cannot publish the events of a committed mutation",
    "cannot publish a queued out-of-order item",
    "cannot store an idempotency key",
];

/// What a server can log when it loses Postgres, or the node that reads the replication slot.
pub const DATABASE_OUTAGE: &[&str] = &[
    "the database change stream stopped",
    "cannot read the cluster's replication slot",
    "no node has published row changes",
    "cannot delete expired receipts",
    "cannot unlock an idempotency key",
    "the statement timed out",
];

/// What a node can log when it loses the bucket.
pub const BUCKET_OUTAGE: &[&str] = &[
    "the document bucket is unavailable",
    "cannot read a document",
    "cannot complete a checkpoint",
    "cannot delete an obsolete object",
    "the bucket limits writes",
    "the outcome of the commit is unknown",
];

static IS_AUTOMATIC: AtomicBool = AtomicBool::new(true);

/// Turns off the check at the end of each server, for programs that are not tests.
pub fn disable_automatic_check() {
    IS_AUTOMATIC.store(false, Ordering::Relaxed);
}

/// False also while a test is failing, because a second panic would abort the other tests.
pub(crate) fn should_check() -> bool {
    IS_AUTOMATIC.load(Ordering::Relaxed) && !std::thread::panicking()
}

/// True if the log filter lets the warnings of every module through.
pub(crate) fn shows_warnings(filter: &str) -> bool {
    let level = filter.split(',').next();
    matches!(level, Some("warn" | "info" | "debug" | "trace"))
}

/// Fails on a repair, and on a warning, error or panic whose line has none of the `expected` texts.
pub fn assert_quiet(log: &str, expected: &[&str]) {
    let tolerated = TOLERATED
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let allowed = Vec::from_iter(tolerated.chain(expected.iter().copied()));
    let contains_any = |line: &str, texts: &[&str]| texts.iter().any(|text| line.contains(text));
    let unexpected: Vec<&str> = log
        .lines()
        .filter(|line| contains_any(line, &PROBLEMS))
        .filter(|line| line.contains(REPAIR) || !contains_any(line, &allowed))
        .collect();
    assert!(
        unexpected.is_empty(),
        "unexpected in the server's log:\n{}",
        unexpected.join("\n")
    );
}
