//! Limits whose defaults follow the machine's memory and open-file limit.
//!
//! Each limit assumes that its kind of client has the whole memory budget. Under a mixed load, the
//! budget itself (`limits.memory_bytes`) rejects new clients first.

use super::Settings;

/// Memory per client: the measurements in `bench/results`, with room for buffers.
const QUIC_CONNECTION_BYTES: u64 = 48 << 10;
const HTTP_CONNECTION_BYTES: u64 = 4 << 10;
const SUBSCRIPTION_BYTES: u64 = 2 << 10;

/// An allowance for a channel topic: its roster, its cohort and one subscription.
const TOPIC_BYTES: u64 = 8 << 10;

/// The memory budget where the system does not report its memory.
const ASSUMED_MEMORY_BYTES: u64 = 2 << 30;

/// The default sizes of buffers and caches are for this budget. They shrink with a smaller one.
const FULL_BUFFERS_MEMORY_BYTES: u64 = 2 << 30;

/// The least that the settings accept for the buffers of responses.
const BUFFER_BYTES_MIN: usize = 4 << 20;

/// The range of a limit that is derived from memory.
const DERIVED_MIN: u64 = 1 << 10;
const DERIVED_MAX: u64 = 1 << 30;

/// Files kept for storage, databases, outgoing requests and the admin listeners, unless that is
/// more than a quarter of the limit.
const RESERVED_FILES_MAX: u64 = 1 << 10;

/// The resources of the process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    /// The memory budget; 0 if it is unknown.
    pub(crate) memory_bytes: u64,
    /// The soft limit on open files.
    pub(crate) open_files: u64,
}

impl Capacity {
    /// The HTTP connections that this machine can hold.
    pub(crate) fn connections(self) -> usize {
        self.fitting(HTTP_CONNECTION_BYTES).min(self.sockets())
    }

    /// The open files that clients may use.
    pub(crate) fn sockets(self) -> usize {
        let reserved = RESERVED_FILES_MAX.min(self.open_files / 4);
        (self.open_files - reserved).clamp(1, DERIVED_MAX) as usize
    }

    /// How many items of `bytes` fit in the memory budget.
    fn fitting(self, bytes: u64) -> usize {
        let budget = match self.memory_bytes {
            0 => ASSUMED_MEMORY_BYTES,
            budget => budget,
        };
        (budget / bytes).clamp(DERIVED_MIN, DERIVED_MAX) as usize
    }
}

impl Settings {
    fn shrink_buffers(&mut self, capacity: Capacity) {
        let budget = capacity.memory_bytes;
        if !(1..FULL_BUFFERS_MEMORY_BYTES).contains(&budget) {
            return;
        }
        let channels = &mut self.channel_limits;
        for (key, bytes) in [
            ("holds.finite_bytes", &mut self.holds.finite.finite_bytes),
            ("holds.replay_bytes", &mut self.holds.limits.replay_bytes),
            ("limits.channels.history_bytes", &mut channels.history_bytes),
            (
                "limits.channels.overflow_bytes",
                &mut channels.overflow_bytes,
            ),
            ("limits.mark.answer_bytes", &mut self.limits.answer_bytes),
            ("limits.web.answer_bytes", &mut self.web_limits.answer_bytes),
            ("relay.cache_bytes", &mut self.relay.cache_bytes),
        ] {
            if !self.configured.contains(key) {
                let shrunk = *bytes as u64 * budget / FULL_BUFFERS_MEMORY_BYTES;
                *bytes = (shrunk as usize).max(BUFFER_BYTES_MIN);
            }
        }
    }

    /// Derives the limits that are not configured. Returns a warning if a configured number of
    /// connections had to be lowered.
    pub(crate) fn fit_to(&mut self, capacity: Capacity) -> Option<String> {
        self.shrink_buffers(capacity);
        let derive = |key: &str, limit: &mut usize, value: usize| {
            if !self.configured.contains(key) {
                *limit = value;
            }
        };
        let (quic, web, sockets) = (&mut self.limits, &mut self.web_limits, capacity.sockets());
        let subscriptions = capacity.fitting(SUBSCRIPTION_BYTES);
        let quic_connections = capacity.fitting(QUIC_CONNECTION_BYTES);
        derive(
            "limits.mark.connections",
            &mut quic.connections,
            quic_connections,
        );
        derive("limits.mark.watches", &mut quic.watches, subscriptions);
        derive(
            "limits.web.streams",
            &mut web.streams.streams,
            subscriptions,
        );
        let subscribers = &mut self.events.limits.subscribers;
        derive("limits.events.subscribers", subscribers, subscriptions);
        let (channels, topics) = (&mut self.channel_limits, capacity.fitting(TOPIC_BYTES));
        let topics = topics.max(channels::limits::NODE_TOPICS_DEFAULT);
        derive("limits.channels.topics", &mut channels.topics, topics);
        derive("limits.channels.histories", &mut channels.histories, topics);

        // A proxied request also has a socket to its backend.
        let for_backends = if self.front.to.is_empty() {
            0
        } else {
            sockets / 4
        };
        let connections = capacity.connections().min(sockets - for_backends);
        derive("limits.web.connections", &mut web.connections, connections);
        let requested = web.connections;
        web.connections = requested.min(sockets);
        let per_address = &mut web.connections_per_address;
        derive(
            "limits.web.connections_per_address",
            per_address,
            web.connections,
        );
        (requested > sockets).then(|| {
            format!(
                "limits.web.connections is lowered from {requested} to {sockets}, because the \
                 open-file limit is {}; raise it with `ulimit -n`, `LimitNOFILE` or `--ulimit`",
                capacity.open_files
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_follow_memory_and_open_files() {
        for (memory_bytes, open_files, expected) in [
            (384 << 20, 1 << 20, [8_192, 196_608, 98_304]),
            (12 << 30, 65_536, [262_144, 6_291_456, 64_512]),
            (0, 1_024, [43_690, 1_048_576, 768]),
            (1, 1, [1_024, 1_024, 1]),
            (u64::MAX, u64::MAX, [1 << 30; 3]),
        ] {
            let mut settings = Settings::default();
            let capacity = Capacity {
                memory_bytes,
                open_files,
            };
            assert_eq!(settings.fit_to(capacity), None);
            let (quic, web) = (&settings.limits, &settings.web_limits);
            assert_eq!([quic.connections, quic.watches, web.connections], expected);
            assert_eq!(web.connections_per_address, web.connections);
            assert_eq!((quic.check(), web.check()), (Ok(()), Ok(())));
        }
    }
}
