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

/// A server and the process that loads it.
struct Contender {
    pid: u32,
    load: Flock,
}

/// The sums over the turns of one workload on one server.
#[derive(Default)]
struct Totals {
    delivered: f64,
    seconds: f64,
    cpu: Duration,
    p99s_ms: Vec<f64>,
}

pub(crate) fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (topics, turns, turn_ms) = if is_quick {
        (1_000, 1, 200)
    } else {
        (10_000, 7, 1_000)
    };
    let scratch = TempDir::new()?;
    let (tidings, token) = start(binary, scratch.path())?;
    let centrifugo = servers::centrifugo(&peers::programs(), scratch.path())?;
    let pid = tidings.pid().context("the server runs")?;
    let mut contenders = [
        Contender::start(pid, tidings.http(), topics, Some(&token))?,
        Contender::start(centrifugo.pids()?[0], centrifugo.address(), topics, None)?,
    ];
    let mut figures = Vec::new();
    for (workload, batch) in WORKLOADS {
        let mut totals = [Totals::default(), Totals::default()];
        for contender in &mut contenders {
            contender.run_turn(batch, turn_ms, &mut Totals::default())?;
        }
        for _ in 0..turns {
            for (contender, totals) in contenders.iter_mut().zip(&mut totals) {
                contender.run_turn(batch, turn_ms, totals)?;
            }
        }
        totals
            .iter_mut()
            .for_each(|it| it.p99s_ms.sort_by(f64::total_cmp));
        let figure = |name: &str, unit, of: fn(&Totals) -> f64| {
            Figure::new(
                format!("{topics} topics, {workload}, {name}"),
                unit,
                of(&totals[0]),
            )
            .floor(of(&totals[1]))
        };
        let rate = |it: &Totals| it.delivered / it.seconds;
        figures.extend([
            figure("publishes delivered per second", "1/s", rate)
                .aim(2.0 * rate(&totals[1]))
                .larger_is_better(),
            figure("CPU per publish", "µs", |it| {
                it.cpu.as_secs_f64() * 1e6 / it.delivered
            }),
            figure("p99 latency at full load", "ms", |it| {
                it.p99s_ms[it.p99s_ms.len() / 2]
            }),
        ]);
    }
    Ok(Section {
        title: "Many topics with one subscriber each, beside Centrifugo",
        file: "topics",
        figures,
    })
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

impl Contender {
    fn start(
        pid: u32,
        server: SocketAddr,
        topics: usize,
        token: Option<&str>,
    ) -> anyhow::Result<Self> {
        let mut arguments = vec![
            "topics-load".to_owned(),
            server.to_string(),
            topics.to_string(),
        ];
        arguments.extend(token.map(|token| format!("--tidings-token={token}")));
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
