//! Conditional appends on three JetStream replicas, beside one JetStream message per append.

use std::path::Path;
use std::time::Duration;

use super::{AGGREGATES_PER_CONNECTION, Connection, Product, ROUNDS, Writer};
use crate::cluster::{Deployment, NODES};
use crate::events::{http, jetstream, millis};
use crate::report::{Figure, Section};
use crate::spread::Spread;

const CONNECTIONS: [u64; 2] = [64, 512];

/// Connections wait through the other product's rounds.
const SETTINGS: &str = "[limits.web]\nhead_timeout_ms = 600000\n";

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let deployment = Deployment::start(binary, SETTINGS)?;
    let (nodes, servers) = (deployment.addresses(), deployment.nats.addresses());
    jetstream::create_stream(servers[0], NODES).await?;
    let (mut numbers, mut figures) = (0_u64.., Vec::new());
    for count in CONNECTIONS {
        let mut products: [Product; 2] = Default::default();
        for number in numbers.by_ref().take(count as usize) {
            let (node, name) = (number as usize % NODES, number.to_string());
            let connections = [
                Connection::Http(http::Appender::connect(nodes[node]).await?),
                Connection::JetStream(jetstream::Publisher::connect(servers[node], &name).await?),
            ];
            for (product, connection) in products.iter_mut().zip(connections) {
                product.writers.push(Writer {
                    connection,
                    number,
                    stride: CONNECTIONS.iter().sum(),
                    expected: vec![0; AGGREGATES_PER_CONNECTION as usize],
                });
            }
        }
        let round = Duration::from_millis(if is_quick { 300 } else { 3_000 });
        for _ in 0..ROUNDS {
            for product in &mut products {
                product.run(round).await?;
            }
        }
        let [rate, floor] = products.each_ref().map(Product::rate);
        let rate = Figure::new(format!("{count} connections, appends"), "/s", rate);
        figures.push(rate.larger_is_better().floor(floor));
        let p99 = |it: Product| millis(it.latencies.as_ref().map(Spread::p99).unwrap_or_default());
        let [p99, floor] = products.map(p99);
        figures.push(Figure::new(format!("{count} connections, p99"), "ms", p99).floor(floor));
    }
    Ok(Section {
        title: "Cluster: appends on three synced replicas, with one message each as the floor",
        file: "cluster-append",
        figures,
    })
}
