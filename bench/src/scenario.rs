//! What is measured: each function starts a fresh server, loads it, and returns its figures.

pub(crate) mod relay;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::Bytes;
use quinn::Connection;
use tempfile::TempDir;
use testkit::process::ServerProcess;
use testkit::usage::Usage;
use tokio::task::JoinSet;

use crate::bare::Bare;
use crate::floor;
use crate::load::{self, Dialer, Swarm};
use crate::push::Shape;
use crate::report::{Figure, Section};
use crate::spread::Spread;
use crate::web;

/// The watches of one connection in every fan-out, as the design's aims are stated.
const WATCHES_A_CONNECTION: usize = 100;
const MICROS: f64 = 1e6;
const MILLIS: f64 = 1e3;

/// A fan-out: how many watchers, how many events after one that warms up, and how far apart. The
/// paces leave both cores some idle time, so that latencies don't add up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FanOut {
    watchers: usize,
    events: usize,
    pace: Duration,
}

impl FanOut {
    const THOUSAND: Self = Self {
        watchers: 1_000,
        events: 500,
        pace: Duration::from_millis(20),
    };
    const HUNDRED_THOUSAND: Self = Self {
        watchers: 100_000,
        events: 20,
        pace: Duration::from_secs(1),
    };
}

/// How much of each scenario to run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    pub(crate) fan_outs: &'static [FanOut],
    /// Connections of the memory scenario.
    pub(crate) idle_connections: usize,
    /// How often readers are suspended beside a writer.
    pub(crate) suspensions: usize,
    /// Writes of each latency scenario.
    pub(crate) writes: usize,
    /// Sockets of the herd.
    pub(crate) herd: usize,
    /// Held streams that come back.
    pub(crate) held: usize,
    /// Turns of each way to a back end.
    pub(crate) turns: u32,
    /// The fan-outs of the web faces.
    pub(crate) shapes: &'static [Shape],
}

impl Extent {
    pub(crate) const WHOLE: Self = Self {
        fan_outs: &[FanOut::THOUSAND, FanOut::HUNDRED_THOUSAND],
        idle_connections: 2_000,
        suspensions: 40,
        writes: 500,
        herd: 50_000,
        held: 10_000,
        turns: 6,
        shapes: &web::SHAPES,
    };
    pub(crate) const QUICK: Self = Self {
        fan_outs: &[FanOut::THOUSAND],
        idle_connections: 100,
        suspensions: 2,
        writes: 50,
        herd: 1_500,
        held: 500,
        turns: 1,
        shapes: &web::QUICK,
    };
}

/// A server with its data in a temporary directory.
struct Bench {
    server: Server,
    dialer: Dialer,
    data: TempDir,
}

enum Server {
    Bare(Bare),
    Tidings(Box<ServerProcess>),
}

impl Bench {
    fn start(binary: &Path) -> anyhow::Result<Self> {
        Self::start_in(binary, TempDir::new()?, None)
    }

    fn start_in(binary: &Path, data: TempDir, window_bytes: Option<u32>) -> anyhow::Result<Self> {
        let binary = binary.to_str().context("the binary's path is UTF-8")?;
        // The limits of a node that a few machines load on purpose.
        let world = data.path().join("world");
        let arguments = ["--dev", "--config", &limits(data.path())?];
        let server = ServerProcess::start(binary, &world, &arguments);
        let dialer = Dialer::new(server.mark(), &world, window_bytes)?;
        let server = Server::Tidings(Box::new(server));
        Ok(Self {
            server,
            dialer,
            data,
        })
    }

    /// The floor of all that goes over QUIC: the library alone.
    fn bare() -> anyhow::Result<Self> {
        let data = TempDir::new()?;
        let server = Bare::start(data.path())?;
        let dialer = Dialer::new(server.address, data.path(), None)?;
        let server = Server::Bare(server);
        Ok(Self {
            server,
            dialer,
            data,
        })
    }

    fn usage(&self) -> anyhow::Result<Usage> {
        match &self.server {
            Server::Bare(server) => server.usage(),
            Server::Tidings(server) => Ok(server.usage()),
        }
    }
}

fn limits(directory: &Path) -> anyhow::Result<String> {
    let path = directory.join("tidings.toml");
    std::fs::write(
        &path,
        "[limits.mark]\nwatches = 200000\nconnections_per_address = 20000\n\
         rate_per_second = 0\naccepts_per_second = 0\n",
    )?;
    Ok(path.to_str().context("the path is UTF-8")?.to_owned())
}

/// One writer and one watcher, writes spaced by a clock and not by their answers.
pub(crate) async fn latency(binary: &Path, extent: Extent) -> anyhow::Result<Section> {
    const PACE: Duration = Duration::from_millis(20);
    let bench = Bench::start(binary)?;
    let sync = floor::sync(bench.data.path())?;
    let publish = floor::publish(bench.data.path(), PACE)?;
    let mut swarm = Swarm::open(bench.dialer.dial_many(1).await?, 1, "/").await?;
    let writer = bench.dialer.dial().await?;
    let answers = write_at(&writer, extent.writes, PACE).await?;
    swarm.wait_for(extent.writes as u64).await?;
    let ages = swarm.take_ages();
    Ok(Section {
        title: "A write to its one watcher, synced",
        file: "latency",
        figures: vec![
            millis("write to watcher p50", ages.p50())
                .floor_of(publish.p50())
                .aim(2.0),
            millis("write to watcher p99", ages.p99())
                .floor_of(publish.p99())
                .aim(100.0),
            millis("write answered p50", answers.p50()).floor_of(publish.p50()),
            millis("write answered p99", answers.p99()).floor_of(publish.p99()),
            millis("one fdatasync p50", sync.p50()),
            millis("one fdatasync p99", sync.p99()),
        ],
    })
}

/// One event to many watches of one prefix.
pub(crate) async fn fan_out(
    binary: &Path,
    extent: Extent,
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let (block_send, packet_send) = floor::udp_send()?;
    let micros = |name, time: Duration| Figure::new(name, "µs", time.as_secs_f64() * MICROS);
    let mut figures = vec![
        micros("bare UDP send, 200 B", block_send),
        micros("bare UDP send, full packet", packet_send),
    ];
    for fan_out in extent.fan_outs {
        let watchers = fan_out.watchers;
        progress(&format!("{watchers} watchers of the bare library"));
        let floor = fan_out.run(Bench::bare()?).await?;
        progress(&format!("{watchers} watchers"));
        let ours = fan_out.run(Bench::start(binary)?).await?;
        let aim = if watchers > 10_000 { 500.0 } else { 100.0 };
        figures.extend([
            millis(format!("1 to {watchers} p50"), ours.ages.p50()).floor_of(floor.ages.p50()),
            millis(format!("1 to {watchers} p99"), ours.ages.p99())
                .floor_of(floor.ages.p99())
                .aim(aim),
            Figure::new(
                format!("1 to {watchers} server CPU a delivery"),
                "µs",
                ours.cpu_micros,
            )
            .floor(floor.cpu_micros)
            .aim(3.0),
        ]);
    }
    Ok(Section {
        title: "One event to many watchers",
        file: "fan-out",
        figures,
    })
}

/// What a fan-out took.
struct Delivered {
    ages: Spread,
    /// CPU time of the server for each event and watch.
    cpu_micros: f64,
    /// The growth of the server's resident memory per watch, including its share of a connection.
    watch_kib: f64,
}

/// The watches of one server in a fan-out.
struct Audience<'a> {
    server: &'a Bench,
    swarm: Swarm,
    writer: Connection,
    resident_bytes_before: u64,
}

impl FanOut {
    async fn run(self, bench: Bench) -> anyhow::Result<Delivered> {
        let [delivered] = self.race([(&bench, &bench)]).await?;
        Ok(delivered)
    }

    /// Each pair is the server that is written to, and the one that is watched and measured. The
    /// pairs take turns of one event.
    async fn race<const N: usize>(
        self,
        pairs: [(&Bench, &Bench); N],
    ) -> anyhow::Result<[Delivered; N]> {
        let mut audiences = Vec::new();
        for (origin, server) in pairs {
            audiences.push(self.subscribe(origin, server).await?);
        }
        let mut cpu_before = Vec::new();
        for audience in &mut audiences {
            self.publish(audience, 0).await?;
            audience.swarm.take_ages();
            cpu_before.push(audience.server.usage()?.cpu);
        }
        for number in 1..=self.events {
            for audience in &mut audiences {
                let begun = Instant::now();
                self.publish(audience, number).await?;
                tokio::time::sleep(self.pace.saturating_sub(begun.elapsed())).await;
            }
        }
        let mut results = Vec::new();
        for (audience, cpu_before) in audiences.iter().zip(cpu_before) {
            let usage = audience.server.usage()?;
            let cpu = usage.cpu - cpu_before;
            let grown = (usage.resident_bytes).saturating_sub(audience.resident_bytes_before);
            results.push(Delivered {
                watch_kib: grown as f64 / 1024.0 / self.watchers as f64,
                ages: audience.swarm.take_ages(),
                cpu_micros: cpu.as_secs_f64() * MICROS / (self.watchers * self.events) as f64,
            });
        }
        results.try_into().ok().context("a result for each pair")
    }

    async fn subscribe<'a>(
        self,
        origin: &Bench,
        server: &'a Bench,
    ) -> anyhow::Result<Audience<'a>> {
        let resident_bytes_before = server.usage()?.resident_bytes;
        let count = self.watchers.div_ceil(WATCHES_A_CONNECTION);
        let connections = server.dialer.dial_many(count).await?;
        Ok(Audience {
            server,
            swarm: Swarm::open(connections, WATCHES_A_CONNECTION, "/").await?,
            writer: origin.dialer.dial().await?,
            resident_bytes_before,
        })
    }

    /// Writes the event `number`, counted from 0, and waits until every watch has it.
    async fn publish(self, audience: &mut Audience<'_>, number: usize) -> anyhow::Result<()> {
        let body = Bytes::from(format!("event {number}"));
        load::publish(&audience.writer, "/event.md", body).await?;
        let deliveries = self.watchers * (number + 1);
        audience.swarm.wait_for(deliveries as u64).await
    }
}

/// Resident memory of connections and watches that do nothing.
pub(crate) async fn memory(binary: &Path, extent: Extent) -> anyhow::Result<Section> {
    let bare = Resident::of(&Bench::bare()?, extent.idle_connections).await?;
    let ours = Resident::of(&Bench::start(binary)?, extent.idle_connections).await?;
    let figure = |name, value| Figure::new(name, "KiB", value);
    Ok(Section {
        title: "Resident memory",
        file: "memory",
        figures: vec![
            figure("an idle connection", ours.connection)
                .floor(bare.connection)
                .aim(40.0),
            figure("its first watch", ours.first).floor(bare.first),
            figure("a further watch, stream included", ours.further).floor(bare.further),
            figure(
                "a further watch beyond its stream",
                ours.further - bare.further,
            )
            .aim(0.6),
        ],
    })
}

/// What each thing takes, in KiB.
struct Resident {
    connection: f64,
    first: f64,
    further: f64,
}

impl Resident {
    async fn of(bench: &Bench, count: usize) -> anyhow::Result<Self> {
        let kib = |before: u64, things: usize| -> anyhow::Result<f64> {
            let grown = bench.usage()?.resident_bytes.saturating_sub(before);
            Ok(grown as f64 / 1024.0 / things as f64)
        };
        let before = bench.usage()?.resident_bytes;
        let connections = bench.dialer.dial_many(count).await?;
        let connection = kib(before, count)?;
        let before = bench.usage()?.resident_bytes;
        let _sparse = Swarm::open(connections.clone(), 1, "/a/").await?;
        let first = kib(before, count)?;
        let before = bench.usage()?.resident_bytes;
        let further = WATCHES_A_CONNECTION - 1;
        let _full = Swarm::open(connections, further, "/b/").await?;
        Ok(Self {
            connection,
            first,
            further: kib(before, count * further)?,
        })
    }
}

/// Write latency while every reader reads, and while one in ten is suspended, by turns on one
/// server: what disturbs the machine disturbs both. The tree lies in memory where there is a file
/// system for that, since the disk varies by more than what is looked for.
pub(crate) async fn suspended(binary: &Path, extent: Extent) -> anyhow::Result<Section> {
    const READERS: usize = 20;
    const WATCHES: usize = 10;
    const PACE: Duration = Duration::from_millis(2);
    const ROUND_WRITES: usize = 100;
    /// A suspended reader's stream is full after a few events.
    const WINDOW_BYTES: u32 = 1024;
    let memory = Path::new("/dev/shm");
    let data = match memory.is_dir() {
        true => TempDir::new_in(memory)?,
        false => TempDir::new()?,
    };
    let bench = Bench::start_in(binary, data, Some(WINDOW_BYTES))?;
    let reading = bench.dialer.dial_many(READERS - READERS / 10).await?;
    let _reading = Swarm::open(reading, WATCHES, "/").await?;
    let sleepy = bench.dialer.dial_many(READERS / 10).await?;
    let mut sleepy = Swarm::open(sleepy, WATCHES, "/").await?;
    let writer = bench.dialer.dial().await?;
    write_at(&writer, ROUND_WRITES, PACE).await?;
    // The p99 of each round, of which the middle one counts: a stall of the machine is in one.
    let mut rounds = [Spread::new(), Spread::new()];
    let mut written = ROUND_WRITES;
    for round in 0..extent.suspensions {
        // Whoever comes first in a pair comes second in the next.
        for is_suspended in [round % 2 == 0, round % 2 == 1] {
            sleepy.suspend(is_suspended);
            let answers = write_at(&writer, ROUND_WRITES, PACE).await?;
            rounds[usize::from(is_suspended)].record(answers.p99());
            written += ROUND_WRITES;
            sleepy.suspend(false);
            // Whoever was suspended catches up, and misses nothing.
            let expected = written * WATCHES * (READERS / 10);
            sleepy.wait_for(expected as u64).await?;
        }
    }
    let [all, few] = rounds.map(|rounds| rounds.p50());
    Ok(Section {
        title: "Writers beside suspended readers",
        file: "suspended",
        figures: vec![
            millis("write p99 of a round, all of 20 readers reading", all),
            millis("write p99 of a round, 2 of 20 readers suspended", few)
                .floor_of(all)
                .aim(all.as_secs_f64() * MILLIS * 1.1),
        ],
    })
}

/// As many synced publishes as writers side by side get through.
pub(crate) async fn throughput(binary: &Path, extent: Extent) -> anyhow::Result<Section> {
    let mut figures = Vec::new();
    for writers in [1, 32] {
        let bench = Bench::start(binary)?;
        let publish = floor::publish(bench.data.path(), Duration::ZERO)?;
        let connections = bench.dialer.dial_many(writers).await?;
        let begun = Instant::now();
        let mut tasks = JoinSet::new();
        for (index, connection) in connections.into_iter().enumerate() {
            tasks.spawn(write_in_turn(connection, index, extent.writes));
        }
        while let Some(written) = tasks.join_next().await {
            written??;
        }
        let rate = (writers * extent.writes) as f64 / begun.elapsed().as_secs_f64();
        figures.push(
            Figure::new(
                format!("publishes a second, {writers} writers"),
                "1/s",
                rate,
            )
            .floor(1.0 / publish.p50().as_secs_f64())
            .larger_is_better(),
        );
    }
    Ok(Section {
        title: "Synced publishes",
        file: "throughput",
        figures,
    })
}

async fn write_in_turn(connection: Connection, writer: usize, writes: usize) -> anyhow::Result<()> {
    for number in 0..writes {
        let body = Bytes::from(format!("{writer} writes {number}"));
        load::publish(&connection, &format!("/writer-{writer}.md"), body).await?;
    }
    Ok(())
}

/// Publishes `count` times on the beat of `pace`, however long an answer takes; ages of the answers
/// count from the beat, so a stall shows in every write that it delays.
async fn write_at(writer: &Connection, count: usize, pace: Duration) -> anyhow::Result<Spread> {
    let ages = Arc::new(std::sync::Mutex::new(Spread::new()));
    let mut writes: JoinSet<anyhow::Result<()>> = JoinSet::new();
    let mut beat = tokio::time::interval(pace);
    for number in 0..count {
        beat.tick().await;
        let (writer, ages) = (writer.clone(), Arc::clone(&ages));
        writes.spawn(async move {
            let begun = Instant::now();
            let path = format!("/latency/{}.md", number % 10);
            load::publish(&writer, &path, Bytes::from(format!("write {number}"))).await?;
            ages.lock()
                .unwrap_or_else(std::sync::PoisonError::into_inner)
                .record(begun.elapsed());
            Ok(())
        });
    }
    while let Some(written) = writes.join_next().await {
        written??;
    }
    let ages = ages
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner);
    Ok(ages.clone())
}

fn millis(name: impl Into<String>, value: Duration) -> Figure {
    Figure::new(name, "ms", value.as_secs_f64() * MILLIS)
}

impl Figure {
    /// A floor in milliseconds.
    fn floor_of(self, floor: Duration) -> Self {
        self.floor(floor.as_secs_f64() * MILLIS)
    }
}
