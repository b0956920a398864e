//! Every bound of the channels, by name (P11).

use std::time::Duration;

/// Params of one channel; a scope has no room for more.
pub const PARAMS_MAX: usize = wire::limits::CHANNEL_PARAMS_MAX;

/// Events that one channel may declare: a page handles each by name.
pub const EVENTS_MAX: usize = 64;

/// Bytes of the name of an event.
pub const EVENT_NAME_LEN_MAX: usize = 64;

/// Bytes of the data of an event. An event says what happened; what is larger is a document.
pub const PAYLOAD_LEN_MAX: usize = 64 * 1024;

/// How deep the data of an event may nest.
pub const PAYLOAD_DEPTH_MAX: usize = 32;

/// Values in the data of an event, lists and objects included.
pub const PAYLOAD_VALUES_MAX: usize = 10_000;

/// Bytes of what a member says about itself; a roster carries it 256 times.
pub const META_LEN_MAX: usize = 1024;

/// Events that a topic may keep at most.
pub const HISTORY_MAX: usize = 10_000;

/// Members that a roster names; the total says how many more there are.
pub const ROSTER_MAX: usize = 256;

/// Members that one change of the roster names; more become several changes.
pub const DELTA_MEMBERS_MAX: usize = 256;

/// How long a member counts as present after its last beat: two beats of 15 s may be lost.
pub const LEASE: Duration = Duration::from_secs(30);

/// How soon after the last renewal a beat renews again; those before cost a look.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// The least time between two announcements of a topic's comings and goings: a storm of joins
/// costs members × seconds and not members².
pub const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// How often [`Hub::sweep`](crate::Hub::sweep) wants to be called: what is announced is late by at
/// most a quarter of its interval.
pub const SWEEP_INTERVAL: Duration = Duration::from_millis(250);

const _: () = assert!(RENEWAL_INTERVAL.as_secs() * 2 < LEASE.as_secs());
const _: () = assert!(SWEEP_INTERVAL.as_millis() < ANNOUNCE_INTERVAL.as_millis());

/// Topics that one socket may follow: a page with more follows too finely.
pub const SOCKET_TOPICS_DEFAULT: usize = 64;

/// Topics of a node that are followed, and those whose history is kept: enough for a topic per
/// person of a large site, at a few kilobytes each when quiet.
pub const NODE_TOPICS_DEFAULT: usize = 10_000;

/// The most topics that one user may subscribe to by default, however large the node.
pub const USER_TOPICS_DEFAULT_MAX: usize = 10_000;

/// Bytes of the id that a client chooses: room for a UUID or a hash.
pub const CLIENT_ID_LEN_MAX: usize = 64;

/// Bytes of all histories together: a hundred kept events of some hundred bytes in each of a
/// thousand topics.
pub const HISTORY_BYTES_DEFAULT: usize = 128 * 1024 * 1024;

/// Bytes of the recent events of all channels, for whoever is a moment behind. Without it a ring of
/// the largest events would have most of a gigabyte.
pub const RING_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of the events that are retained while a subscriber lags. They include those of the ring.
pub const OVERFLOW_BYTES_DEFAULT: usize = 2 * RING_BYTES_MAX;

/// How long events are retained at least for a subscriber that lags: several retransmissions.
pub const OVERFLOW_TIME: Duration = Duration::from_secs(10);

/// Events that are published together, counting each topic: a quarter of the default ring.
pub const BATCH_EVENTS_MAX: usize = 1_024;

/// The sequence numbers that a broker should give each entry. Events without history, presence
/// deltas and records use them without waiting for the broker.
pub const BLOCK_LEN: u64 = 1 << 20;

/// Topics whose gaps wait for the log to be writable. Beyond it, every topic gets a gap.
pub const LOST_TOPICS_MAX: usize = 65_536;

/// How often a node of a cluster shows that it is alive.
pub const NODE_HEARTBEAT: Duration = Duration::from_secs(1);

/// The silence after which a node's members are removed: longer than a reconnect to NATS takes.
pub const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node waits for the replies of the others.
pub const NODE_REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// The bounds that a configuration may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Topics that one socket may follow, those that are being decided included.
    pub topics_per_socket: usize,
    /// Topics that all sockets of this node together follow.
    pub topics: usize,
    /// Topics whose history is kept; the one with the oldest event is forgotten first.
    pub histories: usize,
    /// Bytes of all histories together; the oldest events are forgotten first.
    pub history_bytes: usize,
    /// Slots of the ring that all topics share; a power of two.
    pub ring_len: usize,
    /// Bytes of the events that are retained while a subscriber lags.
    pub overflow_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            topics_per_socket: SOCKET_TOPICS_DEFAULT,
            topics: NODE_TOPICS_DEFAULT,
            histories: NODE_TOPICS_DEFAULT,
            history_bytes: HISTORY_BYTES_DEFAULT,
            ring_len: feed::RING_LEN,
            overflow_bytes: OVERFLOW_BYTES_DEFAULT,
        }
    }
}
