//! TLS WebSocket clients that connect all at once: after a server kill, and in an unpaced burst.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde_json::json;
use tempfile::TempDir;
use testkit::process::ServerProcess;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::timeout_at;
use tokio_rustls::TlsConnector;

use crate::clock;
use crate::crowd::Crowd;
use crate::herd::link::{self, Dialled, Link};
use crate::herd::{self, Flock};
use crate::push::Subject;
use crate::report::{Figure, Section};
use crate::spread::Spread;
use crate::tongue::Tongue;
use crate::veil::{Veil, Wire};

/// Every limit has its default.
const CONFIG: &str = r#"
[serve]
tls = true
[channels.bench]
policy = "true"
events = ["word"]
"#;

/// As in the JavaScript client.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Subscribers that are connected before the burst, and the time between their events.
const ESTABLISHED: usize = 10;
const EVENT_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (clients, connections) = if is_quick {
        (300, 600)
    } else {
        (15_000, 8_000)
    };
    let mut figures = block_in_place(|| restart(binary, clients))?;
    figures.extend(burst(binary, connections).await?);
    Ok(Section {
        title: "TLS clients after a server kill, and in a burst",
        file: "tls-restart",
        figures,
    })
}

/// Starts a server, and returns it with the path of its certificate.
fn start(binary: &Path, scratch: &Path) -> anyhow::Result<(ServerProcess, PathBuf)> {
    let (config, data) = (scratch.join("tidings.toml"), scratch.join("data"));
    std::fs::write(&config, CONFIG)?;
    let binary = binary.to_str().context("the binary's path is UTF-8")?;
    let arguments = [
        "--dev",
        "--config",
        config.to_str().context("the path is UTF-8")?,
    ];
    let server = ServerProcess::start(binary, &data, &arguments);
    Ok((server, data.join(".tidings/cert.pem")))
}

/// The third byte of the clients' source addresses. It varies between runs, because `bind` is very
/// slow on an address that has thousands of ports in `TIME_WAIT`.
fn source_network() -> u8 {
    4 + (std::process::id() % 250) as u8
}

fn restart(binary: &Path, clients: usize) -> anyhow::Result<Vec<Figure>> {
    let scratch = TempDir::new()?;
    let (server, certificate) = start(binary, scratch.path())?;
    let flock = Flock::start(&server, clients, source_network(), Some(&certificate))?;
    let (_, times, [attempts, ..]) = herd::kill_and_restart(&mut [server], &mut [flock], &|_| {})?;
    let figure =
        |name, unit, value| Figure::new(format!("{clients} TLS clients, {name}"), unit, value);
    Ok(vec![
        figure("kill to resubscribed, p50", "s", times.p50().as_secs_f64()),
        figure("kill to resubscribed, p99", "s", times.p99().as_secs_f64()).aim(10.0),
        figure(
            "kill to resubscribed, last client",
            "s",
            times.max().as_secs_f64(),
        ),
        figure(
            "connection attempts per client",
            "attempts",
            attempts as f64 / clients as f64,
        ),
    ])
}

async fn burst(binary: &Path, connections: usize) -> anyhow::Result<[Figure; 3]> {
    let scratch = TempDir::new()?;
    let (server, certificate) = start(binary, scratch.path())?;
    let address = server.http();
    let subject = Subject {
        pids: Vec::new(),
        address,
        other_nodes: Vec::new(),
        door: address,
        tongue: Tongue::Socket,
        certificate: Some(certificate.clone()),
    };
    let established = Crowd::gather(&subject, ESTABLISHED)?;
    let mut publisher = Wire::connect(address, Some(&Veil::new(&certificate, false)?))?;
    let mut publish = |at: Duration| {
        let request = Tongue::Socket.publishing(at.as_nanos().try_into()?).request;
        // The responses are few enough to stay in the socket's buffer.
        anyhow::Ok(publisher.write_all(&request)?)
    };
    publish(clock::now())?;

    let (tls, start) = (link::connector(&certificate)?, clock::now());
    let deadline = tokio::time::Instant::now() + CONNECT_TIMEOUT;
    let attempts = (0..connections).map(|_| timeout_at(deadline, subscribe(address, tls.clone())));
    let attempts = tokio::spawn(JoinSet::from_iter(attempts).join_all());
    let mut events = 1;
    while !attempts.is_finished() {
        block_in_place(|| std::thread::sleep(EVENT_INTERVAL));
        publish(clock::now())?;
        events += 1;
    }
    let attempts = attempts.await?;
    let expected = events * ESTABLISHED as u64;
    let delivered = established.heard(expected)?;
    ensure!(
        delivered.events == expected,
        "established subscribers lost events"
    );

    let (mut times, mut failed) = (Spread::new(), connections);
    for (_, at) in attempts.iter().flatten().flatten() {
        times.record(at.saturating_sub(start));
        failed -= 1;
    }
    let figure = |name, unit, value| {
        Figure::new(
            format!("burst of {connections} TLS connections, {name}"),
            unit,
            value,
        )
    };
    Ok([
        figure("failed", "connections", failed as f64).aim(0.0),
        figure("time to subscribed, p99", "s", times.p99().as_secs_f64()),
        figure(
            "p99 latency of established subscribers",
            "ms",
            delivered.p99.as_secs_f64() * 1e3,
        ),
    ])
}

/// Connects and subscribes without a retry. Returns the open connection and the time.
async fn subscribe(server: SocketAddr, tls: TlsConnector) -> anyhow::Result<(Link, Duration)> {
    let from = Ipv4Addr::new(127, 1, source_network(), 1);
    let Dialled::Open(mut link) = Link::dial_with(server, from, Some(&tls)).await? else {
        bail!("the server is busy");
    };
    link.say(&json!({"t": "hello", "v": 1})).await?;
    link.say(&json!({"t": "subscribe", "id": "1", "scope": "doc:/"}))
        .await?;
    while link.hear().await?["t"] != "ack" {}
    Ok((link, clock::now()))
}
