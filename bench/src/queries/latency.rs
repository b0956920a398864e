//! Commit-to-client latency, CPU and memory of Tidings and Zero under one workload.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::usage::Usage;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::time::{interval, timeout};

use super::fixture::{Engine, Fixture, LIST_ROWS, TIMEOUT, memory_mib};
use super::node::Node;
use crate::clock;
use crate::report::{Figure, Section};
use crate::spread::Spread;

const CLIENTS: u32 = 100;
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);
const MEASURES: [(&str, &str); 4] = [
    ("commit to client, p50", "ms"),
    ("commit to client, p99", "ms"),
    ("server CPU per commit", "ms"),
    ("server memory", "MiB"),
];

pub(crate) async fn measure(
    binary: &Path,
    is_quick: bool,
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let commits = if is_quick { 20..100 } else { 200..700 };
    let node = Node::install()?;
    let peer = {
        progress("Zero");
        let fixture = Fixture::new(Engine::Postgres, CLIENTS).await?;
        let (zero, _endpoint) = node.zero(fixture.directory.path(), &fixture.url, "zero.mjs")?;
        let clients = Clients::start(&node, "zero", zero.address()).await?;
        clients.measure(&fixture, &zero.pids()?, &commits).await?
    };
    let mut figures = Vec::new();
    for (engine, name) in Engine::ALL {
        progress(name);
        let fixture = Fixture::new(engine, CLIENTS).await?;
        let server = fixture.serve(binary)?;
        let clients = Clients::start(&node, "tidings", server.http()).await?;
        let ours = clients
            .measure(&fixture, server.pid().as_slice(), &commits)
            .await?;
        for (((measure, unit), ours), peer) in MEASURES.into_iter().zip(ours).zip(peer) {
            let figure = Figure::new(format!("{name}, {measure}"), unit, ours);
            match engine {
                Engine::Postgres => figures.extend([
                    figure.aim(peer / 10.0),
                    Figure::new(format!("Zero, {measure}"), unit, peer),
                ]),
                Engine::Sqlite => figures.push(figure),
            }
        }
    }
    Ok(Section {
        title: "Live queries beside Zero",
        file: "query-latency",
        figures,
    })
}

/// A process that runs `bench/clients/main.mjs`.
struct Clients {
    _process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

impl Clients {
    /// Returns when every client has its rows.
    async fn start(node: &Node, product: &str, server: SocketAddr) -> anyhow::Result<Self> {
        let mut command = Command::from(node.command("main.mjs"));
        command.args([product, &format!("http://{server}"), &CLIENTS.to_string()]);
        let mut process = command.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
        let output = BufReader::new(process.stdout.take().context("no stdout")?).lines();
        let mut clients = Self {
            _process: process,
            output,
        };
        let line = clients.next_line().await?;
        ensure!(line == "ready", "unexpected client output: {line}");
        Ok(clients)
    }

    /// Returns the values of [`MEASURES`]. The commits before `commits` warm up.
    async fn measure(
        mut self,
        fixture: &Fixture,
        pids: &[u32],
        commits: &Range<u32>,
    ) -> anyhow::Result<[f64; 4]> {
        let cpu =
            || -> anyhow::Result<Duration> { pids.iter().map(|it| Ok(Usage::of(*it)?.cpu)).sum() };
        self.deliver(fixture, 0..commits.start).await?;
        let before = cpu()?;
        let latencies = self.deliver(fixture, commits.clone()).await?;
        let per_commit = (cpu()? - before) / (commits.end - commits.start);
        let memory = pids
            .iter()
            .map(|it| memory_mib(*it, "smaps_rollup", "Pss:"));
        let [p50, p99, cpu] =
            [latencies.p50(), latencies.p99(), per_commit].map(|it| it.as_secs_f64() * 1e3);
        Ok([p50, p99, cpu, memory.sum::<anyhow::Result<_>>()?])
    }

    /// Commits at a fixed rate, and returns the latencies.
    async fn deliver(&mut self, fixture: &Fixture, commits: Range<u32>) -> anyhow::Result<Spread> {
        let mut ticks = interval(COMMIT_INTERVAL);
        for commit in commits.clone() {
            ticks.tick().await;
            // No row is updated twice, so a server that merges commits still delivers each one.
            let id = commit % CLIENTS * LIST_ROWS + commit / CLIENTS;
            let now = clock::now().as_nanos();
            let update = format!("update todos set title = '@{now}' where id = {id}");
            fixture.execute(&update).await?;
        }
        // The pipe has room for all of these lines.
        let mut latencies = Spread::new();
        for _ in commits {
            latencies.record(Duration::from_nanos(self.next_line().await?.parse()?));
        }
        Ok(latencies)
    }

    async fn next_line(&mut self) -> anyhow::Result<String> {
        let line = timeout(TIMEOUT, self.output.next_line()).await;
        line.context("a client did not receive its rows")??
            .context("the client process exited")
    }
}
