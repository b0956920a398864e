//! What remains of expired appends: in the event log, and in a document's versions.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use hyper::header::HeaderValue;
use hyper::{Method, Request};
use serde_json::json;
use sha2::{Digest, Sha256};
use testkit::process::ServerProcess;
use tokio::time::sleep;

use super::DATA;
use super::http::{Connection, load, post, request};
use crate::queries::fixture::serve;
use crate::report::{Figure, Section};
use crate::soak::resources::visit;

const EVENT_RETENTION: &str = "[[events.retention]]\nscope = 'acme/carts'\nmax_age_ms = '1s'";
const DOCUMENT_RETENTION: &str = "[[documents.retention]]\npath = '/logs/'\nmax_versions = 10";

/// The age of [`EVENT_RETENTION`], and two of the server's passes.
const EXPIRY: Duration = Duration::from_secs(3);

const APPENDS_PER_AGGREGATE: u64 = 4;
const CONNECTIONS: usize = 64;

/// The kernel counts CPU time in ticks of 10 ms, so a projection is repeated for this long.
const PROJECTION_CPU_MIN: Duration = Duration::from_secs(2);

const GROWTH_MAX: f64 = 1.2;
const DOCUMENT_MIB_MAX: f64 = 20.0;

/// The cost of an event log after its carts were deleted.
struct LogCost {
    disk_mib: f64,
    projection_ms: f64,
}

pub(crate) async fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let mut figures = measure_log(binary, is_quick).await?;
    figures.extend(measure_document(binary, is_quick).await?);
    Ok(Section {
        title: "Retention in the event log and for documents",
        file: "retention",
        figures,
    })
}

async fn measure_log(binary: &Path, is_quick: bool) -> anyhow::Result<Vec<Figure>> {
    let orders = if is_quick { 25 } else { 500 };
    let mut figures = Vec::new();
    for (variant, settings) in [("without", ""), ("with", EVENT_RETENTION)] {
        eprintln!("  the event log {variant} retention");
        let short = log_cost(binary, settings, orders, 4).await?;
        let long = log_cost(binary, settings, orders, 40).await?;
        for (cost, unit, short, long) in [
            ("disk", "MiB", short.disk_mib, long.disk_mib),
            ("projection", "ms", short.projection_ms, long.projection_ms),
        ] {
            let name = format!("event log {variant} retention, {cost}");
            let mut growth = Figure::new(format!("{name}, growth"), "×", long / short);
            growth.aim = (!settings.is_empty()).then_some(GROWTH_MAX);
            figures.extend([Figure::new(name, unit, long).floor(short), growth]);
        }
    }
    Ok(figures)
}

/// Writes `orders` that stay, evenly spread among carts that are deleted.
async fn log_cost(
    binary: &Path,
    settings: &str,
    orders: u64,
    carts_per_order: u64,
) -> anyhow::Result<LogCost> {
    let directory = tempfile::tempdir()?;
    let server = serve(binary, directory.path(), settings)?;
    let requests = move |step: u64| {
        let cart = format!("/v1/events/acme/carts/{}", uuid(&format!("cart {step}")));
        let mut requests = keyed_appends(&cart);
        requests.push(request(Method::DELETE, &cart, ""));
        if step.is_multiple_of(carts_per_order) {
            let order = uuid(&format!("order {}", step / carts_per_order));
            requests.extend(keyed_appends(&format!("/v1/events/acme/orders/{order}")));
        }
        requests
    };
    let carts = orders * carts_per_order;
    load(server.http(), CONNECTIONS, carts, requests).await?;
    sleep(EXPIRY).await;
    let mut connection = Connection::open(server.http()).await?;
    connection.send(post("/v1/event-log/compact", "")).await?;
    Ok(LogCost {
        disk_mib: disk_mib(&server.data().join(".tidings/events")),
        projection_ms: projection_ms(&server, orders * APPENDS_PER_AGGREGATE).await?,
    })
}

fn keyed_appends(target: &str) -> Vec<Request<String>> {
    let append = |version: u64| {
        let mut append = post(target, json!([{"type": "noted", "data": *DATA}]));
        let key = HeaderValue::try_from(uuid(&format!("{target} {version}")));
        let key = key.expect("a UUID is ASCII");
        append.headers_mut().insert("idempotency-key", key);
        append
    };
    (1..=APPENDS_PER_AGGREGATE).map(append).collect()
}

/// A UUID that looks random, and is the same in every run.
fn uuid(seed: &str) -> String {
    let digest = Sha256::digest(seed);
    let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|range| {
        let bytes = digest[range].iter();
        Vec::from_iter(bytes.map(|byte| format!("{byte:02x}"))).concat()
    });
    groups.join("-")
}

/// The server's CPU time for reading the whole log, which must have `expected` batches.
async fn projection_ms(server: &ServerProcess, expected: u64) -> anyhow::Result<f64> {
    let mut connection = Connection::open(server.http()).await?;
    let cpu_before = server.usage().cpu;
    let mut passes = 0;
    loop {
        let batches = count_batches(&mut connection).await?;
        ensure!(batches == expected, "read {batches} batches of {expected}");
        passes += 1;
        let cpu = server.usage().cpu - cpu_before;
        if cpu >= PROJECTION_CPU_MIN {
            return Ok((cpu / passes).as_secs_f64() * 1e3);
        }
    }
}

async fn count_batches(connection: &mut Connection) -> anyhow::Result<u64> {
    let mut since = String::new();
    let mut count = 0;
    loop {
        let target = format!("/v1/event-log?scope=events:acme&since={since}");
        let page = connection.get(&target).await?;
        count += page["batches"].as_array().context("no batches")?.len() as u64;
        match page["next"].as_str() {
            Some(next) => next.clone_into(&mut since),
            None => return Ok(count),
        }
    }
}

async fn measure_document(binary: &Path, is_quick: bool) -> anyhow::Result<[Figure; 2]> {
    eprintln!("  appends to a document");
    let short = if is_quick { 30 } else { 1_000 };
    let unlimited_mib = document_mib(binary, "", short).await?;
    let short_mib = document_mib(binary, DOCUMENT_RETENTION, short).await?;
    let long_mib = document_mib(binary, DOCUMENT_RETENTION, 10 * short).await?;
    Ok([
        Figure::new("document, short run", "MiB", short_mib).floor(unlimited_mib),
        Figure::new("document, long run", "MiB", long_mib).aim(DOCUMENT_MIB_MAX),
    ])
}

/// The whole data directory after `appends` of a line of 40 bytes to one document.
async fn document_mib(binary: &Path, settings: &str, appends: u64) -> anyhow::Result<f64> {
    const TARGET: &str = "/v1/documents/logs/agent.md";
    let directory = tempfile::tempdir()?;
    let server = serve(binary, directory.path(), settings)?;
    let line = |number: u64| format!("- Finished step {number:05} without an error\n");
    let mut connection = Connection::open(server.http()).await?;
    let create = request(Method::PUT, TARGET, "# Log\n");
    connection.send(create).await?;
    for number in 0..appends {
        let append = post(&format!("{TARGET}?append"), line(number));
        connection.send(append).await?;
    }
    let text = connection.send(request(Method::GET, TARGET, "")).await?;
    let lines = str::from_utf8(&text)?.matches("Finished").count() as u64;
    ensure!(lines == appends, "the document has {lines} of {appends}");
    Ok(disk_mib(server.data()))
}

fn disk_mib(directory: &Path) -> f64 {
    let mut total = 0;
    visit(directory, &mut |_, bytes| total += bytes);
    total as f64 / f64::from(1 << 20)
}
