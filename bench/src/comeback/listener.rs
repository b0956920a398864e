//! One held stream, followed as an EventSource does it, and where it stands.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::ensure;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::Scene;
use crate::clock;

/// Streams dial at this distance at first, as pages do that were not all opened at once.
const ARRIVAL_STEP: Duration = Duration::from_micros(500);
/// When a browser comes back that was told nothing: at least so long after the end, and up to as
/// long again.
const RETRY: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 32 << 10;

/// Where a stream stands, for those who wait for it.
#[derive(Debug, Default)]
pub(super) struct Position {
    is_following: AtomicBool,
    at: AtomicU64,
    /// Nanoseconds from the kill to the first answer after it.
    returned: AtomicU64,
    heard: Mutex<Heard>,
}

/// What a stream was told. Places are those of ids.
#[derive(Clone, Debug, Default)]
pub(super) struct Heard {
    pub(super) frames: u64,
    pub(super) repeats: u64,
    /// Two places that were told one after the other though others lie between.
    pub(super) skipped: Vec<(u64, u64)>,
    /// The place before each gap that was told, and the one that it led to.
    pub(super) gaps: Vec<(u64, u64)>,
}

impl Position {
    pub(super) fn is_following(&self) -> bool {
        self.is_following.load(Ordering::Relaxed)
    }

    pub(super) fn at(&self) -> u64 {
        self.at.load(Ordering::Relaxed)
    }

    /// How long after the kill it was answered again.
    pub(super) fn returned(&self) -> Option<Duration> {
        let nanos = self.returned.load(Ordering::Relaxed);
        (nanos > 0).then(|| Duration::from_nanos(nanos))
    }

    pub(super) fn heard(&self) -> MutexGuard<'_, Heard> {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A page that follows the channel.
#[derive(Debug)]
pub(super) struct Listener {
    scene: Arc<Scene>,
    ticket: usize,
    position: Arc<Position>,
    /// What it comes back with.
    last_id: String,
    has_begun: bool,
    /// The event whose lines are being read.
    is_gap: bool,
    has_data: bool,
}

impl Listener {
    pub(super) fn new(scene: Arc<Scene>, ticket: usize) -> Self {
        Self {
            scene,
            ticket,
            position: Arc::default(),
            last_id: String::new(),
            has_begun: false,
            is_gap: false,
            has_data: false,
        }
    }

    pub(super) fn position(&self) -> Arc<Position> {
        self.position.clone()
    }

    /// Follows, and comes back after every end, until the task is dropped.
    pub(super) async fn live(mut self) {
        let ticket = u32::try_from(self.ticket).unwrap_or(u32::MAX);
        sleep(ARRIVAL_STEP.saturating_mul(ticket)).await;
        // Any run of tickets is spread evenly.
        let chance = f64::from(ticket) * 0.618_033_988_749_895 % 1.0;
        loop {
            let _the_end = self.follow().await;
            sleep(RETRY.mul_f64(1.0 + chance)).await;
        }
    }

    async fn follow(&mut self) -> anyhow::Result<()> {
        let mut socket = TcpStream::connect(self.scene.front).await?;
        let resume = match &self.last_id[..] {
            "" => String::new(),
            id => format!("Last-Event-ID: {id}\r\n"),
        };
        let request = format!(
            "GET /room HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n{resume}\r\n"
        );
        socket.write_all(request.as_bytes()).await?;
        (self.is_gap, self.has_data) = (false, false);
        let mut read = Vec::with_capacity(READ_BYTES);
        let mut is_head = true;
        loop {
            ensure!(socket.read_buf(&mut read).await? > 0, "the server is gone");
            let mut done = 0;
            while let Some(len) = memchr::memchr(b'\n', &read[done..]) {
                let line = str::from_utf8(&read[done..done + len])?.trim_end();
                done += len + 1;
                if !is_head {
                    self.hear(line);
                } else if line.is_empty() {
                    is_head = false;
                    self.arrive();
                } else if line.starts_with("HTTP/") {
                    ensure!(line.contains(" 200 "), "answered {line}");
                }
            }
            read.drain(..done);
            if read.is_empty() {
                // Thousands of these wait for their next event.
                read = Vec::new();
            }
        }
    }

    fn arrive(&self) {
        self.position.is_following.store(true, Ordering::Relaxed);
        let killed = self.scene.killed.load(Ordering::Relaxed);
        if killed > 0 && self.position.returned().is_none() {
            let since = clock::now().saturating_sub(Duration::from_nanos(killed));
            let nanos = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
            self.position.returned.store(nanos, Ordering::Relaxed);
        }
    }

    /// Takes in a line of an event.
    fn hear(&mut self, line: &str) {
        if let Some(id) = line.strip_prefix("id: ") {
            id.clone_into(&mut self.last_id);
        } else if line.starts_with("event: ") {
            self.is_gap = line.ends_with("gap");
        } else if line.starts_with("data:") {
            self.has_data = true;
        } else if line.is_empty() {
            self.end_event();
        }
    }

    fn end_event(&mut self) {
        let Some(at) = place(&self.last_id) else {
            return;
        };
        let last = self.position.at.swap(at, Ordering::Relaxed);
        let mut heard = self.position.heard();
        match (self.is_gap, self.has_data) {
            // Where the stream began for the first time.
            _ if !std::mem::replace(&mut self.has_begun, true) => {}
            (true, _) => heard.gaps.push((last, at)),
            // A sign of life says that there was nothing up to its place.
            (false, false) if at > last => heard.skipped.push((last, at + 1)),
            (false, false) => {}
            (false, true) if at <= last => heard.repeats += 1,
            (false, true) => {
                heard.frames += 1;
                if at > last + 1 {
                    heard.skipped.push((last, at));
                }
            }
        }
        drop(heard);
        (self.is_gap, self.has_data) = (false, false);
    }
}

/// The place that an id names.
pub(super) fn place(id: &str) -> Option<u64> {
    id.rsplit_once('-')?.1.parse().ok()
}
