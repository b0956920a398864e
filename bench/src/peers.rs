//! Fan-out on other servers and on Tidings, in alternating turns with the same subscribers.

pub(crate) mod install;
pub(crate) mod servers;

use std::path::{Path, PathBuf};

use anyhow::ensure;
use tempfile::TempDir;

use crate::push::{self, Pushed, Shape};
use crate::report::{Figure, Section};
use crate::tongue::Tongue;
use crate::web::{self, Ours};
use servers::Running;

/// Where the programs of peers are kept from one run to the next.
pub(crate) fn programs() -> PathBuf {
    crate::target_dir().join("peers")
}

/// One workload on one peer.
struct Comparison {
    name: &'static str,
    start: fn(&Path, &Path) -> anyhow::Result<Running>,
    /// The protocols of the peer and of Tidings.
    protocols: [Tongue; 2],
    shape: Shape,
}

const THOUSAND: Shape = web::SHAPES[0];
pub(crate) const TEN_THOUSAND: Shape = web::SHAPES[1];

/// Each peer gets a load that it keeps up with on two cores. An overloaded server writes several
/// events at once, which would understate its CPU per delivery.
const COMPARISONS: [Comparison; 5] = [
    Comparison {
        name: "Centrifugo 6.9.1, WebSocket",
        start: servers::centrifugo,
        protocols: [Tongue::CentrifugoSocket, Tongue::Socket],
        shape: TEN_THOUSAND,
    },
    Comparison {
        name: "Pushpin 1.36, held streams",
        start: servers::pushpin,
        protocols: [Tongue::Held, Tongue::Held],
        shape: TEN_THOUSAND,
    },
    Comparison {
        name: "nats-server 2.15, TCP",
        start: servers::nats,
        protocols: [Tongue::Nats, Tongue::Socket],
        shape: TEN_THOUSAND,
    },
    Comparison {
        name: "Centrifugo 6.9.1, SSE",
        start: servers::centrifugo,
        protocols: [Tongue::CentrifugoSse, Tongue::Sse],
        shape: THOUSAND,
    },
    Comparison {
        name: "Durable Streams, SSE",
        start: servers::durable,
        protocols: [Tongue::Durable, Tongue::Sse],
        shape: THOUSAND,
    },
];

/// The peer is the floor of each figure. A peer that cannot be installed or started is reported
/// and has no figures; the part fails if Tidings loses an event.
pub(crate) fn measure(
    binary: &Path,
    is_quick: bool,
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let mut figures = Vec::new();
    for comparison in &COMPARISONS {
        progress(comparison.name);
        let scratch = TempDir::new()?;
        let peer = match (comparison.start)(&programs(), scratch.path()) {
            Ok(peer) => peer,
            Err(error) => {
                progress(&format!(
                    "warning: {} is not measured: {error:#}",
                    comparison.name
                ));
                continue;
            }
        };
        let shape = if is_quick {
            web::QUICK[0]
        } else {
            comparison.shape
        };
        let ([peer_protocol, protocol], ours) = (comparison.protocols, Ours::start(binary, false)?);
        let subjects = [&peer.subject(peer_protocol)?, &ours.subject(protocol)?];
        let results = push::race(&subjects, shape)?;
        let name = format!("{}, {} connections", comparison.name, shape.sockets);
        ensure!(results[1].delivered >= 1.0, "{name}: Tidings lost events");
        let figure = |measure: &str, unit, of: fn(&Pushed) -> f64| {
            Figure::new(format!("{name}, {measure}"), unit, of(&results[1])).floor(of(&results[0]))
        };
        figures.extend([
            figure("CPU per delivery", "µs", |it| {
                it.cpu_per_copy.as_secs_f64() * 1e6
            }),
            figure("p50", "ms", |it| it.p50.as_secs_f64() * 1e3),
            figure("p99", "ms", |it| it.p99.as_secs_f64() * 1e3),
            figure("memory per connection", "KiB", |it| it.idle_kib),
            figure("events delivered", "%", |it| it.delivered * 100.0).larger_is_better(),
        ]);
    }
    Ok(Section {
        title: "Fan-out, with a peer as the floor",
        file: "peers",
        figures,
    })
}
