//! Starts of a node with an empty disk, while the NATS server that leads its streams is damaged.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use memchr::memmem;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use serde_json::json;
use testkit::nats::Nats;
use testkit::process::ServerProcess;
use tokio::time::{sleep, timeout};

use super::channel_settings;
use super::http::{Connection, load, post};
use crate::cluster::Deployment;
use crate::events::jetstream::Publisher;
use crate::queries::fixture::TIMEOUT;
use crate::report::{Figure, Section};
use crate::soak::resources::visit;

const EVENTS: u64 = 60;
const DAMAGED_EVENT: u64 = 31;

/// The index of the damaged NATS server.
const DAMAGED: usize = 0;

/// A start has failed if the node does not serve both sources by then.
const START_TIMEOUT: Duration = Duration::from_secs(15);
const NATS_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

const AGGREGATE: &str = "/v1/events/acme/orders/1";

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let starts = if is_quick { 5 } else { 100 };
    let mut deployment = Deployment::start(binary, &channel_settings(EVENTS))?;
    let requests = |step| {
        let data = data(step + 1);
        let event = json!({"event": "word", "data": data});
        let append = post(AGGREGATE, json!([{"type": "noted", "data": data}]));
        vec![append, post("/v1/channels/room?id=1", event)]
    };
    load(deployment.nodes[0].http(), 1, EVENTS, requests).await?;
    deployment.nodes.iter_mut().for_each(ServerProcess::kill);
    let streams = damage(&mut deployment.nats)?;

    let node = &mut deployment.nodes[0];
    let mut failures = 0_u32;
    let mut slowest = Duration::ZERO;
    for start in 1..=starts {
        for stream in &streams {
            let elected = timeout(TIMEOUT, elect_damaged(&deployment.nats, stream)).await;
            elected.with_context(|| format!("the damaged server does not lead {stream}"))?;
        }
        fs::remove_dir_all(node.data())?;
        let started = Instant::now();
        node.spawn();
        match check_start(node).await {
            Ok(()) => slowest = slowest.max(started.elapsed()),
            Err(error) => {
                eprintln!("  start {start}: {error:#}");
                failures += 1;
            }
        }
        node.kill();
    }
    Ok(Section {
        title: "Starts with an empty disk, beside a damaged NATS server",
        file: "damaged-replica",
        figures: vec![
            Figure::new("starts", "starts", starts.into()),
            Figure::new("failed or incomplete", "starts", failures.into()).aim(0.0),
            Figure::new("slowest complete start", "s", slowest.as_secs_f64()),
        ],
    })
}

fn data(number: u64) -> String {
    format!("event {number} of {EVENTS}")
}

/// Flips one bit of [`DAMAGED_EVENT`] in each stream of one server. Returns the streams' names.
fn damage(nats: &mut Nats) -> anyhow::Result<Vec<String>> {
    // After a crash, NATS would check its files and could repair them from its peers.
    let pid = Pid::from_raw(nats.pids()[DAMAGED].try_into()?).context("a pid is positive")?;
    kill_process(pid, Signal::INT)?;
    let without_reaping = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
    waitid(WaitId::Pid(pid), without_reaping)?;
    nats.kill(DAMAGED);

    let root = nats.data(DAMAGED).join("jetstream/$G/streams");
    let mut files = Vec::new();
    visit(&root, &mut |path, _| files.push(path.to_owned()));
    files.retain(|path| path.extension().is_some_and(|extension| extension == "blk"));
    let mut streams = Vec::new();
    for path in files {
        let mut bytes = fs::read(&path)?;
        if let Some(offset) = memmem::find(&bytes, data(DAMAGED_EVENT).as_bytes()) {
            bytes[offset] ^= 1;
            fs::write(&path, bytes)?;
            let stream = path.strip_prefix(&root)?.iter().next();
            streams.extend(stream.map(|name| name.to_string_lossy().into_owned()));
        }
    }
    ensure!(streams.len() == 2, "expected two streams: {streams:?}");
    nats.restart(DAMAGED);
    Ok(streams)
}

/// Returns once the damaged server leads `stream`. NATS does not respond during an election.
async fn elect_damaged(nats: &Nats, stream: &str) {
    let address = nats.addresses()[DAMAGED];
    loop {
        match timeout(NATS_TIMEOUT, leads_or_asks_to(address, stream)).await {
            Ok(Ok(true)) => return,
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

/// True if the damaged server leads `stream`. Otherwise it asks the leader to hand over.
async fn leads_or_asks_to(address: SocketAddr, stream: &str) -> anyhow::Result<bool> {
    let name = format!("n{DAMAGED}");
    let mut admin = Publisher::connect(address, "admin").await?;
    let subject = format!("$JS.API.STREAM.INFO.{stream}");
    let is_leader = admin.request(&subject, "", "").await?["cluster"]["leader"] == name;
    if !is_leader {
        let subject = format!("$JS.API.STREAM.LEADER.STEPDOWN.{stream}");
        let body = json!({"placement": {"preferred": name}}).to_string();
        admin.request(&subject, "", &body).await?;
    }
    Ok(is_leader)
}

/// An error response is retried until the deadline. A response that lacks an event is final.
async fn check_start(node: &ServerProcess) -> anyhow::Result<()> {
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        match timeout(START_TIMEOUT, count_events(node)).await? {
            Ok([EVENTS, EVENTS]) => return Ok(()),
            Ok([log, channel]) => anyhow::bail!("the log has {log} events, the channel {channel}"),
            Err(error) if Instant::now() >= deadline => return Err(error),
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// The events of the aggregate, and those of the channel's history.
async fn count_events(node: &ServerProcess) -> anyhow::Result<[u64; 2]> {
    let mut connection = Connection::open(node.http()).await?;
    let aggregate = connection.get(AGGREGATE).await?;
    let history = connection.get("/v1/channels/room/history?id=1").await?;
    let (status, body) = node.admin_get("/readyz")?;
    ensure!(status == 200, "the node is not ready: {body}");
    let lists = [&aggregate["batches"], &history["events"]];
    Ok(lists.map(|list| list.as_array().map_or(0, Vec::len) as u64))
}
