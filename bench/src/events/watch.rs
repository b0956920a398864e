//! The time from an append to its notification, with a watcher for each of 10,000 aggregates.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use testkit::process::ServerProcess;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpSocket;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::http::Appender;
use super::{millis, scatter};
use crate::queries::fixture::metric;
use crate::report::{Figure, Section};
use crate::spread::Spread;

const PACE: Duration = Duration::from_millis(2);
const TIMEOUT: Duration = Duration::from_secs(30);

/// Streams are opened faster than the default rate, and stalled ones must stay connected.
const CONFIG: &str =
    "[limits.web]\naccepts_per_second = 0\nwrite_stall_ms = 600000\nhead_timeout_ms = 600000\n";

pub(super) type Stream = BufReader<tokio::net::TcpStream>;

struct Load {
    appender: Appender,
    watchers: u64,
    appends: u64,
    /// When each write notification arrived, and for which aggregate.
    notified: mpsc::Receiver<(u64, Instant)>,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let (watchers, stalled, samples) = if is_quick {
        (1_000, 100, 500)
    } else {
        (10_000, 1_000, 10_000)
    };
    let scratch = tempfile::tempdir()?;
    let config = scratch.path().join("tidings.toml");
    std::fs::write(&config, CONFIG)?;
    let flags = ["--dev", "--config", &config.to_string_lossy()];
    let server = ServerProcess::start(
        &binary.to_string_lossy(),
        &scratch.path().join("data"),
        &flags,
    );
    let ((sender, notified), mut readers) = (mpsc::channel(1), JoinSet::new());
    for id in 0..watchers {
        let stream = subscribe(server.http(), &format!("acme/orders/{id}"), false).await?;
        readers.spawn(report_writes(stream, id, sender.clone()));
    }
    let appender = Appender::connect(server.http()).await?;
    let mut load = Load {
        appender,
        watchers,
        appends: 0,
        notified,
    };
    let mut figures = load
        .sample(samples, &format!("{watchers} watchers"))
        .await?;
    let mut unread = Vec::new();
    for _ in 0..stalled {
        unread.push(subscribe(server.http(), "acme", true).await?);
    }
    while metric(&server, "tidings_stream_departed_total ")? < stalled {
        load.sample(100, "").await?;
    }
    figures.extend(
        load.sample(samples, &format!("also {stalled} stalled"))
            .await?,
    );
    let open = metric(&server, "tidings_events_subscribers ")?;
    ensure!(
        u64::from(open) == watchers + u64::from(stalled),
        "only {open} watches stayed open"
    );
    Ok(Section {
        title: "Event log: append to notification",
        file: "events-watch",
        figures,
    })
}

impl Load {
    async fn sample(&mut self, count: u32, name: &str) -> anyhow::Result<Vec<Figure>> {
        let (mut acknowledged, mut notified, mut ticks) =
            (Spread::new(), Spread::new(), interval(PACE));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for _ in 0..count {
            ticks.tick().await;
            let (id, sent) = (scatter(self.appends, self.watchers), Instant::now());
            self.appender
                .append(id, self.appends / self.watchers)
                .await?;
            acknowledged.record(sent.elapsed());
            let (own, at) = timeout(TIMEOUT, self.notified.recv())
                .await?
                .context("no watcher is left")?;
            ensure!(own == id, "watcher {own} was notified of aggregate {id}");
            notified.record(at - sent);
            self.appends += 1;
        }
        let figure = |label, quantile: fn(&Spread) -> Duration| {
            let value = millis(quantile(&notified));
            Figure::new(format!("{name}, {label}"), "ms", value)
                .floor(millis(quantile(&acknowledged)))
        };
        Ok(vec![
            figure("p50", Spread::p50),
            figure("p99", Spread::p99).aim(5.0),
        ])
    }
}

/// Opens an NDJSON watch and waits for its first heartbeat.
pub(super) async fn subscribe(
    server: SocketAddr,
    scope: &str,
    will_stall: bool,
) -> anyhow::Result<Stream> {
    let socket = TcpSocket::new_v4()?;
    if will_stall {
        // Small segments keep the server's send buffer small too, so that both fill soon.
        socket.set_recv_buffer_size(2_048)?;
        socket2::SockRef::from(&socket).set_tcp_mss(536)?;
    }
    let mut stream = BufReader::with_capacity(1_024, socket.connect(server).await?);
    let request = format!(
        "GET /v1/watch?scope=events:{scope} HTTP/1.1\r\nhost: localhost\r\n\
         accept: application/x-ndjson\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let mut head = String::new();
    while !head.contains(r#""op":"beat""#) {
        ensure!(
            timeout(TIMEOUT, stream.read_line(&mut head)).await?? > 0,
            "{head}"
        );
    }
    Ok(stream)
}

async fn report_writes(
    stream: Stream,
    id: u64,
    sender: mpsc::Sender<(u64, Instant)>,
) -> anyhow::Result<()> {
    let mut lines = stream.lines();
    while let Some(line) = lines.next_line().await? {
        if line.contains(r#""op":"write""#) {
            sender.send((id, Instant::now())).await?;
        }
    }
    Ok(())
}
