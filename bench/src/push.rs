//! One fan-out over TCP at a pace, of whatever server: what a copy costs and how old it arrives.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use memchr::memmem;
use testkit::usage::Usage;

use crate::blaster::Blaster;
use crate::clock;
use crate::crowd::{Crowd, Heard};
use crate::tongue::Tongue;
use crate::veil::{Veil, Wire};

/// A server that takes less than a quarter of the processor for so long is done with its turn.
const SETTLE_LOOK: Duration = Duration::from_millis(50);
/// How long one that is behind may take for that.
const SETTLE_MAX: Duration = Duration::from_secs(5);

/// One in so many followers comes before memory is measured.
const FIRST_PART: usize = 10;

/// How many follow, and how often something happens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) sockets: usize,
    pub(crate) per_second: u32,
    pub(crate) seconds: u32,
}

/// A server that runs.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    /// Its processes, whose cost is added up.
    pub(crate) pids: Vec<u32>,
    /// Where it is followed.
    pub(crate) address: SocketAddr,
    /// The other nodes of its cluster. Subscribers are spread evenly over all nodes.
    pub(crate) other_nodes: Vec<SocketAddr>,
    /// Where events are published.
    pub(crate) door: SocketAddr,
    pub(crate) tongue: Tongue,
    /// Its certificate, if it is behind TLS.
    pub(crate) certificate: Option<PathBuf>,
}

/// What a fan-out took.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pushed {
    /// CPU time of the server for one copy of an event.
    pub(crate) cpu_per_copy: Duration,
    pub(crate) p50: Duration,
    pub(crate) p99: Duration,
    /// Resident memory of the server for one more follower that hears nothing.
    pub(crate) idle_kib: f64,
    pub(crate) frame_bytes: usize,
    /// The part of the copies that came.
    pub(crate) delivered: f64,
}

/// What was measured of a server before anything was published to it.
struct Runner<'a> {
    subject: &'a Subject,
    crowd: Crowd,
    publisher: Publisher,
    /// CPU time of the turns up to now.
    cpu: Duration,
    idle_kib: f64,
}

impl<'a> Runner<'a> {
    fn start(subject: &'a Subject, sockets: usize) -> anyhow::Result<Self> {
        let (crowd, idle_kib) = subscribe(subject, sockets)?;
        Ok(Self {
            subject,
            crowd,
            publisher: Publisher::new(subject)?,
            cpu: Duration::ZERO,
            idle_kib,
        })
    }

    fn end(self, copies: u64) -> anyhow::Result<Pushed> {
        let heard = self.crowd.heard(copies)?;
        ensure!(heard.events > 0, "nobody heard anything");
        Ok(Pushed {
            cpu_per_copy: self.cpu.div_f64(heard.events as f64),
            p50: heard.p50,
            p99: heard.p99,
            idle_kib: self.idle_kib,
            frame_bytes: (heard.bytes / heard.events) as usize,
            delivered: heard.events as f64 / copies as f64,
        })
    }
}

/// Connects `sockets` subscribers, and returns them with the server's growth in KiB for each.
pub(crate) fn subscribe(subject: &Subject, sockets: usize) -> anyhow::Result<(Crowd, f64)> {
    // The first subscribers cause the allocations that do not depend on their number.
    let _first = Crowd::gather(subject, sockets.div_ceil(FIRST_PART))?;
    let before = resident_kib(&subject.pids)?;
    let crowd = Crowd::gather(subject, sockets)?;
    let grown = resident_kib(&subject.pids)?.saturating_sub(before);
    Ok((crowd, grown as f64 / sockets as f64))
}

/// Has a crowd follow each of `subjects` and publishes to them in turns of a second, so that
/// whatever else the machine does meets all of them alike.
pub(crate) fn race(subjects: &[&Subject], shape: Shape) -> anyhow::Result<Vec<Pushed>> {
    let runners = subjects.iter();
    let mut runners = runners
        .map(|subject| Runner::start(subject, shape.sockets))
        .collect::<anyhow::Result<Vec<_>>>()?;
    for _ in 0..shape.seconds {
        for runner in &mut runners {
            let before = cpu(&runner.subject.pids)?;
            let begun = clock::now();
            for number in 0..shape.per_second {
                // The time of an event is that of its beat, so that a late one is no younger.
                let beat = begun + Duration::from_secs(1) * number / shape.per_second;
                std::thread::sleep(beat.saturating_sub(clock::now()));
                runner.publisher.publish(beat)?;
            }
            let end = begun + Duration::from_secs(1);
            std::thread::sleep(end.saturating_sub(clock::now()));
            runner.cpu += settle(&runner.subject.pids)?.saturating_sub(before);
        }
    }
    let copies = u64::from(shape.per_second * shape.seconds) * shape.sockets as u64;
    runners
        .into_iter()
        .map(|runner| runner.end(copies))
        .collect()
}

/// Waits until `pids` have worked off what they are behind with, so that it burdens no other turn,
/// and gives their time on the processor.
fn settle(pids: &[u32]) -> anyhow::Result<Duration> {
    let latest = clock::now() + SETTLE_MAX;
    let mut last = cpu(pids)?;
    loop {
        std::thread::sleep(SETTLE_LOOK);
        let now = cpu(pids)?;
        if now.saturating_sub(last) <= SETTLE_LOOK / 4 || clock::now() > latest {
            return Ok(now);
        }
        last = now;
    }
}

/// Races `subject` with a thread that does nothing but write frames of the same size.
pub(crate) fn beside_floor(subject: &Subject, shape: Shape) -> anyhow::Result<(Pushed, Pushed)> {
    let blaster = Blaster::start(frame_bytes(subject)?)?;
    let pushed = race(&[subject, &blaster.subject()], shape)?;
    Ok((pushed[0], pushed[1]))
}

/// How large an event of `subject` is on the wire.
pub(crate) fn frame_bytes(subject: &Subject) -> anyhow::Result<usize> {
    const ONCE: Shape = Shape {
        sockets: 1,
        per_second: 1,
        seconds: 1,
    };
    Ok(race(&[subject], ONCE)?[0].frame_bytes)
}

/// Copies a second when `events` are published at once to `sockets` sockets.
pub(crate) fn burst(subject: &Subject, sockets: usize, events: u32) -> anyhow::Result<f64> {
    let crowd = Crowd::gather(subject, sockets)?;
    let mut door = TcpStream::connect(subject.door)?;
    let begun = clock::now();
    let nanos = u64::try_from(begun.as_nanos())?;
    let requests = subject
        .tongue
        .publishing(nanos)
        .request
        .repeat(events as usize);
    let mut answers = door.try_clone()?;
    // The answers are read beside, so that neither side waits for room.
    let heard: anyhow::Result<Heard> = std::thread::scope(|scope| {
        scope.spawn(move || std::io::copy(&mut answers, &mut std::io::sink()));
        let written = door.write_all(&requests);
        let heard = crowd.heard(u64::from(events) * sockets as u64);
        door.shutdown(std::net::Shutdown::Both)?;
        written?;
        heard
    });
    let heard = heard?;
    Ok(heard.events as f64 / (heard.last - begun).as_secs_f64())
}

/// Excludes the pages of files, such as the program's, which the kernel can evict at any time.
fn resident_kib(pids: &[u32]) -> anyhow::Result<u64> {
    let size = |pid| {
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"));
        let kib = line.context("no RssAnon in the process status")?;
        Ok(kib.trim_end_matches("kB").trim().parse::<u64>()?)
    };
    pids.iter().map(size).sum()
}

/// CPU time of all threads, in nanoseconds where the kernel counts them so.
pub(crate) fn cpu(pids: &[u32]) -> anyhow::Result<Duration> {
    let mut sum = Duration::ZERO;
    for pid in pids {
        let mut own = 0;
        for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
            let told = fs::read_to_string(thread?.path().join("schedstat")).unwrap_or_default();
            let nanos = told
                .split(' ')
                .next()
                .and_then(|nanos| nanos.parse::<u64>().ok());
            own += nanos.unwrap_or(0);
        }
        sum += match own {
            0 => Usage::of(*pid)?.cpu,
            nanos => Duration::from_nanos(nanos),
        };
    }
    Ok(sum)
}

/// Publishes events over one connection for as long as the server keeps it.
struct Publisher {
    door: SocketAddr,
    tongue: Tongue,
    veil: Option<Veil>,
    connection: Option<Wire>,
}

impl Publisher {
    fn new(subject: &Subject) -> anyhow::Result<Self> {
        // Backends publish to held streams without TLS.
        let is_tls = subject.tongue != Tongue::Held;
        let veil = subject.certificate.as_ref().filter(|_| is_tls);
        Ok(Self {
            door: subject.door,
            tongue: subject.tongue,
            veil: veil.map(|path| Veil::new(path, false)).transpose()?,
            connection: None,
        })
    }

    fn publish(&mut self, sent: Duration) -> anyhow::Result<()> {
        let publishing = self.tongue.publishing(u64::try_from(sent.as_nanos())?);
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Wire::connect(self.door, self.veil.as_ref())?,
        };
        connection.write_all(&publishing.request)?;
        if !publishing.is_answered || is_kept(&mut connection)? {
            self.connection = Some(connection);
        }
        Ok(())
    }
}

/// Reads a short answer; true if another request may follow.
fn is_kept(connection: &mut Wire) -> anyhow::Result<bool> {
    let mut answer = Vec::new();
    let mut bytes = [0; 4096];
    let head = loop {
        let len = connection.read(&mut bytes)?;
        ensure!(len > 0, "an event was not answered");
        answer.extend_from_slice(&bytes[..len]);
        if let Some(head) = memmem::find(&answer, b"\r\n\r\n") {
            break head;
        }
    };
    let fields = String::from_utf8_lossy(&answer[..head]).to_lowercase();
    ensure!(
        fields.starts_with("http/1.1 2"),
        "an event was answered {fields}"
    );
    let len = fields.split("content-length: ").nth(1);
    let len = len.and_then(|rest| rest.split("\r\n").next());
    let Some(Ok(len)) = len.map(str::parse::<usize>) else {
        return Ok(false);
    };
    let missing = (head + 4 + len).saturating_sub(answer.len());
    connection.read_exact(&mut vec![0; missing])?;
    Ok(!fields.contains("connection: close"))
}
