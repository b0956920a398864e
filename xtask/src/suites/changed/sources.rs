//! Which of the server's parts a test uses.
//!
//! The server links nearly every crate, but a source does nothing until a test configures or calls
//! it. Such a test names it. The server's other parts count as used by every test that starts it.

/// The start of a part's paths, and what its users contain: its section of the configuration, its
/// variables, routes, scopes or commands. The first row that matches applies.
const PARTS: &[(&str, &str)] = &[
    ("crates/live/mysql/", "mysql mariadb"),
    ("crates/live/shapes/", "shape"),
    (
        "crates/live/",
        "database sqlite postgres app.sql( recorderproxy demo",
    ),
    (
        "crates/messaging/channels/",
        "[channels /channels channel: channel( channels.rs pusher",
    ),
    (
        "crates/messaging/events/",
        "[events _events_ /v1/events \"events: `events: event_log eventlog",
    ),
    (
        "crates/messaging/hold",
        "[holds holds_ /holds hold: grip [proxy --proxy tidings_proxy \"proxy\"",
    ),
    // The server's own tests write documents through the Rust client and the commands.
    (
        "crates/content/",
        "crates/server/ /v1/documents doc: mark: mcp /library .write(\"/ \
         \"relay\" \"import\" \"export\"",
    ),
    // The server uses the Rust client only as a relay, and in the commands that call a server.
    (
        "crates/client/",
        "crates/server/ docs/guide/ mark: \"watch\" \"emit\" \"import\" \"export\"",
    ),
    ("crates/net/pusher/", "pusher"),
    ("crates/net/webhooks/", "webhook"),
    ("crates/web/assets/console/", "/console"),
    ("crates/web/assets/demo/", "demo"),
    // The demo serves some guides.
    ("docs/", "/demo"),
    ("crates/web/assets/", "script.js page.js"),
];

/// These mention every part, for the tests that choose one.
const HARNESS: [&str; 4] = [
    "clients/js/src/",
    "clients/js/test/support/tidings.js",
    "clients/python/src/",
    "tests/support/",
];

/// True if a test may use the server's file `changed`. `files` has the path and the text of the
/// test, and of the files that it names.
pub(super) fn is_used<'a>(changed: &str, files: impl Iterator<Item = (&'a str, &'a str)>) -> bool {
    let Some((_, words)) = PARTS.iter().find(|(start, _)| changed.starts_with(start)) else {
        return true;
    };
    let mut own_files =
        files.filter(|(path, _)| !HARNESS.iter().any(|start| path.starts_with(start)));
    own_files.any(|(path, text)| {
        words
            .split(' ')
            .any(|word| path.contains(word) || text.contains(word))
    })
}
