//! Counts for the metrics of whoever owns the proxy.

use std::sync::atomic::{AtomicU64, Ordering};

/// One count.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add_one(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident,)*) => {
        #[derive(Debug, Default)]
        pub(crate) struct Counters {
            $(pub(crate) $name: Counter,)*
        }

        /// What a proxy has done so far.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Stats {
            $($(#[$doc])* pub $name: u64,)*
        }

        impl Counters {
            pub(crate) fn stats(&self) -> Stats {
                Stats {
                    $($name: self.$name.value(),)*
                }
            }
        }
    };
}

counters! {
    /// Answers whose head came.
    answered,
    /// Answers that a back end did not finish.
    cut,
    /// Connections to back ends that were opened.
    connected,
    /// Connections that a back end did not accept at once, and that joined its queue.
    queued,
    /// Connections that a back end refused or did not accept in time.
    unreachable,
    /// Requests that were sent again because their connection had been closed.
    repeated,
    /// Requests refused before a back end was asked: malformed, or without a route.
    refused,
    /// Requests that a back end dropped or answered with what is no answer.
    broken,
    /// Requests that no back end answered in time.
    silent,
    /// Requests whose client left or stalled within the body.
    uploads_cut,
    /// Connections that became tunnels.
    tunnels,
}
