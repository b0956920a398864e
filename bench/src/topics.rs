//! Publishes per second to many topics with one WebSocket subscriber each, beside Centrifugo.

pub(crate) mod load;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use testkit::process::ServerProcess;
use testkit::usage::Usage;

use crate::herd::Flock;
use crate::peers::{self, servers};
use crate::report::{Figure, Section};

/// All subscribers have the same address.
const CONFIG: &str = r#"
[limits.web]
accepts_per_second = 0
[limits.channels]
topics_per_user = 10000
[channels.bench]
params = { id = "int" }
policy = "true"
events = ["word"]
"#;

/// The name of each workload, and its events per request.
const WORKLOADS: [(&str, usize); 2] = [
    ("one event per request", 1),
    ("100 events per request", 100),
];

/// The number of topics, and the turns of each server in one workload.
#[derive(Clone, Copy)]
pub(crate) struct Size {
    pub(crate) topics: usize,
    turns: usize,
    turn_ms: u64,
}

/// A server and the process that loads it.
pub(crate) struct Contender {
    pid: u32,
    load: Flock,
}

/// The sums over the turns of one workload on one server.
#[derive(Default)]
pub(crate) struct Totals {
    delivered: f64,
    seconds: f64,
    cpu: Duration,
    p99s_ms: Vec<f64>,
}

pub(crate) fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let size = Size::new(is_quick);
    let scratch = TempDir::new()?;
    let (tidings, token) = start(binary, scratch.path())?;
    let centrifugo = servers::centrifugo(&peers::programs(), scratch.path())?;
    let pid = tidings.pid().context("the server runs")?;
    let flag = format!("--tidings-token={token}");
    let mut contenders = [
        Contender::start(pid, tidings.http(), size, Some(&flag))?,
        Contender::start(centrifugo.pids()?[0], centrifugo.address(), size, None)?,
    ];
    let mut figures = Vec::new();
    for (workload, batch) in WORKLOADS {
        let totals = alternate(&mut contenders, batch, size)?;
        let figure = |name: &str, unit, of: fn(&Totals) -> f64| {
            let name = format!("{} topics, {workload}, {name}", size.topics);
            Figure::new(name, unit, of(&totals[0])).floor(of(&totals[1]))
        };
        figures.extend([
            figure("publishes delivered per second", "1/s", Totals::rate)
                .aim(2.0 * totals[1].rate())
                .larger_is_better(),
            figure("CPU per publish", "µs", Totals::cpu_per_event_us),
            figure("p99 latency at full load", "ms", Totals::median_p99_ms),
        ]);
    }
    Ok(Section {
        title: "Many topics with one subscriber each, beside Centrifugo",
        file: "topics",
        figures,
    })
}

/// Loads both servers in turns, after one to warm up, with `batch` events per request.
pub(crate) fn alternate(
    contenders: &mut [Contender; 2],
    batch: usize,
    size: Size,
) -> anyhow::Result<[Totals; 2]> {
    let mut totals = [Totals::default(), Totals::default()];
    for contender in contenders.iter_mut() {
        contender.run_turn(batch, size.turn_ms, &mut Totals::default())?;
    }
    for _ in 0..size.turns {
        for (contender, totals) in contenders.iter_mut().zip(&mut totals) {
            contender.run_turn(batch, size.turn_ms, totals)?;
        }
    }
    Ok(totals)
}

/// Starts Tidings, and returns it with a backend's token.
fn start(binary: &Path, scratch: &Path) -> anyhow::Result<(ServerProcess, String)> {
    let (config, data) = (scratch.join("tidings.toml"), scratch.join("data"));
    std::fs::write(&config, CONFIG)?;
    let added = Command::new(binary)
        .args(["token", "add", "--publish", "/.channels/bench", "--data"])
        .arg(&data)
        .output()?;
    ensure!(
        added.status.success(),
        "{}",
        String::from_utf8_lossy(&added.stderr)
    );
    let binary = binary.to_str().context("the binary's path is UTF-8")?;
    let arguments = ["--config", config.to_str().context("the path is UTF-8")?];
    let token = String::from_utf8(added.stdout)?.trim().to_owned();
    Ok((ServerProcess::start(binary, &data, &arguments), token))
}

impl Size {
    pub(crate) fn new(is_quick: bool) -> Self {
        let (topics, turns, turn_ms) = if is_quick {
            (1_000, 1, 200)
        } else {
            (10_000, 7, 1_000)
        };
        Self {
            topics,
            turns,
            turn_ms,
        }
    }
}

impl Totals {
    /// Events delivered per second.
    pub(crate) fn rate(&self) -> f64 {
        self.delivered / self.seconds
    }

    pub(crate) fn cpu_per_event_us(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.delivered
    }

    pub(crate) fn median_p99_ms(&self) -> f64 {
        let mut p99s_ms = self.p99s_ms.clone();
        p99s_ms.sort_by(f64::total_cmp);
        p99s_ms[p99s_ms.len() / 2]
    }
}

impl Contender {
    /// `flag` selects the protocol of [`load`].
    pub(crate) fn start(
        pid: u32,
        server: SocketAddr,
        size: Size,
        flag: Option<&str>,
    ) -> anyhow::Result<Self> {
        let mut arguments = vec![
            "topics-load".to_owned(),
            server.to_string(),
            size.topics.to_string(),
        ];
        arguments.extend(flag.map(str::to_owned));
        let mut load = Flock::spawn(&arguments)?;
        load.line()?;
        Ok(Self { pid, load })
    }

    fn run_turn(&mut self, batch: usize, millis: u64, totals: &mut Totals) -> anyhow::Result<()> {
        let before = Usage::of(self.pid)?.cpu;
        self.load.send(&format!("[{batch},{millis}]"))?;
        let [delivered, seconds, p99_ms]: [f64; 3] = serde_json::from_str(&self.load.line()?)?;
        totals.cpu += Usage::of(self.pid)?.cpu.saturating_sub(before);
        totals.delivered += delivered;
        totals.seconds += seconds;
        totals.p99s_ms.push(p99_ms);
        Ok(())
    }
}
