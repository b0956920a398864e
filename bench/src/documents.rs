//! The document store: import time, memory and publish latency.

pub(crate) mod bare;

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::ensure;
use testkit::process::ServerProcess;

use crate::report::{Figure, Section};
use crate::spread::Spread;

/// The number of documents, in a full and in a quick run.
const DOCUMENTS: [usize; 2] = [50_000, 1_000];
const DOCUMENTS_PER_DIRECTORY: usize = 100;
/// The server begins a checkpoint this many changes after its start.
const CHECKPOINT_EVERY: usize = 32_768;
/// Publishes and bare syncs alternate in turns of this many.
const TURN: usize = 50;
/// Time for background work to finish before memory is read.
const SETTLE: Duration = Duration::from_secs(2);
const MEMORY_AIM_MIB: f64 = 100.0;

/// What an import cost.
struct Import {
    seconds: f64,
    imported_mib: f64,
    restarted_mib: f64,
}

struct Latencies {
    publish: Spread,
    sync: Spread,
    /// The publishes from the start of a checkpoint to its end, and the syncs in the same turns.
    checkpoint: Option<[Spread; 2]>,
}

pub(crate) fn measure(
    binary: &Path,
    baseline: Option<&Path>,
    is_quick: bool,
) -> anyhow::Result<Section> {
    let (scratch, count) = (tempfile::tempdir()?, DOCUMENTS[usize::from(is_quick)]);
    let dir = scratch.path();
    let notes = dir.join("notes");
    for number in 0..count {
        let file = notes.join(name(number));
        if number % DOCUMENTS_PER_DIRECTORY == 0 {
            fs::create_dir_all(file.with_file_name(""))?;
        }
        fs::write(file, body(number))?;
    }
    let (server, own) = import(binary, &notes, &dir.join("data"))?;
    let latencies = publish(&server, dir, count, is_quick)?;
    drop(server);
    let mut figures = latencies.figures();
    let bare = bare::start(bare::Tree::create(dir.join("bare"))?)?;
    figures.extend(compare(
        binary,
        bare.address,
        "the files alone",
        count / 10,
    )?);
    if let Some(baseline) = baseline {
        let baseline = start(baseline, &dir.join("baseline"));
        figures.extend(compare(
            binary,
            baseline.http(),
            "the baseline",
            count / 10,
        )?);
    }
    let documents = format!("{} documents", grouped(count));
    let memory = |name: String, mib| Figure::new(name, "MiB", mib).aim(MEMORY_AIM_MIB);
    figures.extend([
        Figure::new(format!("Import of {documents}"), "s", own.seconds),
        memory(
            format!("Memory after importing {documents}"),
            own.imported_mib,
        ),
        memory(
            format!("Memory after a restart with {documents}"),
            own.restarted_mib,
        ),
    ]);
    Ok(Section {
        title: "Documents",
        file: "documents",
        figures,
    })
}

/// Imports `notes` into a new server, and restarts the server.
fn import(binary: &Path, notes: &Path, data: &Path) -> anyhow::Result<(ServerProcess, Import)> {
    // Keeps the write-back of earlier steps out of the measurement.
    rustix::fs::sync();
    let mut server = start(binary, data);
    let begun = Instant::now();
    let output = Command::new(binary)
        .arg("import")
        .arg(notes)
        .args(["/", "--url", &server.url()])
        .output()?;
    let seconds = begun.elapsed().as_secs_f64();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "import failed: {errors}");
    let imported_mib = resident_mib(&server);
    ensure!(server.stop().success(), "unclean stop: {}", server.log());
    server.restart();
    let import = Import {
        seconds,
        imported_mib,
        restarted_mib: resident_mib(&server),
    };
    Ok((server, import))
}

fn resident_mib(server: &ServerProcess) -> f64 {
    std::thread::sleep(SETTLE);
    server.usage().resident_bytes as f64 / f64::from(1 << 20)
}

/// Publishes new versions, one at a time, until the server has written a checkpoint.
fn publish(
    server: &ServerProcess,
    dir: &Path,
    count: usize,
    is_quick: bool,
) -> anyhow::Result<Latencies> {
    let checkpoint_inode = || fs::metadata(server.data().join(".tidings/index")).map(|it| it.ino());
    let first_inode = checkpoint_inode()?;
    let mut connection = connect(server.http())?;
    let mut file = File::create(dir.join("floor"))?;
    let mut latencies = Latencies {
        publish: Spread::new(),
        sync: Spread::new(),
        checkpoint: None,
    };
    let mut sent = 0;
    while checkpoint_inode()? == first_inode && !(is_quick && sent >= count) {
        ensure!(
            sent < 2 * CHECKPOINT_EVERY,
            "the server wrote no checkpoint"
        );
        let (mut publishes, mut syncs) = (Spread::new(), Spread::new());
        for number in sent..sent + TURN {
            let (name, body) = (name(number % count), body(count + number));
            let begun = Instant::now();
            put(&mut connection, &name, &body)?;
            publishes.record(begun.elapsed());
        }
        sent += TURN;
        for number in 0..TURN {
            let (body, begun) = (body(number), Instant::now());
            file.write_all(body.as_bytes())?;
            file.sync_data()?;
            syncs.record(begun.elapsed());
        }
        latencies.publish.merge(&publishes);
        latencies.sync.merge(&syncs);
        if sent >= CHECKPOINT_EVERY {
            let during = &mut latencies.checkpoint;
            let during = during.get_or_insert_with(|| [Spread::new(), Spread::new()]);
            during[0].merge(&publishes);
            during[1].merge(&syncs);
        }
    }
    Ok(latencies)
}

/// Publishes `count` new documents, and then a new version of each, in turns to a new server of
/// `binary` and to the server at `other`.
fn compare(
    binary: &Path,
    other: SocketAddr,
    other_name: &str,
    count: usize,
) -> anyhow::Result<Vec<Figure>> {
    let data = tempfile::tempdir()?;
    let server = start(binary, data.path());
    let mut connections = [connect(server.http())?, connect(other)?];
    let mut figures = Vec::new();
    for (version, kind) in ["new document", "new version"].into_iter().enumerate() {
        let mut spreads = [Spread::new(), Spread::new()];
        for first in (0..count).step_by(TURN) {
            for (connection, spread) in connections.iter_mut().zip(&mut spreads) {
                for number in first..first + TURN {
                    let name = name(number);
                    let body = body(version * count + number);
                    let begun = Instant::now();
                    put(connection, &name, &body)?;
                    spread.record(begun.elapsed());
                }
            }
        }
        let [ours, others] = spreads.map(|spread| spread.p50().as_secs_f64() * 1e6);
        let name = format!("Publish of a {kind} beside {other_name}, p50");
        figures.push(Figure::new(name, "µs", ours).floor(others));
    }
    Ok(figures)
}

fn start(binary: &Path, data: &Path) -> ServerProcess {
    ServerProcess::start(&binary.to_string_lossy(), data, &["--dev"])
}

fn connect(server: SocketAddr) -> anyhow::Result<BufReader<TcpStream>> {
    let stream = TcpStream::connect(server)?;
    stream.set_nodelay(true)?;
    Ok(BufReader::new(stream))
}

fn put(connection: &mut BufReader<TcpStream>, name: &str, body: &str) -> anyhow::Result<()> {
    let request = format!(
        "PUT /v1/documents/{name} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    connection.get_mut().write_all(request.as_bytes())?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let is_open = connection.read_line(&mut head)? > 0;
        ensure!(is_open, "the server closed the connection");
    }
    ensure!(head.starts_with("HTTP/1.1 20"), "publish failed: {head}");
    let mut lengths = head
        .lines()
        .filter_map(|it| it.strip_prefix("content-length: "));
    let len = lengths.next().map_or(Ok(0), str::parse)?;
    Ok(connection.read_exact(&mut vec![0; len])?)
}

impl Latencies {
    fn figures(&self) -> Vec<Figure> {
        let micros = |duration: Duration| duration.as_secs_f64() * 1e6;
        let figure = |name: &str, publish, sync| {
            let name = format!("Document publish over HTTP, {name}");
            Figure::new(name, "µs", micros(publish)).floor(micros(sync))
        };
        let Self { publish, sync, .. } = self;
        let mut figures = vec![
            figure("p50", publish.p50(), sync.p50()).aim(3.0 * micros(sync.p50())),
            figure("p99", publish.p99(), sync.p99()),
            figure("maximum", publish.max(), sync.max()),
        ];
        if let Some([publish, sync]) = &self.checkpoint {
            let name = "maximum during a checkpoint";
            figures.push(figure(name, publish.max(), sync.max()));
        }
        figures
    }
}

fn name(number: usize) -> String {
    format!(
        "topic-{}/note-{number}.md",
        number / DOCUMENTS_PER_DIRECTORY
    )
}

/// About 500 bytes, different for each number.
fn body(number: usize) -> String {
    let text = "Steep the leaves for two minutes, then pour.\n".repeat(10);
    format!("# Notes on tea, part {number}\n\n{text}")
}

/// Formats a multiple of 1,000.
fn grouped(count: usize) -> String {
    format!("{},000", count / 1000)
}
