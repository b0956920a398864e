//! Fan-out with and without TLS, beside Bun's native publish/subscribe.

pub(crate) mod bare_http2;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::ensure;
use tempfile::TempDir;
use testkit::process::free_tcp_port;

use crate::blaster::Blaster;
use crate::peers::servers::Running;
use crate::peers::{install, programs};
use crate::push::{self, Pushed, Shape, Subject};
use crate::report::{Figure, Section};
use crate::tongue::Tongue;
use crate::web::Ours;

const BUN: &str = "bun@1.5.0";

/// The header, content type and authentication tag of a TLS 1.3 record.
const TLS_RECORD_OVERHEAD: usize = 22;

/// A transport of Tidings, and its targets given Bun's figures.
struct Transport {
    name: &'static str,
    protocol: Tongue,
    /// The target for CPU per delivery, as a multiple of Bun's.
    cpu_ratio: Option<f64>,
    /// The target for memory per connection in KiB, if it is not Bun's.
    kib: Option<f64>,
}

const fn transport(name: &'static str, protocol: Tongue, cpu_ratio: Option<f64>) -> Transport {
    Transport {
        name,
        protocol,
        cpu_ratio,
        kib: None,
    }
}

const TLS: [Transport; 4] = [
    transport("WebSocket", Tongue::Socket, Some(0.5)),
    transport("SSE", Tongue::Sse, Some(0.8)),
    transport("held stream", Tongue::Held, Some(0.8)),
    Transport {
        kib: Some(24.0),
        ..transport("SSE over HTTP/2", Tongue::SseHttp2, Some(1.3))
    },
];

const PLAIN: [Transport; 2] = [
    transport("plain WebSocket", Tongue::Socket, None),
    transport("plain SSE", Tongue::Sse, None),
];

pub(crate) fn measure(
    binary: &Path,
    is_quick: bool,
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let (sockets, rounds, seconds, idle) = if is_quick {
        (200, 1, 1, 200)
    } else {
        (1_000, 3, 5, 8_000)
    };
    let shape = Shape {
        sockets,
        per_second: 50,
        seconds,
    };
    let mut figures = Vec::new();
    for (transports, is_tls) in [(&TLS[..], true), (&PLAIN[..], false)] {
        progress(if is_tls { "with TLS" } else { "without TLS" });
        let start = || Servers::start(binary, transports, is_tls);
        let pushed = race(start, if is_tls { rounds } else { 1 }, shape)?;
        // New servers, because freed memory would hide the growth.
        let servers = start()?;
        let kib = servers
            .subjects
            .iter()
            .map(|it| Ok(push::subscribe(it, idle)?.1));
        let kib = kib.collect::<anyhow::Result<Vec<_>>>()?;
        for (ours, transport) in (1..).zip(transports) {
            figures.extend(transport.figures([pushed[ours], pushed[0]], [kib[ours], kib[0]]));
            if is_tls && transport.protocol == Tongue::Socket {
                let sends = kib.len() - 2;
                let micros = |server: usize| pushed[server].cpu_per_copy.as_secs_f64() * 1e6;
                let name = "WebSocket, CPU beside the sends alone";
                figures.push(Figure::new(name, "µs", micros(ours)).floor(micros(sends)));
            }
            if transport.protocol == Tongue::SseHttp2 {
                let bare = kib.len() - 1;
                let micros = [ours, bare].map(|it| pushed[it].cpu_per_copy.as_secs_f64() * 1e6);
                figures.extend([
                    beside_libraries("CPU", "µs", micros),
                    beside_libraries("memory", "KiB", [kib[ours], kib[bare]]),
                ]);
            }
        }
    }
    Ok(Section {
        title: "Fan-out over TLS, with Bun 1.5 as the floor",
        file: "tls",
        figures,
    })
}

/// Races new servers `rounds` times, each time in another order, and returns each server's mean CPU
/// time and median latency. Two processes of one program can differ by 7% in CPU time.
fn race(
    start: impl Fn() -> anyhow::Result<Servers>,
    rounds: usize,
    shape: Shape,
) -> anyhow::Result<Vec<Pushed>> {
    let mut results = Vec::new();
    for round in 0..rounds {
        let servers = start()?;
        let mut subjects: Vec<_> = servers.subjects.iter().collect();
        let shift = round * subjects.len() / rounds;
        subjects.rotate_left(shift);
        let mut pushed = push::race(&subjects, shape)?;
        ensure!(
            pushed.iter().all(|it| it.delivered >= 1.0),
            "events were lost: {pushed:?}"
        );
        pushed.rotate_right(shift);
        results.push(pushed);
    }
    let combine = |server: usize| {
        let mut runs: Vec<Pushed> = results.iter().map(|it| it[server]).collect();
        runs.sort_by_key(|it| it.p99);
        let cpu: Duration = runs.iter().map(|it| it.cpu_per_copy).sum();
        Pushed {
            cpu_per_copy: cpu.div_f64(rounds as f64),
            ..runs[rounds / 2]
        }
    };
    Ok((0..results[0].len()).map(combine).collect())
}

/// A figure of HTTP/2 beside that of [`bare_http2`].
fn beside_libraries(what: &str, unit: &'static str, [ours, bare]: [f64; 2]) -> Figure {
    let name = format!("SSE over HTTP/2, {what} beside the libraries alone");
    Figure::new(name, unit, ours).floor(bare).aim(1.2 * bare)
}

pub(crate) fn start_bare_http2(
    directory: &Path,
    address: SocketAddr,
    certificate: &Path,
) -> anyhow::Result<Running> {
    let mut command = Command::new(std::env::current_exe()?);
    command
        .args(["bare-http2", &address.to_string()])
        .args(key_pair(certificate));
    Running::start(vec![command], &directory.join("bare.log"), address, address)
}

/// A certificate that Tidings generated, and its key.
pub(crate) fn key_pair(certificate: &Path) -> [PathBuf; 2] {
    [certificate.into(), certificate.with_file_name("key.pem")]
}

impl Transport {
    /// Each pair is Tidings and then Bun.
    fn figures(&self, pushed: [Pushed; 2], kib: [f64; 2]) -> [Figure; 3] {
        let figure = |what: &str, unit, [ours, bun]: [f64; 2]| {
            Figure::new(format!("{}, {what}", self.name), unit, ours).floor(bun)
        };
        let micros = pushed.map(|it| it.cpu_per_copy.as_secs_f64() * 1e6);
        let mut cpu = figure("CPU per delivery", "µs", micros);
        let mut memory = figure("memory per connection", "KiB", kib);
        if let Some(ratio) = self.cpu_ratio {
            cpu = cpu.aim(micros[1] * ratio);
            memory = memory.aim(self.kib.unwrap_or(kib[1]));
        }
        [
            cpu,
            figure("p99", "ms", pushed.map(|it| it.p99.as_secs_f64() * 1e3)),
            memory,
        ]
    }
}

/// Bun, and one Tidings server per transport.
struct Servers {
    /// Bun is the first. With TLS, a [`Blaster`] and [`bare_http2`] are the last.
    subjects: Vec<Subject>,
    _processes: (Vec<Running>, Vec<Ours>, Option<Blaster>, TempDir),
}

impl Servers {
    fn start(binary: &Path, transports: &[Transport], is_tls: bool) -> anyhow::Result<Self> {
        let (mut subjects, mut ours) = (Vec::new(), Vec::new());
        for transport in transports {
            let server = Ours::start(binary, is_tls)?;
            subjects.push(server.subject(transport.protocol)?);
            ours.push(server);
        }
        let (certificate, directory) = (subjects[0].certificate.clone(), TempDir::new()?);
        let bun = start_bun(directory.path(), certificate.as_deref())?;
        let subject = |server: &Running, protocol| {
            anyhow::Ok(Subject {
                certificate: certificate.clone(),
                ..server.subject(protocol)?
            })
        };
        subjects.insert(0, subject(&bun, Tongue::Bun)?);
        let mut others = vec![bun];
        let mut blaster = None;
        if let Some(certificate) = &certificate {
            let record_bytes = push::frame_bytes(&subjects[1])? + TLS_RECORD_OVERHEAD;
            subjects.push(
                blaster
                    .insert(Blaster::start_batched(record_bytes)?)
                    .subject(),
            );
            let bare = start_bare_http2(directory.path(), free_tcp_port(), certificate)?;
            subjects.push(subject(&bare, Tongue::SseHttp2)?);
            others.push(bare);
        }
        Ok(Self {
            subjects,
            _processes: (others, ours, blaster, directory),
        })
    }
}

/// Installs Bun if necessary, and starts it with a certificate that Tidings generated.
fn start_bun(directory: &Path, certificate: Option<&Path>) -> anyhow::Result<Running> {
    let root = std::path::absolute(programs().join("bun"))?;
    let program = root.join("node_modules/.bin/bun");
    if !program.exists() {
        install::run(
            Command::new("npm")
                .args(["install", "--no-audit", BUN, "--prefix"])
                .arg(&root),
        )?;
    }
    let (script, address) = (directory.join("bun.mjs"), free_tcp_port());
    fs::write(&script, include_str!("peers/bun.mjs"))?;
    let mut command = Command::new(program);
    command.arg(script).arg(address.port().to_string());
    command.args(certificate.into_iter().flat_map(key_pair));
    command
        .env_clear()
        .envs([("DO_NOT_TRACK", "1"), ("NODE_ENV", "production")]);
    Running::start(vec![command], &directory.join("bun.log"), address, address)
}
