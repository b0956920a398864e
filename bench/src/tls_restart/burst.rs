//! Opens thousands of connections at once, while established subscribers receive events.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde_json::json;
use testkit::usage::Usage;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{Instant, timeout_at};
use tokio_rustls::TlsConnector;

use super::Cpu;
use super::server::Server;
use crate::clock;
use crate::crowd::Crowd;
use crate::herd::link::{self, Dialled, Link};
use crate::push::Subject;
use crate::spread::Spread;
use crate::tongue::Tongue;
use crate::veil::{Veil, Wire};

/// As in the JavaScript client.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Subscribers that are connected before the burst, and the time between their events.
const ESTABLISHED: usize = 10;
const EVENT_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Burst {
    pub(super) failed: usize,
    /// The time from the start until each of the other connections was subscribed.
    pub(super) times: Spread,
    pub(super) established_p99: Duration,
    pub(super) cpu: Cpu,
}

/// Opens `connections` from the address `from`, and prints the reasons of any failures.
pub(super) async fn measure(
    server: Server,
    connections: usize,
    from: Ipv4Addr,
) -> anyhow::Result<Burst> {
    let address = server.address;
    let established = subscribe_established(&server)?;
    let mut publisher = Wire::connect(address, Some(&Veil::new(&server.certificate, false)?))?;
    let mut publish = |at: Duration| {
        let request = Tongue::Socket.publishing(at.as_nanos().try_into()?).request;
        // The responses are few enough to stay in the socket's buffer.
        anyhow::Ok(publisher.write_all(&request)?)
    };
    publish(clock::now())?;

    let tls = link::connector(&server.certificate)?;
    let own_cpu = || Usage::of(std::process::id()).map(|usage| usage.cpu);
    let server_before = server.cpu()?;
    let clients_before = own_cpu()?;
    let start = clock::now();
    let deadline = Instant::now() + CONNECT_TIMEOUT;
    let attempts = (0..connections).map(|_| {
        let attempt = timeout_at(deadline, subscribe(address, from, tls.clone()));
        async { attempt.await.context("timed out")? }
    });
    let attempts = tokio::spawn(JoinSet::from_iter(attempts).join_all());
    let mut events = 1;
    while !attempts.is_finished() {
        block_in_place(|| std::thread::sleep(EVENT_INTERVAL));
        publish(clock::now())?;
        events += 1;
    }
    let attempts = attempts.await?;
    let cpu = Cpu {
        clients: own_cpu()? - clients_before,
        server: server.cpu()? - server_before,
    };
    let expected = events * ESTABLISHED as u64;
    let delivered = established.heard(expected)?;
    ensure!(
        delivered.events == expected,
        "established subscribers lost events"
    );

    let mut times = Spread::new();
    let mut failures = BTreeMap::<String, usize>::new();
    for attempt in &attempts {
        match attempt {
            Ok((_, at)) => times.record(at.saturating_sub(start)),
            Err(error) => *failures.entry(error.to_string()).or_default() += 1,
        }
    }
    let name = if server.is_bare() { "bare" } else { "Tidings" };
    for (reason, count) in &failures {
        eprintln!("  {name}: {count} connections failed: {reason}");
    }
    Ok(Burst {
        failed: failures.values().sum(),
        times,
        established_p99: delivered.p99,
        cpu,
    })
}

fn subscribe_established(server: &Server) -> anyhow::Result<Crowd> {
    let subject = Subject {
        pids: Vec::new(),
        address: server.address,
        other_nodes: Vec::new(),
        door: server.address,
        // The bare server sends events only in open responses.
        tongue: match server.is_bare() {
            true => Tongue::Sse,
            false => Tongue::Socket,
        },
        certificate: Some(server.certificate.clone()),
    };
    Crowd::gather(&subject, ESTABLISHED)
}

/// Connects and subscribes without a retry. Returns the open connection and the time.
async fn subscribe(
    server: SocketAddr,
    from: Ipv4Addr,
    tls: TlsConnector,
) -> anyhow::Result<(Link, Duration)> {
    let Dialled::Open(mut link) = Link::dial_with(server, from, Some(&tls)).await? else {
        bail!("the server is busy");
    };
    link.say(&json!({"t": "hello", "v": 1})).await?;
    link.say(&json!({"t": "subscribe", "id": "1", "scope": "doc:/"}))
        .await?;
    while link.hear().await?["t"] != "ack" {}
    Ok((link, clock::now()))
}
