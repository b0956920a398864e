//! Conditional appends over the network, beside a Postgres table, JetStream and bare hyper.

pub(crate) mod replicated;

use std::path::Path;
use std::time::{Duration, Instant};

use testkit::postgres::Cluster;
use testkit::process::ServerProcess;
use tokio::task::JoinSet;
use tokio_postgres::{NoTls, Statement};

use super::{PAYLOAD, bare, http, jetstream, millis};
use crate::report::{Figure, Section};
use crate::spread::Spread;

const CONNECTIONS: u64 = 64;

/// About 10,000 in all. Each has one writer, so no append conflicts.
const AGGREGATES_PER_CONNECTION: u64 = 160;

/// The products take turns, so that a change in the machine's speed affects them all.
const ROUNDS: u32 = 3;

enum Connection {
    Http(http::Appender),
    Postgres(tokio_postgres::Client, Statement),
    JetStream(jetstream::Publisher),
}

struct Writer {
    connection: Connection,
    number: u64,
    /// The distance between the ids of its aggregates: the number of writers.
    stride: u64,
    /// What the next append to each of its aggregates expects.
    expected: Vec<u64>,
}

#[derive(Default)]
struct Product {
    writers: Vec<Writer>,
    appends: u64,
    elapsed: Duration,
    latencies: Option<Spread>,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let scratch = tempfile::tempdir()?;
    let (_nats, nats) = jetstream::start(scratch.path()).await?;
    let cluster = durable_postgres();
    // Connections wait through the other products' rounds.
    let config = scratch.path().join("tidings.toml");
    std::fs::write(&config, "[limits.web]\nhead_timeout_ms = 600000\n")?;
    let flags = ["--dev", "--config", &config.to_string_lossy()];
    let server = ServerProcess::start(
        &binary.to_string_lossy(),
        &scratch.path().join("data"),
        &flags,
    );
    let no_op = bare::empty()?;
    let syncing = bare::syncing()?;
    let appending = bare::appending()?;
    let mut products: [Product; 6] = Default::default();
    for number in 0..CONNECTIONS {
        let connections = [
            Connection::Http(http::Appender::connect(server.http()).await?),
            connect_postgres(&cluster).await?,
            Connection::JetStream(jetstream::Publisher::connect(nats, &number.to_string()).await?),
            Connection::Http(http::Appender::connect(no_op.address).await?),
            Connection::Http(http::Appender::connect(syncing.address).await?),
            Connection::Http(http::Appender::connect(appending.address).await?),
        ];
        for (product, connection) in products.iter_mut().zip(connections) {
            let expected = vec![0; AGGREGATES_PER_CONNECTION as usize];
            product.writers.push(Writer {
                connection,
                number,
                stride: CONNECTIONS,
                expected,
            });
        }
    }
    for _ in 0..ROUNDS {
        for product in &mut products {
            product
                .run(Duration::from_millis(if is_quick { 500 } else { 3_000 }))
                .await?;
        }
    }
    let postgres = format!(
        "Postgres {}",
        cluster
            .sql("show server_version")
            .split(' ')
            .next()
            .unwrap_or_default()
    );
    Ok(Section {
        title: "Event log: appends over 64 connections",
        file: "events-append",
        figures: figures(&products, &postgres),
    })
}

fn figures(products: &[Product; 6], postgres: &str) -> Vec<Figure> {
    let [tidings, baseline, _, no_op, syncing, appending] = products.each_ref().map(Product::rate);
    let mut figures = Vec::new();
    for (product, name) in products.iter().zip(["Tidings", postgres, jetstream::NAME]) {
        let rate = Figure::new(format!("{name}, appends"), "/s", product.rate()).larger_is_better();
        figures.push(if figures.is_empty() {
            rate.floor(baseline)
        } else {
            rate
        });
        let p99 = product
            .latencies
            .as_ref()
            .map(Spread::p99)
            .unwrap_or_default();
        figures.push(Figure::new(format!("{name}, p99"), "ms", millis(p99)));
    }
    let rate = |name, value| Figure::new(name, "/s", value).larger_is_better();
    figures.extend([
        rate("hyper with an empty handler", no_op),
        rate("hyper with only a group commit", syncing),
        rate("Tidings beside hyper with only a group commit", tidings).floor(syncing),
        rate("Tidings beside hyper with a checked append", tidings).floor(appending),
    ]);
    figures
}

impl Product {
    async fn run(&mut self, duration: Duration) -> anyhow::Result<()> {
        let began = Instant::now();
        let run = |writer: Writer| writer.run(began + duration);
        let tasks: JoinSet<_> = self.writers.drain(..).map(run).collect();
        for result in tasks.join_all().await {
            let (writer, appends, latencies) = result?;
            self.writers.push(writer);
            self.appends += appends;
            self.latencies
                .get_or_insert_with(Spread::new)
                .merge(&latencies);
        }
        self.elapsed += began.elapsed();
        Ok(())
    }

    fn rate(&self) -> f64 {
        self.appends as f64 / self.elapsed.as_secs_f64()
    }
}

impl Writer {
    async fn run(mut self, until: Instant) -> anyhow::Result<(Self, u64, Spread)> {
        let (mut appends, mut latencies) = (0, Spread::new());
        while Instant::now() < until {
            let began = Instant::now();
            let index = appends % AGGREGATES_PER_CONNECTION;
            let (id, expected) = (
                index * self.stride + self.number,
                &mut self.expected[index as usize],
            );
            *expected = self.connection.append(id, *expected).await?;
            latencies.record(began.elapsed());
            appends += 1;
        }
        Ok((self, appends, latencies))
    }
}

impl Connection {
    /// Returns what the next append to `id` must expect.
    async fn append(&mut self, id: u64, expected: u64) -> anyhow::Result<u64> {
        match self {
            Self::Http(appender) => appender.append(id, expected).await?,
            Self::Postgres(client, insert) => {
                let (name, version) = (format!("acme/orders/{id}"), expected as i64 + 1);
                client
                    .execute(insert, &[&name, &version, &*PAYLOAD])
                    .await?;
            }
            Self::JetStream(publisher) => return publisher.append(id, expected).await,
        }
        Ok(expected + 1)
    }
}

fn durable_postgres() -> Cluster {
    let mut cluster = Cluster::start();
    cluster.write_file(
        "postgresql.conf",
        "fsync = on\nsynchronous_commit = on\nshared_buffers = 512MB\n",
    );
    cluster.restart();
    cluster.sql(
        "create table events (position bigserial primary key, aggregate text not null,
             version bigint not null, type text not null, data text not null,
             at timestamptz not null default now(), unique (aggregate, version))",
    );
    cluster
}

async fn connect_postgres(cluster: &Cluster) -> anyhow::Result<Connection> {
    let (client, driver) = tokio_postgres::connect(&cluster.url(), NoTls).await?;
    tokio::spawn(driver);
    let insert = "insert into events (aggregate, version, type, data) values ($1, $2, 'noted', $3)";
    let insert = client.prepare(insert).await?;
    Ok(Connection::Postgres(client, insert))
}
