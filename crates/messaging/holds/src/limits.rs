//! Every bound of the holds, by name (P11).

use std::time::Duration;

/// Bytes of a channel's name.
pub const CHANNEL_LEN_MAX: usize = wire::limits::HOLD_NAME_LEN_MAX;

/// The highest value of `holds.channels_per_hold`. A session searches its channels linearly.
pub const HOLD_CHANNELS_MAX: usize = 1024;

/// The default of `holds.channels_per_hold`. A link request has one header per channel, and common
/// servers accept 100 headers.
pub const HOLD_CHANNELS_DEFAULT: usize = 64;

/// Filters of one channel of a hold.
pub const CHANNEL_FILTERS_MAX: usize = 5;

/// Bytes of a publisher's own id of an item.
pub const ITEM_ID_LEN_MAX: usize = 1024;

/// Items of one publication.
pub const ITEMS_MAX: usize = 1024;

/// Bytes of the sessions' meta and of an item's.
pub const META_BYTES_MAX: usize = 8 * 1024;

/// Bytes of a keep-alive.
pub const KEEP_ALIVE_BYTES_MAX: usize = 4 * 1024;

/// How long an id that was published counts as the same item.
pub const REPEAT_WINDOW: Duration = Duration::from_secs(60);

/// Ids that are remembered for it; beyond it the oldest is forgotten.
pub const REPEATS_MAX: usize = 100_000;

/// How long an item waits for the one that it says it follows.
pub const PREDECESSOR_WAIT: Duration = Duration::from_secs(5);

/// Items of one channel that may wait so; one more is refused.
pub const WAITING_MAX: usize = 100;

/// Bytes of all items that may wait so; one more is refused.
pub const WAITING_BYTES_MAX: usize = 64 << 20;

/// How often a link is asked that gives no answer.
pub const LINK_TRIES_MAX: u32 = 5;

/// How long after the first of them it is asked again; each further pause is twice as long.
pub const LINK_PAUSE: Duration = Duration::from_secs(1);

/// How long a request that missed something waits for its answer at least: a client that asks
/// again with the same old id is not answered all the time.
pub const MISSED_PAUSE: Duration = Duration::from_secs(1);

/// Bytes of events that answer one request; what is left answers the next.
pub const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Bytes that a client may say on a held WebSocket before its back end has them; then it is not
/// read.
pub const SOCKET_WINDOW_BYTES: usize = 64 << 10;

/// Bytes of one message of a client on a held WebSocket.
pub const SOCKET_MESSAGE_BYTES_MAX: usize = 1 << 20;

/// How often the back end of a held WebSocket is asked that gives no answer.
pub const EVENT_TRIES_MAX: u32 = 5;

/// How long after the first of them it is asked again; each further pause is twice as long.
pub const EVENT_PAUSE: Duration = Duration::from_secs(1);

/// The bounds that a configuration may change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Publications that are kept of each channel; with 0 everybody who comes back is told a gap.
    pub replay_frames: usize,
    /// Bytes of all that is kept; a busy channel pays first.
    pub replay_bytes: usize,
    /// How long something is kept at most.
    pub replay_age: Duration,
    /// Channels of which something is kept; the one with the oldest publication is forgotten first.
    pub replay_channels: usize,
    /// Bytes of the journal on disk, above which its oldest segment goes.
    pub journal_bytes: u64,
    /// Slots of the ring that all channels share; a power of two.
    pub ring_len: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            replay_frames: 64,
            replay_bytes: 64 << 20,
            replay_age: Duration::from_secs(24 * 60 * 60),
            replay_channels: 100_000,
            journal_bytes: 256 << 20,
            ring_len: feed::RING_LEN,
        }
    }
}
