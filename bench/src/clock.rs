//! The one clock of the machine that all processes of a run share.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

/// The time since the machine began.
pub(crate) fn now() -> Duration {
    let now = clock_gettime(ClockId::Monotonic);
    let seconds = u64::try_from(now.tv_sec).expect("the clock began at zero");
    Duration::new(seconds, u32::try_from(now.tv_nsec).unwrap_or_default())
}
