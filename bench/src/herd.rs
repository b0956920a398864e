//! The part of the herd: tens of thousands of sockets whose servers are killed and started again.
//!
//! A process may hold 20,000 files here, so the sockets are spread over three nodes and as many
//! processes of clients. All share the cores of one machine, so the times are those of the machine
//! as much as of the server. Each process checks for its node that nobody missed a change unsaid.

mod flock;
pub(crate) mod link;

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use testkit::process::ServerProcess;
use testkit::usage::Usage;

use crate::clock;
use crate::report::{Figure, Section};
use crate::spread::Spread;

pub(crate) use flock::flock;

const NODES: u8 = 3;

/// A process of the harness that runs the clients of one server.
pub(crate) struct Flock {
    process: Child,
    output: BufReader<ChildStdout>,
}

impl Flock {
    /// The arguments for plain clients of `server`, whose addresses have `network` as third byte.
    pub(crate) fn arguments(server: SocketAddr, clients: usize, network: u8) -> Vec<String> {
        vec![
            "flock".to_owned(),
            server.to_string(),
            clients.to_string(),
            network.to_string(),
        ]
    }

    pub(crate) fn spawn(arguments: &[String]) -> anyhow::Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(arguments)
            // Every refused dial is an error, and tens of thousands of traces are work.
            .env("RUST_LIB_BACKTRACE", "0")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = process.stdout.take().context("the output is a pipe")?;
        Ok(Self {
            process,
            output: BufReader::new(output),
        })
    }

    pub(crate) fn send(&mut self, line: &str) -> anyhow::Result<()> {
        let input = self.process.stdin.as_mut().context("the input is a pipe")?;
        Ok(writeln!(input, "{line}")?)
    }

    pub(crate) fn line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        ensure!(!line.is_empty(), "the client process failed");
        Ok(line.trim_end().to_owned())
    }

    pub(crate) fn cpu(&self) -> anyhow::Result<Duration> {
        Ok(Usage::of(self.process.id())?.cpu)
    }

    pub(crate) fn wait_until_subscribed(&mut self) -> anyhow::Result<()> {
        self.line().map(drop)
    }

    pub(crate) fn announce_kill(&mut self, at: Duration) -> anyhow::Result<()> {
        self.send(&at.as_nanos().to_string())
    }

    /// Returns the time from the kill until each client was subscribed again.
    pub(crate) fn wait_until_resubscribed(&mut self) -> anyhow::Result<Spread> {
        let mut times = Spread::new();
        for millis in self.line()?.split(' ') {
            times.record(Duration::from_millis(millis.parse()?));
        }
        Ok(times)
    }

    /// Fails if a client missed a write without a gap. Returns the clients' counters.
    pub(crate) fn verify(&mut self) -> anyhow::Result<[u64; 6]> {
        self.send("verify")?;
        let mut counters = [0; 6];
        for (counter, number) in counters.iter_mut().zip(self.line()?.split(' ')) {
            *counter = number.parse()?;
        }
        Ok(counters)
    }
}

impl Drop for Flock {
    fn drop(&mut self) {
        let _gone_already = self.process.kill();
        let _status = self.process.wait();
    }
}

/// Kills all nodes under `sockets` sockets and measures the return.
pub(crate) fn herd(
    binary: &Path,
    sockets: usize,
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let data = TempDir::new()?;
    let binary = binary.to_str().context("the binary's path is UTF-8")?;
    let start = |node| {
        let world = data.path().join(format!("world-{node}"));
        ServerProcess::start(binary, &world, &["--dev"])
    };
    let mut nodes: Vec<ServerProcess> = (0..NODES).map(start).collect();
    let each = sockets.div_ceil(usize::from(NODES));
    let flocks = nodes.iter().zip(1..);
    let mut flocks = flocks
        .map(|(node, network)| Flock::spawn(&Flock::arguments(node.http(), each, network)))
        .collect::<anyhow::Result<Vec<_>>>()?;
    let (ready, back, sums) = kill_and_restart(&mut nodes, &mut flocks, progress)?;
    Ok(section(each * usize::from(NODES), ready, &back, sums))
}

/// Kills and restarts `nodes` once their clients have subscribed. Returns the time until the nodes
/// are ready, the times until each client has resubscribed, and the sums of the clients' counters.
fn kill_and_restart(
    nodes: &mut [ServerProcess],
    flocks: &mut [Flock],
    progress: &dyn Fn(&str),
) -> anyhow::Result<(Duration, Spread, [u64; 6])> {
    for flock in &mut *flocks {
        flock.wait_until_subscribed()?;
    }
    progress("gathered; all nodes are killed");
    let killed = clock::now();
    for flock in &mut *flocks {
        flock.announce_kill(killed)?;
    }
    nodes.iter().for_each(|node| node.signal("KILL"));
    nodes.iter_mut().for_each(ServerProcess::kill);
    nodes.iter_mut().for_each(ServerProcess::spawn);
    nodes.iter_mut().for_each(ServerProcess::wait_until_ready);
    let ready = clock::now() - killed;
    let mut back = Spread::new();
    for flock in &mut *flocks {
        back.merge(&flock.wait_until_resubscribed()?);
    }
    progress("all are back; the last change is told");
    let mut sums = [0_u64; 6];
    for flock in &mut *flocks {
        for (sum, counter) in sums.iter_mut().zip(flock.verify()?) {
            *sum += counter;
        }
    }
    for node in nodes {
        // A write that was cut short is set aside at the next start.
        testkit::server_log::assert_quiet(&node.log(), &["quarantined"]);
    }
    Ok((ready, back, sums))
}

fn section(sockets: usize, ready: Duration, back: &Spread, sums: [u64; 6]) -> Section {
    let [dials, shed, gaps, repeats, commits, owed] = sums.map(|sum| sum as f64);
    let seconds = |name, value: Duration| Figure::new(name, "s", value.as_secs_f64());
    let a_client = |name, sum: f64| Figure::new(name, "a client", sum / sockets as f64);
    Section {
        title: "A herd after the death of its servers",
        file: "herd",
        figures: vec![
            Figure::new("sockets on three nodes", "sockets", sockets as f64),
            seconds("all nodes accept again", ready),
            seconds("a client follows again, p50", back.p50()).aim(10.0),
            seconds("a client follows again, p99", back.p99()).aim(25.0),
            seconds("a client follows again, max", back.max()),
            a_client("dials", dials),
            a_client("dials shed before any question", shed),
            a_client("gaps told", gaps),
            a_client("changes told twice", repeats),
            Figure::new("changes written", "changes", commits),
            Figure::new("changes owed and told, over all clients", "changes", owed),
        ],
    }
}
