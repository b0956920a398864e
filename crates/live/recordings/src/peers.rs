//! What the nodes of a cluster tell each other about recordings.

use std::fmt::Debug;
use std::time::Duration;

use matcher::{RequestWrites, StartPosition};
use serde::{Deserialize, Serialize};

use crate::policy::Write;
use crate::tokens::Addition;

/// The other nodes of a cluster. A recording's three calls can reach three of them.
pub trait Peers: Debug + Send + Sync {
    /// Asks for a recording. A node that [has it](crate::Recordings::recording_body) replies, and
    /// the reply is passed to [`crate::Recordings::adopt_recording`]. It does not block, and the
    /// request can be lost.
    fn request(&self, id: &str);

    /// Has the others [charge](crate::Recordings::charge_refetches) their budgets for refetches of
    /// this node.
    fn report_refetches(&self, cost: Duration);

    /// Has the others [apply](crate::Recordings::apply_notice) `notice`. It does not block, and can
    /// be lost.
    fn announce(&self, notice: Notice);
}

/// A step of a refetch, for all nodes. If it is lost, a page refetches once more or later.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Notice(pub(crate) Step);

/// Each `key` is a [recording's key](crate::id::RecordingId::key).
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    /// The sender has the statements of a recording, so no node needs to wait for its request.
    Received { key: u64 },
    /// A subscriber has been asked to refetch.
    Signalled { key: u64, idle_repeats: u8 },
    /// The refetch of a signalled recording has started.
    Replacing { key: u64, replaced: u64 },
    /// A request has added keys to its session.
    Added(Addition),
    /// A refetch has tried to replace what the request of this recording has added.
    Rotated { key: u64 },
    /// The refetch of this recording needs its routes, of which the first is that of the request.
    Routed { key: u64, routes: Vec<String> },
    /// The recorder has stopped this refetch. If its response had begun, that cannot name it.
    Stopped {
        key: u64,
        route: String,
        writes: Vec<Write>,
    },
    /// The statements of a refetch have arrived.
    Rendered {
        key: u64,
        route: String,
        duration_us: u64,
    },
    /// These statements of a refetch cause no echo.
    Occasional { key: u64, statements: Vec<usize> },
    /// The sender's refetches have cost this much less than it has reported.
    Refunded { cost_us: u64 },
    /// A page cache has given a newer response to a refetch that replaces this recording.
    Hit { key: u64, cost_us: u64 },
    /// A refetch of a route that writes has started.
    Started { key: u64, start: StartPosition },
    Finished {
        key: u64,
        route: u8,
        writes: RequestWrites,
    },
}
