//! The part of the comeback: held streams whose server is killed while much is published.
//!
//! Each stream follows one channel like an EventSource and comes back with the last id it has. In
//! the end every publication that was answered must have reached every stream once, or stand within
//! a gap that the stream was told of.

mod listener;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::clock;
use crate::origin;
use crate::report::{Figure, Section};
use crate::spread::Spread;
use crate::web::Ours;
use listener::{Listener, Position};

/// A hundred publications a second, by as many as need not wait for each other's answers.
const PUBLISHERS: u32 = 20;
const PUBLISH_EVERY: Duration = Duration::from_millis(200);
/// How long is published before the kill, and after everybody is back.
const SETTLED: Duration = Duration::from_secs(5);
/// How long any step may take.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// What all streams share.
#[derive(Debug)]
struct Scene {
    front: SocketAddr,
    door: SocketAddr,
    /// When the server was killed, by the clock of the machine; zero until then.
    killed: AtomicU64,
    is_over: AtomicBool,
}

/// What became of the publications.
#[derive(Debug, Default)]
struct Published {
    /// The places of those that were answered, in their order.
    answered: Vec<u64>,
    /// Those of which nobody knows.
    unanswered: usize,
}

/// Kills the server under `streams` held streams and a hundred publications a second.
pub(crate) async fn comeback(
    binary: &Path,
    streams: usize,
    progress: &dyn Fn(&str),
) -> anyhow::Result<Section> {
    let mut ours = Ours::holding(binary, false, origin::NUMBERED)?;
    let scene = Arc::new(Scene {
        front: ours.front,
        door: ours.server.http(),
        killed: AtomicU64::new(0),
        is_over: AtomicBool::new(false),
    });
    let mut listeners = Vec::new();
    for ticket in 0..streams {
        let listener = Listener::new(scene.clone(), ticket);
        listeners.push((listener.position(), tokio::spawn(listener.live())));
    }
    reach(&listeners, |position| position.is_following()).await?;
    progress("gathered; much is published");
    let publishing: Vec<_> = (0..PUBLISHERS)
        .map(|number| tokio::spawn(publish(scene.clone(), PUBLISH_EVERY / PUBLISHERS * number)))
        .collect();
    sleep(SETTLED).await;
    progress("the server is killed");
    let killed = u64::try_from(clock::now().as_nanos())?;
    scene.killed.store(killed, Ordering::Relaxed);
    tokio::task::block_in_place(|| {
        ours.server.signal("KILL");
        ours.server.kill();
        ours.server.restart();
    });
    reach(&listeners, |position| position.returned().is_some()).await?;
    progress("all are back");
    sleep(SETTLED).await;
    scene.is_over.store(true, Ordering::Relaxed);
    let mut published = Published::default();
    for publishing in publishing {
        published.add(publishing.await??);
    }
    let last = published.answered.last().copied();
    let last = last.context("nothing was published")?;
    reach(&listeners, |position| position.at() >= last).await?;
    let mut sums = Sums::default();
    for (position, living) in listeners {
        living.abort();
        sums.add(&position, &published)?;
    }
    Ok(section(&published, &sums))
}

/// Waits until every stream `is_there`.
async fn reach<T>(
    listeners: &[(Arc<Position>, T)],
    is_there: impl Fn(&Position) -> bool,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + PATIENCE;
    for (position, _) in listeners {
        while !is_there(position) {
            ensure!(Instant::now() < deadline, "{position:?} does not get there");
            sleep(LOOK_AGAIN).await;
        }
    }
    Ok(())
}

/// Publishes on the beat, whether the server is there or not.
async fn publish(scene: Arc<Scene>, first: Duration) -> anyhow::Result<Published> {
    let mut published = Published::default();
    let mut connection = None;
    let mut beat = Instant::now() + first;
    sleep_until(beat).await;
    while !scene.is_over.load(Ordering::Relaxed) {
        match timeout(PATIENCE, publish_once(scene.door, &mut connection)).await? {
            Ok(place) => published.answered.push(place),
            Err(_) => {
                published.unanswered += 1;
                connection = None;
            }
        }
        beat += PUBLISH_EVERY;
        sleep_until(beat).await;
    }
    Ok(published)
}

/// Publishes an event and gives its place in the channel.
async fn publish_once(door: SocketAddr, kept: &mut Option<TcpStream>) -> anyhow::Result<u64> {
    const EVENT: &str = r#"{"event":"word","data":"a word or two that somebody wrote in a room"}"#;
    let connection = match kept {
        Some(connection) => connection,
        None => kept.insert(TcpStream::connect(door).await?),
    };
    let request = format!(
        "POST /v1/holds/bench HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
         Content-Length: {}\r\n\r\n{EVENT}",
        EVENT.len()
    );
    connection.write_all(request.as_bytes()).await?;
    let mut answer = Vec::new();
    loop {
        ensure!(connection.read_buf(&mut answer).await? > 0, "no answer");
        let Some(end) = memchr::memmem::find(&answer, b"\r\n\r\n") else {
            continue;
        };
        if let Ok(body) = serde_json::from_slice::<Value>(&answer[end + 4..]) {
            let id = body["id"].as_str().context("an answer has an id")?;
            return listener::place(id).context("an id has a place");
        }
    }
}

/// What was heard over all streams.
#[derive(Debug, Default)]
struct Sums {
    streams: usize,
    back: Option<Spread>,
    frames: u64,
    gaps: u64,
    told_missing: u64,
    repeats: u64,
}

impl Sums {
    /// Adds a stream, which must not have missed anything unsaid.
    fn add(&mut self, position: &Position, published: &Published) -> anyhow::Result<()> {
        let heard = position.heard();
        for (after, before) in &heard.skipped {
            let missed = published.between(*after, *before);
            ensure!(missed == 0, "{missed} publications were missed unsaid");
        }
        for (after, upto) in &heard.gaps {
            self.told_missing += published.between(*after, *upto + 1);
        }
        self.streams += 1;
        self.frames += heard.frames;
        self.gaps += heard.gaps.len() as u64;
        self.repeats += heard.repeats;
        let returned = position.returned().context("it is back")?;
        self.back.get_or_insert_with(Spread::new).record(returned);
        Ok(())
    }
}

impl Published {
    fn add(&mut self, other: Self) {
        self.answered.extend(other.answered);
        self.answered.sort_unstable();
        self.unanswered += other.unanswered;
    }

    /// Answered publications behind `after` and before `before`.
    fn between(&self, after: u64, before: u64) -> u64 {
        let first = self.answered.partition_point(|place| *place <= after);
        let end = self.answered.partition_point(|place| *place < before);
        end.saturating_sub(first) as u64
    }
}

fn section(published: &Published, sums: &Sums) -> Section {
    let streams = sums.streams as f64;
    let back = |of: fn(&Spread) -> Duration| {
        let back = sums.back.as_ref().map(of).unwrap_or_default();
        back.as_secs_f64()
    };
    let a_stream = |name, sum: u64| Figure::new(name, "a stream", sum as f64 / streams);
    Section {
        title: "Held streams after the death of their server",
        file: "comeback",
        figures: vec![
            Figure::new("held streams", "streams", streams),
            Figure::new(
                "publications answered",
                "publications",
                published.answered.len() as f64,
            ),
            Figure::new(
                "publications without an answer, while it was dead",
                "publications",
                published.unanswered as f64,
            ),
            Figure::new("a stream is back, p50", "s", back(Spread::p50)),
            Figure::new("a stream is back, p99", "s", back(Spread::p99)),
            Figure::new("a stream is back, max", "s", back(Spread::max)),
            a_stream("publications heard", sums.frames),
            a_stream("gaps told", sums.gaps),
            a_stream("publications told as missing", sums.told_missing),
            a_stream("publications told twice", sums.repeats),
            a_stream("publications missed unsaid", 0),
        ],
    }
}
