//! Pusher's protocol, beside Sockudo. `bench/README.md` describes the three measurements.

mod faults;
mod history;
pub(crate) mod protocol;

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use testkit::process::ServerProcess;

use self::protocol::{APP_ID, APP_KEY, APP_SECRET};
use crate::blaster::Blaster;
use crate::peers::{self, servers};
use crate::push::{self, Pushed, Subject};
use crate::report::{Figure, Section};
use crate::tongue::Tongue;
use crate::topics::{self, Contender, Totals};
use crate::{on_one_thread, web};

/// All clients have one address, send no pings, and are idle during the other server's turn.
const WEB_LIMITS: &str = "
[limits.web]
accepts_per_second = 0
rate_per_second = 0
head_timeout_ms = 600000
idle_timeout_ms = 600000
";

/// The name of each workload of triggers, and its flag for the load generator. Sockudo closes the
/// connection after every response, so only in the second do both servers do the same work.
const TRIGGER_WORKLOADS: [(&str, &str); 2] = [
    ("keep-alive", "--pusher=keep-alive"),
    ("new connections", "--pusher=close"),
];

pub(crate) fn measure(binary: &Path, is_quick: bool) -> anyhow::Result<Section> {
    let mut figures = with_servers(binary, |servers| fan_out(servers, is_quick))?;
    for workload in TRIGGER_WORKLOADS {
        figures.extend(with_servers(binary, |servers| {
            triggers(servers, workload, is_quick)
        })?);
    }
    figures.extend(on_one_thread(faults::measure(binary, is_quick))?);
    Ok(Section {
        title: "Pusher's protocol, with Sockudo 5.2.0 as the floor",
        file: "pusher",
        figures,
    })
}

/// The configuration of Tidings, with `channel_limits` as the keys of `[limits.channels]`.
fn settings(channel_limits: &str) -> String {
    format!(
        "{WEB_LIMITS}[limits.channels]\n{channel_limits}\n\
         [pusher.bench]\nid = {APP_ID:?}\nkey = {APP_KEY:?}\nsecret = {APP_SECRET:?}\n"
    )
}

/// Runs `load` on a new Tidings in production mode and a new Sockudo, in that order.
fn with_servers(
    binary: &Path,
    load: impl FnOnce([&Subject; 2]) -> anyhow::Result<Vec<Figure>>,
) -> anyhow::Result<Vec<Figure>> {
    let scratch = TempDir::new()?;
    let sockudo = servers::sockudo(&peers::programs(), scratch.path())?;
    let config = scratch.path().join("tidings.toml");
    fs::write(&config, settings("topics_per_user = 10000"))?;
    let tidings = ServerProcess::start(
        &binary.to_string_lossy(),
        &scratch.path().join("data"),
        &["--config", &config.to_string_lossy()],
    );
    let ours = Subject {
        pids: vec![tidings.pid().context("the server is not running")?],
        address: tidings.http(),
        other_nodes: Vec::new(),
        door: tidings.http(),
        tongue: Tongue::Pusher,
        certificate: None,
    };
    load([&ours, &sockudo.subject(Tongue::Pusher)?])
}

fn fan_out(servers: [&Subject; 2], is_quick: bool) -> anyhow::Result<Vec<Figure>> {
    let shape = if is_quick {
        web::QUICK[0]
    } else {
        peers::TEN_THOUSAND
    };
    let bare = Blaster::start(push::frame_bytes(servers[0])?)?;
    let results = push::race(&[servers[0], servers[1], &bare.subject()], shape)?;
    ensure!(
        results.iter().all(|result| result.delivered == 1.0),
        "events were lost or repeated: {results:?}"
    );
    let figure = |name: &str, unit, of: fn(&Pushed) -> f64| {
        let name = format!("{} sockets, {name}", shape.sockets);
        Figure::new(name, unit, of(&results[0])).floor(of(&results[1]))
    };
    let cpu_us = |result: &Pushed| result.cpu_per_copy.as_secs_f64() * 1e6;
    Ok(vec![
        figure("CPU per delivery", "µs", cpu_us).aim(cpu_us(&results[1]) / 2.0),
        figure("CPU per delivery, beside bare writes", "µs", cpu_us).floor(cpu_us(&results[2])),
        figure("memory per connection", "KiB", |result| result.idle_kib)
            .aim(results[1].idle_kib / 4.0),
        figure("p99", "ms", |result| result.p99.as_secs_f64() * 1e3),
    ])
}

fn triggers(
    servers: [&Subject; 2],
    (workload, flag): (&str, &str),
    is_quick: bool,
) -> anyhow::Result<Vec<Figure>> {
    let size = topics::Size::new(is_quick);
    let start =
        |server: &Subject| Contender::start(server.pids[0], server.address, size, Some(flag));
    let mut contenders = [start(servers[0])?, start(servers[1])?];
    let totals = topics::alternate(&mut contenders, 1, size)?;
    let figure = |name: &str, unit, of: fn(&Totals) -> f64| {
        let name = format!("{} channels, {workload}, {name}", size.topics);
        Figure::new(name, unit, of(&totals[0])).floor(of(&totals[1]))
    };
    Ok(vec![
        figure("triggers delivered per second", "1/s", Totals::rate)
            .aim(1.5 * totals[1].rate())
            .larger_is_better(),
        figure("CPU per trigger", "µs", Totals::cpu_per_event_us),
        figure("p99 latency at full load", "ms", Totals::median_p99_ms),
    ])
}
