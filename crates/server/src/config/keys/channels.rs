//! The bounds of the channels.

use super::super::key::{Key, Kind, key};
use super::limits::MANY;

/// All of a large machine's memory.
const HISTORY_BYTES_MAX: u64 = 1 << 40;

/// `[limits.channels]`.
pub(super) const KEYS: &[Key] = &[
    key(
        "limits.channels",
        "histories",
        Kind::Count(1, MANY, |s| &mut s.channel_limits.histories),
        "Maximum topics with a history. The one with the oldest event is evicted first.",
    ),
    key(
        "limits.channels",
        "history_bytes",
        Kind::Count(1, HISTORY_BYTES_MAX, |s| {
            &mut s.channel_limits.history_bytes
        }),
        "Maximum total size of all histories. The oldest events are evicted first, and earlier \
         cursors get a `too-old` gap.",
    ),
    key(
        "limits.channels",
        "overflow_bytes",
        Kind::Count(1, HISTORY_BYTES_MAX, |s| {
            &mut s.channel_limits.overflow_bytes
        }),
        "Maximum total size of the events retained while a subscriber lags. The largest topics \
         lose their oldest events first, which causes a `lapped` gap.",
    ),
    key(
        "limits.channels",
        "ring_len",
        Kind::PowerOfTwo(16, 1 << 20, |s| &mut s.channel_limits.ring_len),
        "Number of events that a subscriber can lag before it must catch up from the history or \
         the overflow.",
    ),
    key(
        "limits.channels",
        "topics",
        Kind::Count(1, MANY, |s| &mut s.channel_limits.topics),
        "Subscribed topics across all connections, above which subscriptions are rejected.",
    ),
    key(
        "limits.channels",
        "topics_per_socket",
        Kind::Count(1, MANY, |s| &mut s.channel_limits.topics_per_socket),
        "Maximum subscribed topics per connection. A Pusher socket can always have 1000.",
    ),
    key(
        "limits.channels",
        "topics_per_user",
        Kind::OptionalCount(1, MANY, |s| &mut s.topics_per_user),
        "Maximum distinct subscribed topics per user, or per address if anonymous. Backends are \
         exempt. If unset, a tenth of `topics`, between `topics_per_socket` and 10000.",
    ),
];
