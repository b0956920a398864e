//! A webhook beside an NDJSON watch of the same events: latency, and items per second.

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use memchr::memmem;
use testkit::process::ServerProcess;
use tokio::io::AsyncBufReadExt;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::http::Appender;
use super::millis;
use super::watch::{Stream, subscribe};
use crate::report::{Figure, Section};
use crate::spread::Spread;

const SCOPE: &str = "acme;op=write";
const WRITERS: u64 = 64;
const PAUSE: Duration = Duration::from_millis(5);
const TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Clone, Copy)]
enum Transport {
    Webhook,
    Ndjson,
}

struct Outcome {
    latency: Spread,
    items_per_second: f64,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let samples = if is_quick { 100 } else { 2_000 };
    let webhook = run(binary, Transport::Webhook, samples).await?;
    let ndjson = run(binary, Transport::Ndjson, samples).await?;
    let latency = |name, quantile: fn(&Spread) -> Duration| {
        let floor = millis(quantile(&ndjson.latency));
        Figure::new(name, "ms", millis(quantile(&webhook.latency))).floor(floor)
    };
    Ok(Section {
        title: "A webhook, with an NDJSON watch as the floor",
        file: "webhook",
        figures: vec![
            latency("append to receiver, p50", Spread::p50),
            latency("append to receiver, p99", Spread::p99).aim(25.0),
            Figure::new("items to one receiver", "/s", webhook.items_per_second)
                .floor(ndjson.items_per_second)
                .aim(ndjson.items_per_second / 2.0)
                .larger_is_better(),
        ],
    })
}

/// Times `samples` single appends, and then as many from each of [`WRITERS`] connections.
async fn run(binary: &Path, transport: Transport, samples: u64) -> anyhow::Result<Outcome> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let scratch = tempfile::tempdir()?;
    let config = scratch.path().join("tidings.toml");
    std::fs::write(&config, settings(transport, listener.local_addr()?))?;
    let flags = ["--dev", "--config", &config.to_string_lossy()];
    let data = scratch.path().join("data");
    let server = ServerProcess::start(&binary.to_string_lossy(), &data, &flags);
    let (counter, mut received) = watch::channel(0);
    let mut receivers = JoinSet::new();
    match transport {
        Transport::Webhook => {
            let count = move |body: &[u8]| count_items(body, &counter);
            receivers.spawn(receive_posts(listener, count))
        }
        Transport::Ndjson => {
            let stream = subscribe(server.http(), SCOPE, false).await?;
            receivers.spawn(count_lines(stream, counter))
        }
    };

    let mut latency = Spread::new();
    let mut appender = Appender::connect(server.http()).await?;
    for version in 0..samples {
        sleep(PAUSE).await;
        let sent = Instant::now();
        appender.append(0, version).await?;
        wait_for_items(&mut received, version + 1).await?;
        latency.record(sent.elapsed());
    }

    let started = Instant::now();
    let writers = (1..=WRITERS).map(|id| append_all(server.http(), id, samples));
    for result in JoinSet::from_iter(writers).join_all().await {
        result?;
    }
    wait_for_items(&mut received, samples + WRITERS * samples).await?;
    Ok(Outcome {
        latency,
        items_per_second: (WRITERS * samples) as f64 / started.elapsed().as_secs_f64(),
    })
}

fn settings(transport: Transport, receiver: SocketAddr) -> String {
    let key = "A".repeat(32);
    match transport {
        Transport::Webhook => format!(
            "[webhooks.orders]\nscope = 'events:{SCOPE}'\nurl = 'http://{receiver}'\n\
             secret = 'whsec_{key}'"
        ),
        Transport::Ndjson => String::new(),
    }
}

async fn append_all(server: SocketAddr, id: u64, count: u64) -> anyhow::Result<()> {
    let mut appender = Appender::connect(server).await?;
    for version in 0..count {
        appender.append(id, version).await?;
    }
    Ok(())
}

async fn wait_for_items(received: &mut watch::Receiver<u64>, expected: u64) -> anyhow::Result<()> {
    let waiting = timeout(TIMEOUT, received.wait_for(|count| *count >= expected));
    let count = *waiting.await.context("items are missing")??;
    ensure!(count == expected, "received {count} items of {expected}");
    Ok(())
}

/// Accepts every request, and passes its body to `on_body`.
pub(crate) async fn receive_posts(
    listener: TcpListener,
    on_body: impl Fn(&[u8]) + Clone + Send + 'static,
) -> anyhow::Result<()> {
    loop {
        let (socket, _) = listener.accept().await?;
        let on_body = on_body.clone();
        let service = service_fn(move |request| receive(request, on_body.clone()));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}

async fn receive(
    request: Request<Incoming>,
    on_body: impl Fn(&[u8]),
) -> hyper::Result<Response<Empty<Bytes>>> {
    let body = request.into_body().collect().await?.to_bytes();
    on_body(&body);
    Ok(Response::default())
}

async fn count_lines(stream: Stream, counter: watch::Sender<u64>) -> anyhow::Result<()> {
    let mut lines = tokio::io::BufReader::with_capacity(64 << 10, stream).lines();
    while let Some(line) = lines.next_line().await? {
        count_items(line.as_bytes(), &counter);
    }
    Ok(())
}

fn count_items(json: &[u8], counter: &watch::Sender<u64>) {
    let items = memmem::find_iter(json, br#""op":"write""#).count();
    counter.send_modify(|count| *count += items as u64);
}
