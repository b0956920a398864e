//! The time from a write on one node to a subscriber on another, for each source.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use serde_json::json;
use testkit::minio::{BUCKET, Minio};
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{Deployment, millis, request};
use crate::herd::link::{Dialled, Link};
use crate::queries::fixture::{Engine, Fixture, TIMEOUT};
use crate::report::{Figure, Section};
use crate::spread::Spread;

const PACE: Duration = Duration::from_millis(20);
const WARM_UP: u64 = 20;

/// Writes are numbered from here, so that no frame contains a write's number by chance.
const FIRST_NUMBER: u64 = 987_654_321_000;

const SOURCES: [(&str, &str); 6] = [
    ("channel", "channel:live"),
    ("channel with history", "channel:kept"),
    ("hold", "hold:bench"),
    ("live query", "query:todos?list=0"),
    ("event log", "events:acme/orders"),
    ("document", "doc:/notes/"),
];

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (fixture, minio) = (Fixture::new(Engine::Postgres, 1).await?, Minio::start());
    let settings = format!(
        "{}[documents]\nstore = \"s3://{BUCKET}/bench\"\n\
         [channels.live]\npolicy = \"true\"\nevents = [\"word\"]\n\
         [channels.kept]\npolicy = \"true\"\nevents = [\"word\"]\nhistory = 100\n",
        fixture.settings()
    );
    let deployment = Deployment::start_with(binary, &settings, |_| minio.environment())?;
    // Neither node holds a lease, so each write takes the longest path.
    let (nodes, mut figures) = (deployment.addresses(), Vec::new());
    for (name, scope) in SOURCES {
        let mut subscriber = subscribe(nodes[2], scope).await?;
        let (mut acknowledged, mut delivered) = (Spread::new(), Spread::new());
        let mut ticks = interval(PACE);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for index in 0..WARM_UP + if is_quick { 10 } else { 300 } {
            ticks.tick().await;
            let (number, sent) = (FIRST_NUMBER + index, Instant::now());
            let writing = write(nodes[1], &fixture, scope, number);
            let writing = async { writing.await.map(|()| sent.elapsed()) };
            let reading = async {
                receive(&mut subscriber, number)
                    .await
                    .map(|()| sent.elapsed())
            };
            let times = timeout(TIMEOUT, async { tokio::try_join!(writing, reading) }).await;
            let (written, read) =
                times.with_context(|| format!("{name}: a write is missing"))??;
            if index >= WARM_UP {
                acknowledged.record(written);
                delivered.record(read);
            }
        }
        let figure = |label, time| Figure::new(format!("{name}, {label}"), "ms", millis(time));
        figures.extend([
            figure("p50", delivered.p50()),
            figure("p99", delivered.p99()).aim(50.0),
            figure("response to the write, p99", acknowledged.p99()),
        ]);
    }
    Ok(Section {
        title: "Cluster: a write on one node to a subscriber on another",
        file: "cluster-latency",
        figures,
    })
}

async fn subscribe(node: SocketAddr, scope: &str) -> anyhow::Result<Link> {
    let Dialled::Open(mut link) = Link::dial(node, Ipv4Addr::LOCALHOST).await? else {
        bail!("the node refused the connection");
    };
    link.say(&json!({"t": "hello", "v": 1})).await?;
    link.say(&json!({"t": "subscribe", "id": "1", "scope": scope}))
        .await?;
    loop {
        let frame = timeout(TIMEOUT, link.hear()).await??;
        ensure!(frame["t"] != "error", "{frame}");
        if frame["t"] == "ack" {
            return Ok(link);
        }
    }
}

async fn write(node: SocketAddr, fixture: &Fixture, scope: &str, n: u64) -> anyhow::Result<()> {
    let event = json!({"event": "word", "data": n}).to_string();
    match scope.split_once(':').unwrap_or_default() {
        ("channel", name) => request(node, "POST", format!("/v1/channels/{name}"), event).await,
        ("hold", name) => request(node, "POST", format!("/v1/holds/{name}"), event).await,
        ("events", name) => {
            let events = json!([{"type": "noted", "data": {}}]).to_string();
            request(node, "POST", format!("/v1/events/{name}/{n}"), events).await
        }
        ("doc", name) => request(node, "PUT", format!("/v1/documents{name}{n}.md"), event).await,
        _ => {
            let update = format!("update todos set title = '{n}' where id = 0");
            fixture.execute(&update).await
        }
    }
}

async fn receive(link: &mut Link, number: u64) -> anyhow::Result<()> {
    loop {
        let frame = link.hear().await?;
        ensure!(frame["t"] != "error" && frame["t"] != "gap", "{frame}");
        if frame.to_string().contains(&number.to_string()) {
            return Ok(());
        }
    }
}
