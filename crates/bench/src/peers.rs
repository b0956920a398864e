//! The part of the peers: other servers and ours, in turns, with the same followers.

pub(crate) mod install;
pub(crate) mod servers;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::blaster::Blaster;
use crate::plot::{Chart, Row, shown};
use crate::push::{self, Pushed, Shape};
use crate::report::Chapter;
use crate::tongue::Tongue;
use crate::web::Ours;
use servers::Running;

/// Where the programs of peers are kept from one run to the next.
pub(crate) fn programs() -> PathBuf {
    crate::target_dir().join("peers")
}

/// A server that is compared with ours.
struct Peer {
    name: &'static str,
    start: fn(&Path, &Path) -> anyhow::Result<Running>,
    /// How it is followed, and how ours is beside it.
    ways: &'static [(&'static str, Tongue, Tongue)],
    /// A shape of its own, for one that doesn't keep up with those that all have.
    calm: Option<Shape>,
}

const PEERS: [Peer; 4] = [
    Peer {
        name: "Centrifugo 6.9.1",
        start: servers::centrifugo,
        ways: &[
            ("SSE", Tongue::CentrifugoSse, Tongue::Sse),
            ("WebSocket", Tongue::CentrifugoSocket, Tongue::Socket),
        ],
        calm: None,
    },
    Peer {
        name: "nats-server 2.15.1",
        start: servers::nats,
        ways: &[("TCP", Tongue::Nats, Tongue::Socket)],
        calm: None,
    },
    Peer {
        name: "Pushpin 1.36",
        start: servers::pushpin,
        ways: &[("held streams", Tongue::Held, Tongue::Held)],
        calm: Some(Shape {
            sockets: 1_000,
            per_second: 5,
            seconds: 10,
        }),
    },
    Peer {
        name: "Durable Streams",
        start: servers::durable,
        ways: &[("SSE", Tongue::Durable, Tongue::Sse)],
        calm: None,
    },
];

/// One measure of a peer, of ours and of the floor.
struct Comparison {
    peer: String,
    measure: String,
    unit: &'static str,
    values: [f64; 3],
}

/// Races every peer that can be had. What is known after each is given to `save`, since the whole
/// takes minutes.
pub(crate) fn peers(
    binary: &Path,
    shapes: &[Shape],
    note: &str,
    progress: &dyn Fn(&str),
    save: &dyn Fn(&Chapter) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut comparisons = Vec::new();
    let mut absent = String::new();
    for peer in &PEERS {
        progress(peer.name);
        for (way, theirs, own) in peer.ways {
            for shape in shapes.iter().chain(&peer.calm) {
                let name = format!("{}, {way}", peer.name);
                match race(peer, binary, (*theirs, *own), *shape) {
                    Ok(pushed) => comparisons.extend(compared(&name, *shape, &pushed)),
                    Err(error) => {
                        progress(&format!("{name}: {error:#}"));
                        let to = shape.sockets;
                        let _infallible = write!(absent, "\n{name}, 1 to {to}: {error:#}\n");
                        break;
                    }
                }
            }
        }
        save(&chapter(note, &comparisons, &absent))?;
    }
    Ok(())
}

/// A peer, ours and the floor in turns, each started anew.
fn race(
    peer: &Peer,
    binary: &Path,
    (theirs, own): (Tongue, Tongue),
    shape: Shape,
) -> anyhow::Result<[Pushed; 3]> {
    let scratch = TempDir::new()?;
    let running = (peer.start)(&programs(), scratch.path())?;
    let ours = Ours::start(binary, false)?;
    let ours = (ours.subject(own)?, ours);
    let floor = Blaster::start(push::frame_bytes(&ours.0)?)?;
    let subjects = [&running.subject(theirs)?, &ours.0, &floor.subject()];
    let pushed = push::race(&subjects, shape)?;
    Ok([pushed[0], pushed[1], pushed[2]])
}

fn compared(name: &str, shape: Shape, pushed: &[Pushed; 3]) -> Vec<Comparison> {
    let comparison = |measure: &str, unit, of: fn(&Pushed) -> f64| Comparison {
        peer: name.to_owned(),
        measure: format!(
            "1 to {}, {} a second, {measure}",
            shape.sockets, shape.per_second
        ),
        unit,
        values: [of(&pushed[0]), of(&pushed[1]), of(&pushed[2])],
    };
    let mut comparisons = vec![
        comparison("CPU a copy", "µs", |it| {
            it.cpu_per_copy.as_secs_f64() * 1e6
        }),
        comparison("p50", "ms", |it| it.p50.as_secs_f64() * 1e3),
        comparison("p99", "ms", |it| it.p99.as_secs_f64() * 1e3),
        comparison("an idle connection", "KiB", |it| it.idle_kib),
    ];
    if pushed[0].delivered < 1.0 {
        comparisons.push(comparison("events that came", "%", |it| {
            it.delivered * 100.0
        }));
    }
    comparisons
}

fn chapter(note: &str, comparisons: &[Comparison], absent: &str) -> Chapter {
    let mut markdown = format!(
        "{note} Each peer, Tidings and the floor (a thread that writes to every socket) had the \
         same followers in turns of a second. A server that falls behind writes many events at \
         once, which costs less a copy; its latencies show it.\n\n\
         | peer | measure | peer | Tidings | floor | |\n|---|---|---|---|---|---|\n"
    );
    let mut lines = String::new();
    let mut charts: Vec<Chart> = Vec::new();
    for it in comparisons {
        let [peer, ours, floor] = it.values;
        let verdict = match it.unit {
            "%" => "",
            _ if ours < peer => "ahead",
            _ => "behind",
        };
        let _infallible = writeln!(
            markdown,
            "| {} | {} | {} {unit} | {} {unit} | {} {unit} | {verdict} |",
            it.peer,
            it.measure,
            shown(peer),
            shown(ours),
            shown(floor),
            unit = it.unit
        );
        let _infallible = writeln!(
            lines,
            "{{\"section\":\"peers\",\"name\":{:?},\"unit\":{:?},\"value\":{ours},\
             \"floor\":{floor},\"peer\":{peer}}}",
            format!("{}, {}", it.peer, it.measure),
            it.unit
        );
        let row = Row {
            label: format!("{}, {}", it.peer, it.measure),
            values: it.values.map(Some).to_vec(),
        };
        match charts.iter_mut().find(|chart| chart.unit == it.unit) {
            Some(chart) => chart.rows.push(row),
            None => charts.push(Chart {
                title: format!("Beside peers ({})", it.unit),
                unit: it.unit,
                series: vec!["peer", "Tidings", "floor"],
                rows: vec![row],
            }),
        }
    }
    markdown.push_str(absent);
    Chapter {
        title: "Beside peers",
        file: "peers",
        markdown,
        lines,
        charts,
    }
}
