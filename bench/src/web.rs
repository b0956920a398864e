//! The part of the web faces: events of a channel to many sockets, beside a thread that writes.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use testkit::process::{ServerProcess, free_tcp_port};

use crate::origin;
use crate::push::{self, Pushed, Shape, Subject};
use crate::report::{Figure, Section};
use crate::tongue::Tongue;

/// What the design allows beyond the floor.
const OF_FLOOR: f64 = 1.1;
/// Events that are due at once, and to how many sockets.
const BURST: (u32, usize) = (2_000, 1_000);

/// The fan-outs as the aims are stated.
pub(crate) const SHAPES: [Shape; 2] = [
    Shape {
        sockets: 1_000,
        per_second: 50,
        seconds: 8,
    },
    Shape {
        sockets: 10_000,
        per_second: 1,
        seconds: 10,
    },
];

/// A short run that shows that it works.
pub(crate) const QUICK: [Shape; 1] = [Shape {
    sockets: 200,
    per_second: 50,
    seconds: 1,
}];

/// No limit is in the way of many sockets from one address. The header timeout is also the interval
/// of HTTP/2 pings, which the clients do not answer.
pub(crate) const LIMITS: &str = "
[limits.web]
rate_per_second = 0
accepts_per_second = 0
head_timeout_ms = 600000
[channels.bench]
policy = \"true\"
publish = \"true\"
events = [\"word\"]
";

/// A server of ours with a channel that is open to all, in front of a back end that has everything
/// held.
pub(crate) struct Ours {
    pub(crate) server: ServerProcess,
    /// Where streams are held.
    pub(crate) front: SocketAddr,
    publish: SocketAddr,
    certificate: Option<PathBuf>,
    _data: TempDir,
}

impl Ours {
    pub(crate) fn start(binary: &Path, is_tls: bool) -> anyhow::Result<Self> {
        Self::holding(binary, is_tls, origin::GRIP)
    }

    /// With a back end that gives `answer` to every request.
    pub(crate) fn holding(
        binary: &Path,
        is_tls: bool,
        answer: &'static [u8],
    ) -> anyhow::Result<Self> {
        let origin = TcpListener::bind("127.0.0.1:0")?;
        let back_end = origin.local_addr()?;
        origin::hold_all(origin, answer);
        Self::in_front_of(binary, is_tls, back_end)
    }

    /// With a back end that runs already.
    pub(crate) fn in_front_of(
        binary: &Path,
        is_tls: bool,
        back_end: SocketAddr,
    ) -> anyhow::Result<Self> {
        let data = TempDir::new()?;
        let config = data.path().join("tidings.toml");
        let (front, publish) = (free_tcp_port(), free_tcp_port());
        let settings = format!(
            "[serve]\ntls = {is_tls}\n{LIMITS}\
             [proxy]\nto = [\"http://{back_end}\"]\nlisten = \"{front}\"\ntls = {is_tls}\n\
             [holds]\npublish_listen = \"{publish}\"\n"
        );
        std::fs::write(&config, settings)?;
        let world = data.path().join("world");
        let server = ServerProcess::start(
            binary.to_str().context("the binary's path is UTF-8")?,
            &world,
            &[
                "--dev",
                "--config",
                config.to_str().context("the path is UTF-8")?,
            ],
        );
        Ok(Self {
            server,
            front,
            publish,
            certificate: is_tls.then(|| world.join(".tidings/cert.pem")),
            _data: data,
        })
    }

    pub(crate) fn subject(&self, tongue: Tongue) -> anyhow::Result<Subject> {
        let (address, door) = match tongue {
            Tongue::Held => (self.front, self.publish),
            _ => (self.server.http(), self.server.http()),
        };
        Ok(Subject {
            pids: vec![self.server.pid().context("the server runs")?],
            address,
            other_nodes: Vec::new(),
            door,
            tongue,
            certificate: self.certificate.clone(),
        })
    }
}

/// Every figure of the web faces.
pub(crate) fn web(
    binary: &Path,
    shapes: &[Shape],
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let mut figures = Vec::new();
    let mut idle = Vec::new();
    for (tongue, name, idle_aim) in [
        (Tongue::Sse, "SSE", 3.0),
        (Tongue::Socket, "WebSocket", 6.0),
    ] {
        let mut idle_kib = 0.0;
        for shape in shapes {
            progress(&format!("{name} to {}", shape.sockets));
            // A server of its own for each: memory that was given back isn't asked for again.
            let ours = Ours::start(binary, false)?;
            let (pushed, floor) = push::beside_floor(&ours.subject(tongue)?, *shape)?;
            ensure!(pushed.delivered >= 1.0, "{name}: events were lost");
            figures.extend(beside(
                &format!("{name}, 1 to {}", shape.sockets),
                &pushed,
                &floor,
            ));
            idle_kib = pushed.idle_kib;
        }
        // Memory is given out in pieces that only many followers fill.
        let figure = Figure::new(format!("a further idle {name}"), "KiB", idle_kib);
        idle.push(figure.aim(idle_aim));
    }
    figures.extend(idle);
    progress("many events at once");
    let ours = Ours::start(binary, false)?;
    let copies = push::burst(&ours.subject(Tongue::Socket)?, BURST.1, BURST.0)?;
    figures.push(
        Figure::new("WebSocket, events delivered a second", "1/s", copies)
            .aim(300_000.0)
            .larger_is_better(),
    );
    Ok(Section {
        title: "Events to many sockets",
        file: "web",
        figures,
    })
}

/// Every figure of held streams, with the journal that they have by default.
pub(crate) fn holds(
    binary: &Path,
    shapes: &[Shape],
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let mut figures = Vec::new();
    let mut idle_kib = 0.0;
    for shape in shapes {
        let to = shape.sockets;
        progress(&format!("held streams, to {to}"));
        let ours = Ours::start(binary, false)?;
        let (pushed, floor) = push::beside_floor(&ours.subject(Tongue::Held)?, *shape)?;
        ensure!(pushed.delivered >= 1.0, "held streams: events were lost");
        figures.extend(beside(&format!("held, 1 to {to}"), &pushed, &floor));
        idle_kib = pushed.idle_kib;
    }
    figures.push(Figure::new("a further idle held stream", "KiB", idle_kib).aim(3.0));
    Ok(Section {
        title: "Events to many held streams",
        file: "holds",
        figures,
    })
}

fn beside(name: &str, pushed: &Pushed, floor: &Pushed) -> [Figure; 3] {
    let figure = |what: &str, unit, scale: f64, of: fn(&Pushed) -> Duration| {
        let value = |pushed| of(pushed).as_secs_f64() * scale;
        Figure::new(format!("{name}, {what}"), unit, value(pushed))
            .floor(value(floor))
            .aim(value(floor) * OF_FLOOR)
    };
    [
        figure("CPU a copy", "µs", 1e6, |it| it.cpu_per_copy),
        figure("p50", "ms", 1e3, |it| it.p50),
        figure("p99", "ms", 1e3, |it| it.p99),
    ]
}
