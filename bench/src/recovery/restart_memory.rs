//! The peak memory of a restart, beside that of the server that wrote the data, for each source.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use hyper::{Method, Request};
use serde_json::{Value, json};
use testkit::process::ServerProcess;
use tokio::time::sleep;

use super::http::{Connection, load, post, request};
use super::{DATA, channel_settings};
use crate::pusher::protocol::{APP_ID, APP_KEY, APP_SECRET, Trigger, signed_target};
use crate::queries::fixture::{memory_mib, serve};
use crate::report::{Figure, Section};

const RATIO_MAX: f64 = 1.25;

/// `--quick` divides the steps by this.
const QUICK_DIVISOR: u64 = 100;

/// The time for work that a server continues after its load or its start.
const SETTLE: Duration = Duration::from_secs(2);

/// The channels or topics that receive all publications.
const TOPICS: u64 = 10;
const BATCH_LEN: usize = 1_000;

struct Workload {
    name: &'static str,
    connections: usize,
    steps: u64,
    requests: fn(u64) -> Vec<Request<String>>,
    /// A target that reads what the first step has written.
    probe: fn() -> String,
    /// The JSON pointer to the part of its response that must survive the restart.
    pointer: &'static str,
}

const WORKLOADS: [Workload; 7] = [
    Workload {
        name: "held streams",
        connections: 8,
        steps: 1_000,
        requests: hold_batch,
        probe: || "/v1/holds/0".into(),
        pointer: "/id",
    },
    Workload {
        name: "held streams with also",
        connections: 64,
        steps: 10_000,
        requests: hold_event_on_50_channels,
        probe: || "/v1/holds/0".into(),
        pointer: "/id",
    },
    Workload {
        name: "finite streams",
        connections: 8,
        steps: 5_000,
        requests: finite_stream,
        probe: || "/v1/holds/answer-0".into(),
        pointer: "/state",
    },
    Workload {
        name: "channels",
        connections: 8,
        steps: 1_000,
        requests: channel_batch,
        probe: || "/v1/channels/room/history?id=0".into(),
        pointer: "/events",
    },
    Workload {
        name: "Pusher",
        connections: 64,
        steps: 200_000,
        requests: cached_trigger,
        probe: || signed_target("GET", "channels/cache-0", "info=cache"),
        pointer: "/cache/data",
    },
    Workload {
        name: "event log",
        connections: 8,
        steps: 10_000,
        requests: atomic_append,
        probe: || "/v1/events/acme/orders/0".into(),
        pointer: "/batches",
    },
    Workload {
        name: "documents",
        connections: 8,
        steps: 5_000,
        requests: document_versions,
        probe: || "/v1/documents/notes/0/".into(),
        pointer: "/entries",
    },
];

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let mut figures = Vec::new();
    for workload in &WORKLOADS {
        eprintln!("  {}", workload.name);
        let measured = workload.measure(binary, is_quick).await;
        figures.extend(measured.context(workload.name)?);
    }
    Ok(Section {
        title: "The peak memory of a restart, with that of the running server as the floor",
        file: "restart-memory",
        figures,
    })
}

impl Workload {
    async fn measure(&self, binary: &Path, is_quick: bool) -> anyhow::Result<[Figure; 3]> {
        let directory = tempfile::tempdir()?;
        let pusher =
            format!("[pusher.shop]\nid = '{APP_ID}'\nkey = '{APP_KEY}'\nsecret = '{APP_SECRET}'");
        let mut server = serve(binary, directory.path(), &(channel_settings(50) + &pusher))?;
        let steps = self.steps / if is_quick { QUICK_DIVISOR } else { 1 };
        load(server.http(), self.connections, steps, self.requests).await?;
        let before = self.read(&server).await?;
        let running_mib = settled_peak_mib(&server).await?;

        server.kill();
        let started = Instant::now();
        server.restart();
        let after = self.read(&server).await?;
        let seconds = started.elapsed().as_secs_f64();
        ensure!(after == before, "the restart changed {before} to {after}");
        let restart_mib = settled_peak_mib(&server).await?;
        let name = |figure: &str| format!("{}, {figure}", self.name);
        Ok([
            Figure::new(name("peak"), "MiB", restart_mib).floor(running_mib),
            Figure::new(name("ratio"), "×", restart_mib / running_mib).aim(RATIO_MAX),
            Figure::new(name("start to first read"), "s", seconds),
        ])
    }

    async fn read(&self, server: &ServerProcess) -> anyhow::Result<Value> {
        let mut connection = Connection::open(server.http()).await?;
        let response = connection.get(&(self.probe)()).await?;
        let value = response.pointer(self.pointer);
        let value = value.filter(|value| !value.is_null() && **value != json!([]));
        let missing = || format!("{response} has no {}", self.pointer);
        value.cloned().with_context(missing)
    }
}

async fn settled_peak_mib(server: &ServerProcess) -> anyhow::Result<f64> {
    sleep(SETTLE).await;
    let pid = server.pid().context("the server has ended")?;
    memory_mib(pid, "status", "VmHWM:")
}

/// A JSON array that repeats `element`.
fn repeated(element: &Value, len: usize) -> String {
    format!("[{}]", vec![element.to_string(); len].join(","))
}

fn hold_batch(step: u64) -> Vec<Request<String>> {
    let batch = repeated(&json!({"data": *DATA}), BATCH_LEN);
    vec![post(&format!("/v1/holds/{}", step % TOPICS), batch)]
}

fn hold_event_on_50_channels(_step: u64) -> Vec<Request<String>> {
    let others = Vec::from_iter((1..50).map(|channel| format!("also={channel}")));
    let target = format!("/v1/holds/0?{}", others.join("&"));
    vec![post(&target, json!({"data": *DATA}))]
}

/// Nine of ten streams expire a second after their end.
fn finite_stream(step: u64) -> Vec<Request<String>> {
    let target = format!("/v1/holds/answer-{step}");
    let options = match step % 10 {
        0 => json!({}),
        _ => json!({"keep_ms": 1_000}),
    };
    vec![
        request(Method::PUT, &target, options),
        post(&target, repeated(&json!({"data": *DATA}), 200)),
        post(&target, json!({"close": true})),
    ]
}

fn channel_batch(step: u64) -> Vec<Request<String>> {
    let topic = format!("room?id={}", step % TOPICS);
    let event = json!({"channel": topic, "event": "word", "data": *DATA});
    let events = repeated(&event, BATCH_LEN);
    vec![post("/v1/channels", format!(r#"{{"events":{events}}}"#))]
}

/// Only the events of cache channels are stored.
fn cached_trigger(step: u64) -> Vec<Request<String>> {
    let trigger = Trigger::new(&format!("cache-{}", step % TOPICS), step);
    vec![post(&trigger.target, trigger.body)]
}

/// One event for each of 100 aggregates, out of 100,000.
fn atomic_append(step: u64) -> Vec<Request<String>> {
    let append = |offset: u64| {
        let name = format!("acme/orders/{}", (100 * step + offset) % 100_000);
        json!({"name": name, "events": [{"type": "noted", "data": *DATA}]})
    };
    let appends = Vec::from_iter((0..100).map(append));
    vec![post("/v1/events", json!({"appends": appends}))]
}

/// Two versions of 2 KB, in folders of 100 documents.
fn document_versions(step: u64) -> Vec<Request<String>> {
    let target = format!("/v1/documents/notes/{}/{step}.md", step / 100);
    let text = |version: u8| format!("# Version {version}\n\n{}", DATA.repeat(10));
    Vec::from([1, 2].map(|version| request(Method::PUT, &target, text(version))))
}
