//! The delay that Tidings adds to a token, and its CPU time beside `resumable-stream`.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use tempfile::TempDir;
use testkit::process::free_tcp_port;
use testkit::usage::Usage;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Tidings;
use super::client::{Answer, Plan, Producer, Reloads, Service};
use super::model::Script;
use crate::peers::servers::Running;
use crate::peers::{install, programs};
use crate::report::Figure;
use crate::spread::Spread;

const REDIS_PACKAGE: &str = "redis-server=8.8";
const NPM_PACKAGES: [&str; 2] = ["resumable-stream@2.2.13", "redis@6.4.0"];

/// A server whose median delay is above this does not sustain the load. It then writes several
/// tokens at once, which understates its CPU time.
const SUSTAINED_DELAY_MAX: Duration = Duration::from_millis(20);

/// Answers that are open at the same time.
#[derive(Clone, Copy)]
struct Load {
    answers: u32,
    plan: Plan,
}

struct Measured {
    delays: Spread,
    cpu_per_token_us: f64,
}

impl Load {
    fn new(answers: u32, tokens: u32, producer: Producer, reloads: Reloads) -> Self {
        let plan = Plan {
            script: Script::at_50_per_second(tokens),
            producer,
            reloads,
            keep_ms: None,
        };
        Self { answers, plan }
    }

    /// Starts the answers within one second, and measures the processes `pids` until all end.
    async fn run(self, service: &Service, pids: &[u32]) -> anyhow::Result<Measured> {
        let cpu = || -> std::io::Result<Duration> {
            pids.iter().map(|&pid| Ok(Usage::of(pid)?.cpu)).sum()
        };
        let cpu_before = cpu()?;
        let mut answers = JoinSet::new();
        for index in 0..self.answers {
            let service = service.clone();
            // Multiples of the golden ratio spread the tokens evenly over their interval.
            let offset = Duration::from_secs_f64(f64::from(index) * 0.618_033_988_75 % 1.0);
            answers.spawn(async move {
                sleep(offset).await;
                Answer::run(service, self.plan).await
            });
        }
        let answers = answers.join_all().await;
        let cpu_us = (cpu()? - cpu_before).as_secs_f64() * 1e6;
        let mut delays = Spread::new();
        for answer in answers {
            let answer = answer?;
            answer.ensure_undisturbed()?;
            for delay in answer.reader.delays {
                delays.record(delay);
            }
        }
        Ok(Measured {
            delays,
            cpu_per_token_us: cpu_us / f64::from(self.answers * self.plan.script.tokens),
        })
    }
}

impl Measured {
    fn p99_ms(&self) -> f64 {
        self.delays.p99().as_secs_f64() * 1e3
    }
}

pub(super) async fn delay(
    binary: &Path,
    backend: SocketAddr,
    is_quick: bool,
) -> anyhow::Result<Vec<Figure>> {
    let divisor = if is_quick { 10 } else { 1 };
    let tidings = Tidings::start(binary, backend, "")?;
    let mut figures = Vec::new();
    for (name, answers, tokens, producer) in [
        ("Tidings-Resumable", 500, 500, Producer::Header),
        ("API", 100, 250, Producer::Api { batch_len: 1 }),
    ] {
        let load = |producer| {
            Load::new(
                answers / divisor,
                tokens / divisor,
                producer,
                Reloads::Never,
            )
        };
        let backend = Service::at(backend);
        let direct = load(Producer::Header).run(&backend, &[]).await?;
        let pids = [tidings.pid()?];
        let ours = load(producer).run(&tidings.service, &pids).await?;
        let figure = |what, unit, value| Figure::new(format!("{name}, {what}"), unit, value);
        figures.extend([
            figure("answers at once", "", f64::from(answers / divisor)),
            figure("delay, p99", "ms", ours.p99_ms()).floor(direct.p99_ms()),
            figure("added delay, p99", "ms", ours.p99_ms() - direct.p99_ms()).aim(50.0),
            figure("CPU per token", "µs", ours.cpu_per_token_us),
        ]);
    }
    Ok(figures)
}

pub(super) async fn cpu(
    binary: &Path,
    backend: SocketAddr,
    is_quick: bool,
) -> anyhow::Result<Vec<Figure>> {
    let (answers, tokens) = if is_quick { (10, 100) } else { (100, 250) };
    let tidings = Tidings::start(binary, backend, "")?;
    let directory = TempDir::new()?;
    let [node, redis] = start_peer(directory.path(), backend)?;
    let peer = Service::at(node.address());
    let peer_pids = [node.pids()?, redis.pids()?].concat();
    let pids = [tidings.pid()?];
    let mut figures = Vec::new();
    for (name, reloads) in [
        ("first reader", Reloads::Never),
        ("resumed reader", Reloads::Once(5)),
    ] {
        let measure = async |service, pids| {
            // Lets Node.js compile the code that this load runs.
            let warm_up = Load::new(answers, 100, Producer::Header, reloads);
            warm_up.run(service, pids).await?;
            let load = Load::new(answers, tokens, Producer::Header, reloads);
            let measured = load.run(service, pids).await?;
            let median = measured.delays.p50();
            ensure!(
                is_quick || median <= SUSTAINED_DELAY_MAX,
                "{name}: the load is not sustained, with a median delay of {median:?}"
            );
            Ok(measured)
        };
        let ours = measure(&tidings.service, &pids[..]).await?;
        let theirs = measure(&peer, &peer_pids[..]).await?;
        figures.extend([
            Figure::new(
                format!("{name}, CPU per token"),
                "µs",
                ours.cpu_per_token_us,
            )
            .floor(theirs.cpu_per_token_us)
            .aim(theirs.cpu_per_token_us / 3.0),
            Figure::new(format!("{name}, delay, p99"), "ms", ours.p99_ms()).floor(theirs.p99_ms()),
        ]);
    }
    let forwarded = Load::new(answers, tokens, Producer::Forwarded, Reloads::Never);
    let cpu_us = forwarded
        .run(&tidings.service, &pids)
        .await?
        .cpu_per_token_us;
    figures.push(Figure::new("only forwarded, CPU per token", "µs", cpu_us));
    Ok(figures)
}

/// Starts Node.js with `resumable-stream`, and its Redis. The first run installs those two.
fn start_peer(directory: &Path, backend: SocketAddr) -> anyhow::Result<[Running; 2]> {
    let root = std::path::absolute(programs().join("resumable-stream"))?;
    let bin = root.join("env/bin");
    fs::create_dir_all(&root)?;
    if !bin.join("redis-server").exists() {
        let mut create = Command::new("micromamba");
        create.args(["create", "-y", "-p", "./env", "-c", "conda-forge"]);
        install::run(create.arg(REDIS_PACKAGE).current_dir(&root))?;
    }
    if !root.join("node_modules/resumable-stream").exists() {
        let mut npm = Command::new("npm");
        npm.args(["install", "--ignore-scripts", "--no-audit", "--prefix"]);
        install::run(npm.arg(&root).args(NPM_PACKAGES))?;
    }
    let start = |mut command: Command, address: SocketAddr| {
        command.args(["--port", &address.port().to_string()]);
        Running::start(vec![command], &directory.join("log"), address, address)
    };
    let mut command = Command::new(bin.join("redis-server"));
    command.args(["--bind", "127.0.0.1"]).current_dir(directory);
    let redis = start(command, free_tcp_port())?;
    let script = root.join("resumable-stream.mjs");
    fs::write(&script, include_str!("../peers/resumable-stream.mjs"))?;
    let node = tools::catalog::find("node").map_err(anyhow::Error::msg)?;
    let mut command = Command::new(node);
    command.arg(script).env_clear().envs([
        ("NODE_ENV", "production".to_owned()),
        ("BACKEND_URL", format!("http://{backend}")),
        ("REDIS_URL", format!("redis://{}", redis.address())),
    ]);
    Ok([start(command, free_tcp_port())?, redis])
}
