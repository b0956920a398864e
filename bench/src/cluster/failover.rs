//! Sockets on three nodes under steady writes, while one node is killed.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::clients::{Outcome, TOPICS};
use super::{Deployment, NODES, request};
use crate::clock;
use crate::queries::fixture::{Engine, Fixture, LIST_ROWS};
use crate::report::{Figure, Section};
use crate::spread::Spread;

/// The time in which every topic of every source gets one write.
const ROUND: Duration = Duration::from_secs(4);

const CHANNEL: &str = "[channels.room]\nparams = { id = \"int\" }\npolicy = \"true\"\n\
                       events = [\"word\"]\nhistory = 100\n";

/// The process that holds the sockets of one node.
struct Clients {
    process: Child,
    output: Lines<BufReader<ChildStdout>>,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (per_node, rounds) = if is_quick { (300, 3) } else { (10_000, 6) };
    let fixture = Fixture::new(Engine::Postgres, TOPICS).await?;
    let mut deployment = Deployment::start(binary, &(fixture.settings() + CHANNEL))?;
    let resident = |it: &Deployment| it.nodes.iter().map(|it| it.usage().resident_bytes).sum();
    let (nodes, before): (_, u64) = (deployment.addresses(), resident(&deployment));
    let start = |node| Clients::start(&nodes, node, per_node);
    let mut clients = (0..NODES).map(start).collect::<anyhow::Result<Vec<_>>>()?;
    for process in &mut clients {
        process.read_line().await?;
    }
    let grown = resident(&deployment).saturating_sub(before);

    let mut killed = Duration::ZERO;
    let killing = async {
        tokio::time::sleep(ROUND + ROUND / 2).await;
        killed = clock::now();
        deployment.nodes[0].kill();
        Ok(())
    };
    tokio::try_join!(write(&nodes[1..], &fixture, rounds), killing)?;

    let mut outcomes = Vec::new();
    for process in &mut clients {
        let input = process.process.stdin.as_mut().context("stdin is a pipe")?;
        input.write_all(format!("{rounds}\n").as_bytes()).await?;
        for _ in 0..per_node {
            outcomes.push(Outcome::parse(&process.read_line().await?)?);
        }
    }
    let moved = outcomes[..per_node]
        .iter()
        .filter(|it| it.resumed_at > killed);
    ensure!(moved.count() == per_node, "some sockets did not resume");
    Ok(section(&outcomes, killed, grown))
}

/// Writes the round's number and the time to every topic, at a steady rate.
async fn write(nodes: &[SocketAddr], fixture: &Fixture, rounds: u32) -> anyhow::Result<()> {
    for round in 1..=rounds {
        let (began, mut requests) = (Instant::now(), JoinSet::new());
        for topic in 0..TOPICS {
            sleep_until(began + ROUND * topic / TOPICS).await;
            let text = format!("{round} {}", clock::now().as_micros());
            let event = json!({"event": "word", "data": text}).to_string();
            let node = nodes[topic as usize % nodes.len()];
            for path in ["/v1/channels/room?id=", "/v1/holds/"] {
                requests.spawn(request(
                    node,
                    "POST",
                    format!("{path}{topic}"),
                    event.clone(),
                ));
            }
            let id = topic * LIST_ROWS;
            let update = format!("update todos set title = '{text}' where id = {id}");
            fixture.execute(&update).await?;
        }
        // A topic's writes must not overtake each other.
        requests
            .join_all()
            .await
            .into_iter()
            .collect::<anyhow::Result<()>>()?;
    }
    Ok(())
}

fn section(outcomes: &[Outcome], killed: Duration, grown_bytes: u64) -> Section {
    let (mut resumed, mut delays) = (Spread::new(), Spread::new());
    for outcome in outcomes {
        delays.record(outcome.delay_max);
        if outcome.resumed_at > killed {
            resumed.record(outcome.resumed_at - killed);
        }
    }
    let sum = |value: fn(&Outcome) -> u32| outcomes.iter().map(value).map(f64::from).sum();
    let seconds = |name, value: Duration| Figure::new(name, "s", value.as_secs_f64());
    let (sockets, kib) = (outcomes.len() as f64, grown_bytes as f64 / 1024.0);
    Section {
        title: "Cluster: one of three nodes killed under steady writes",
        file: "cluster-failover",
        figures: vec![
            Figure::new("connected", "sockets", sockets),
            Figure::new(
                "resumed",
                "sockets",
                sum(|it| (!it.resumed_at.is_zero()).into()),
            ),
            seconds("kill to resumed, p50", resumed.p50()),
            seconds("kill to resumed, p99", resumed.p99()).aim(10.0),
            seconds("kill to resumed, max", resumed.max()),
            seconds("a socket's longest delay, p50", delays.p50()),
            seconds("a socket's longest delay, p99", delays.p99()).aim(10.0),
            Figure::new(
                "delivered, none missing without a gap",
                "changes",
                sum(|it| it.changes),
            ),
            Figure::new("gaps", "changes", sum(|it| it.gaps)),
            Figure::new("memory per connection", "KiB", kib / sockets),
        ],
    }
}

impl Clients {
    fn start(nodes: &[SocketAddr], first: usize, count: usize) -> anyhow::Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .args(["cluster-clients", &first.to_string(), &count.to_string()])
            .args(nodes.iter().map(ToString::to_string))
            // Each refused connection is an error, and backtraces are expensive.
            .env("RUST_LIB_BACKTRACE", "0")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let output = BufReader::new(process.stdout.take().context("stdout is a pipe")?).lines();
        Ok(Self { process, output })
    }

    async fn read_line(&mut self) -> anyhow::Result<String> {
        self.output
            .next_line()
            .await?
            .context("a client process failed")
    }
}
