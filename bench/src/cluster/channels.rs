//! One channel with subscribers on three nodes, beside Centrifugo with its NATS broker.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::ensure;
use tempfile::TempDir;
use testkit::nats::Nats;
use testkit::process::ServerProcess;

use super::{Deployment, NODES, millis};
use crate::peers::{self, servers};
use crate::push::{self, Pushed, Shape, Subject};
use crate::report::{Figure, Section};
use crate::tongue::Tongue;
use crate::web;

/// The larger comes first, because memory is measured on fresh servers.
const SHAPES: [Shape; 2] = [
    Shape {
        sockets: 9_000,
        per_second: 2,
        seconds: 8,
    },
    Shape {
        sockets: 900,
        per_second: 50,
        seconds: 6,
    },
];

pub(crate) fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (scratch, nats) = ([(); NODES].map(|()| TempDir::new()), Nats::start(NODES));
    let (mut centrifugo, mut pids) = (Vec::new(), nats.pids());
    for (directory, server) in scratch.into_iter().zip(nats.addresses()) {
        let directory = directory?;
        let node = servers::centrifugo_node(&peers::programs(), directory.path(), Some(server))?;
        pids.extend(node.pids()?);
        centrifugo.push((node, directory));
    }
    let addresses: Vec<_> = centrifugo.iter().map(|it| it.0.address()).collect();
    let peer = subject(pids, &addresses, Tongue::CentrifugoSocket);
    let live = Deployment::start(binary, web::LIMITS)?;
    let kept = Deployment::start(binary, &format!("{}history = 100\n", web::LIMITS))?;
    let [live, kept] = [&live, &kept].map(|it| {
        let nodes = it.nodes.iter().filter_map(ServerProcess::pid);
        subject(
            nodes.chain(it.nats.pids()).collect(),
            &it.addresses(),
            Tongue::Socket,
        )
    });
    let mut figures = Vec::new();
    let shapes = if is_quick { &web::QUICK[..] } else { &SHAPES };
    for (index, shape) in shapes.iter().enumerate() {
        let results = push::race(&[&peer, &live, &kept], *shape)?;
        ensure!(
            results.iter().all(|it| it.delivered >= 1.0),
            "events were lost: {results:?}"
        );
        let mut compare = |measure: &str, unit, value: fn(&Pushed) -> f64| {
            let name = format!(
                "1 to {}, {} a second, {measure}",
                shape.sockets, shape.per_second
            );
            let [peer, live, kept] = [0, 1, 2].map(|it| value(&results[it]));
            figures.push(Figure::new(&name, unit, live).floor(peer).aim(peer));
            figures.push(Figure::new(format!("{name}, with history"), unit, kept).floor(peer));
        };
        compare("CPU per delivery", "µs", |it| {
            millis(it.cpu_per_copy) * 1e3
        });
        compare("p99", "ms", |it| millis(it.p99));
        if index == 0 {
            compare("memory per connection", "KiB", |it| it.idle_kib);
        }
    }
    Ok(Section {
        title: "Cluster: channels over three nodes, with Centrifugo 6.9.1 as the floor",
        file: "cluster-channels",
        figures,
    })
}

/// Subscribers are spread over all `nodes`, and events are published on the first.
fn subject(pids: Vec<u32>, nodes: &[SocketAddr], tongue: Tongue) -> Subject {
    Subject {
        pids,
        address: nodes[0],
        other_nodes: nodes[1..].to_vec(),
        door: nodes[0],
        tongue,
        certificate: None,
    }
}
