//! The limits that MCP adds to those of the HTTP listener.

use std::time::Duration;

/// The largest document fits even if JSON escapes each of its bytes as six.
pub(crate) const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Room for the longest path, fully percent-encoded.
pub(crate) const URI_BYTES_MAX: usize = 16 << 10;

/// The default of a tool's `max_bytes` once a call asks for a part. It is some 5,000 to 10,000
/// tokens, and common hosts pass at least that much to a model.
pub(crate) const PART_BYTES_DEFAULT: usize = 20_000;

/// Common hosts, and `tidings mcp`, give up on a call after 60 s.
pub(crate) const WAIT_SECONDS_MAX: u64 = 50;

/// Subscribed resources on one node. Each has a task and a reader.
pub(crate) const SUBSCRIPTIONS_MAX: usize = 100_000;

/// Sessions on one node.
pub(crate) const SESSIONS_MAX: usize = 10_000;

/// Some hosts open no stream and never end their session, so it must outlast a night.
pub(crate) const SESSION_IDLE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Subscriptions count against their user's quota, so a session that has any expires sooner.
pub(crate) const SUBSCRIBED_IDLE_MAX: Duration = Duration::from_secs(30 * 60);

/// Resources in one page of `resources/list`.
pub(crate) const PAGE_RESOURCES_MAX: usize = 1_000;

/// Folders read for one page. On a relay, each is a round trip to the origin.
pub(crate) const PAGE_LISTINGS_MAX: usize = 250;
