//! The clients of one node, in a process of their own: they follow its documents, come back by the
//! rules of the client library after it died, and prove that nobody missed a change unsaid.

use std::io::BufRead;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Parser;
use client::subscriber::Subscriber;
use serde_json::{Value, json};
use testkit::silence::{Checker, Fact, Watcher};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_rustls::TlsConnector;
use wire::{Cursor, GapReason};

use super::link::{self, Dialled, Link};
use crate::clock;

/// A dial and the greeting take no longer than this together.
const DIAL_LIMIT: Duration = Duration::from_secs(10);
const BEAT: Duration = Duration::from_secs(15);
/// The first dials come at this distance, as clients do that were not all thrown out at once.
const ARRIVAL_STEP: Duration = Duration::from_micros(600);
/// Addresses of this machine that the clients of one process dial from.
const SOURCES: usize = 4;
/// How long any step of a run may take.
const PATIENCE: Duration = Duration::from_secs(150);
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// The distance of writes while clients come back.
const WRITE_EVERY: Duration = Duration::from_secs(4);
const SCOPE: &str = "doc:/herd/";

/// What the process is told.
#[derive(Debug, Parser)]
pub(crate) struct Flocking {
    server: SocketAddr,
    clients: usize,
    /// The third part of the addresses that it dials from.
    network: u8,
    /// The certificate of a server that uses TLS.
    certificate: Option<PathBuf>,
    /// Write no documents, because the server only acknowledges subscriptions.
    #[arg(long)]
    no_writes: bool,
}

/// What all clients share.
struct Flock {
    flocking: Flocking,
    tls: Option<TlsConnector>,
    /// When the server was killed, by the clock of the machine; zero until then.
    killed: AtomicU64,
    dials: AtomicU64,
    checker: Checker,
}

/// Where a client stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stand {
    Away,
    Following,
    /// It follows again, so long after the kill.
    Back(Duration),
}

/// Runs the clients through gathering, the kill and the return, as the parent says.
pub(crate) async fn flock(flocking: Flocking) -> anyhow::Result<()> {
    let flock = Arc::new(Flock {
        tls: flocking
            .certificate
            .as_deref()
            .map(link::connector)
            .transpose()?,
        flocking,
        killed: AtomicU64::new(0),
        dials: AtomicU64::new(0),
        checker: Checker::new(),
    });
    let mut stands = Vec::new();
    let mut watchers = Vec::new();
    for index in 0..flock.flocking.clients {
        let (stand, following) = watch::channel(Stand::Away);
        let watcher = flock.checker.watcher(index.to_string(), |_| true);
        stands.push(following);
        watchers.push(watcher.clone());
        tokio::spawn(live(flock.clone(), index, watcher, stand));
    }
    all(&mut stands, |stand| stand == Stand::Following).await?;
    tell_all(&flock, &watchers, "before").await?;
    flock.dials.store(0, Ordering::Relaxed);
    println!("gathered");
    let killed = line_from_parent().await?.parse()?;
    flock.killed.store(killed, Ordering::Relaxed);
    let writing = tokio::spawn(keep_writing(flock.clone()));
    all(&mut stands, |stand| matches!(stand, Stand::Back(_))).await?;
    writing.abort();
    let times = stands.iter().filter_map(|stand| match *stand.borrow() {
        Stand::Back(after) => Some(after.as_millis().to_string()),
        _ => None,
    });
    println!("{}", times.collect::<Vec<_>>().join(" "));
    // The parent reads the CPU time of both sides first.
    line_from_parent().await?;
    tell_all(&flock, &watchers, "after").await?;
    let report = flock.checker.verify()?;
    let gaps: usize = report.gaps.values().sum();
    println!("{} {gaps}", flock.dials.load(Ordering::Relaxed));
    Ok(())
}

async fn line_from_parent() -> anyhow::Result<String> {
    let line = tokio::task::spawn_blocking(|| std::io::stdin().lock().lines().next()).await?;
    Ok(line.context("the parent has closed the input")??)
}

async fn all(
    stands: &mut [watch::Receiver<Stand>],
    is_there: impl Fn(Stand) -> bool,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + PATIENCE;
    let count = stands.len();
    for (index, stand) in stands.iter_mut().enumerate() {
        let there = timeout_at(deadline, stand.wait_for(|stand| is_there(*stand))).await;
        there.with_context(|| format!("client {index} of {count} is not there"))??;
    }
    Ok(())
}

/// Writes and waits until every client heard of it, or of a gap behind it.
async fn tell_all(flock: &Flock, watchers: &[Watcher], name: &str) -> anyhow::Result<()> {
    if flock.flocking.no_writes {
        return Ok(());
    }
    let fact = Fact::new(format!("/herd/{name}.md"), 1, "publish");
    let since = flock.checker.now();
    write(flock, name).await?;
    let deadline = Instant::now() + PATIENCE;
    for watcher in watchers {
        while !watcher.has_settled(&fact, since) {
            ensure!(
                Instant::now() < deadline,
                "{fact:?} did not reach everybody"
            );
            sleep(LOOK_AGAIN).await;
        }
    }
    Ok(())
}

/// Writes to the node again and again, whether it is there or not.
async fn keep_writing(flock: Arc<Flock>) {
    if flock.flocking.no_writes {
        return;
    }
    for number in 0..=u64::MAX {
        // What is not answered may have been written or not, as the checker knows.
        let _unanswered = write(&flock, &format!("meanwhile-{number}")).await;
        sleep(WRITE_EVERY).await;
    }
}

async fn write(flock: &Flock, name: &str) -> anyhow::Result<()> {
    let begun = flock.checker.begin(format!("/herd/{name}.md"));
    let asking = async {
        let (server, tls) = (flock.flocking.server, flock.tls.as_ref());
        let mut socket = link::connect(server, Ipv4Addr::LOCALHOST, tls).await?;
        let request = format!(
            "PUT /v1/documents/herd/{name}.md HTTP/1.1\r\nHost: localhost\r\n\
             Connection: close\r\nContent-Length: 2\r\n\r\nhi"
        );
        socket.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        socket.read_to_string(&mut answer).await?;
        anyhow::Ok(answer)
    };
    let answer = timeout(DIAL_LIMIT, asking).await??;
    ensure!(
        answer.starts_with("HTTP/1.1 201"),
        "a write was answered {answer}"
    );
    begun.acknowledged(1, "publish");
    Ok(())
}

/// One client, for as long as the process runs.
async fn live(flock: Arc<Flock>, index: usize, watcher: Watcher, stand: watch::Sender<Stand>) {
    sleep(ARRIVAL_STEP.saturating_mul(u32::try_from(index).unwrap_or(u32::MAX))).await;
    let mut client = Client {
        flock,
        index,
        watcher,
        stand,
        subscriber: Subscriber::new(SCOPE, None, Instant::now()),
    };
    loop {
        let _the_end = client.follow().await;
        client.subscriber.handle_disconnect(None, Instant::now());
        if let Some(at) = client.subscriber.retry_at() {
            sleep_until(at).await;
        }
    }
}

struct Client {
    flock: Arc<Flock>,
    index: usize,
    watcher: Watcher,
    stand: watch::Sender<Stand>,
    subscriber: Subscriber,
}

impl Client {
    /// Dials and follows until the end of the socket.
    async fn follow(&mut self) -> anyhow::Result<()> {
        self.flock.dials.fetch_add(1, Ordering::Relaxed);
        let last = u8::try_from(1 + self.index % SOURCES)?;
        let from = Ipv4Addr::new(127, 0, self.flock.flocking.network, last);
        let greeting = async {
            let (server, tls) = (self.flock.flocking.server, self.flock.tls.as_ref());
            let mut link = match Link::dial_with(server, from, tls).await? {
                Dialled::Open(link) => link,
                Dialled::Shed(_) => return Ok(None),
            };
            link.say(&json!({"t": "hello", "v": 1})).await?;
            link.say(&self.subscriber.request("1")).await?;
            loop {
                let frame = link.hear().await?;
                if frame["t"] == "ack" {
                    return anyhow::Ok(Some((link, frame)));
                }
                ensure!(frame["t"] != "error", "{frame}");
                self.hear(&frame)?;
            }
        };
        let Some((mut link, ack)) = timeout(DIAL_LIMIT, greeting).await?? else {
            // A browser cannot read the retry delay of a rejected WebSocket handshake.
            return Ok(());
        };
        if self.subscriber.cursor().is_none() || ack["resumed"] == true {
            self.watcher.acknowledged(cursor(&ack)?);
        }
        self.hear(&ack)?;
        self.arrive();
        let mut beat = Instant::now() + BEAT;
        loop {
            match timeout_at(beat, link.hear()).await {
                Ok(frame) => {
                    let frame = frame?;
                    self.hear(&frame)?;
                    if frame["t"] == "reconnect" {
                        return Ok(());
                    }
                }
                Err(_) => {
                    link.say(&json!({"t": "beat"})).await?;
                    beat += BEAT;
                }
            }
        }
    }

    fn arrive(&self) {
        let killed = self.flock.killed.load(Ordering::Relaxed);
        let stand = match killed {
            0 => Stand::Following,
            killed => Stand::Back(clock::now().saturating_sub(Duration::from_nanos(killed))),
        };
        // The first return counts.
        self.stand.send_if_modified(|before| {
            let is_new = !matches!(before, Stand::Back(_));
            if is_new {
                *before = stand;
            }
            is_new
        });
    }

    /// Notes what a frame tells.
    fn hear(&mut self, frame: &Value) -> anyhow::Result<()> {
        match frame["t"].as_str() {
            Some("changes") => {
                for change in frame["changes"].as_array().context("changes are a list")? {
                    let (name, op) = (&change["name"], &change["op"]);
                    let (Some(name), Some(op)) = (name.as_str(), op.as_str()) else {
                        bail!("{change} is no change");
                    };
                    let version = change["version"].as_u64().context("a version")?;
                    let at = cursor(change)?;
                    self.watcher.change(at, Fact::new(name, version, op));
                }
            }
            Some("gap") => {
                let reason = frame["reason"].as_str().and_then(GapReason::parse);
                self.watcher
                    .gap(cursor(frame)?, reason.context("a reason")?);
            }
            Some("beat" | "reconnect") => {
                if let Some(at) = frame["cursors"][SCOPE].as_str() {
                    self.watcher.position(at.parse()?);
                }
            }
            _ => {}
        }
        self.subscriber.handle_frame(frame, Instant::now());
        Ok(())
    }
}

fn cursor(object: &Value) -> anyhow::Result<Cursor> {
    let text = object["cursor"].as_str();
    Ok(text
        .with_context(|| format!("no cursor in {object}"))?
        .parse()?)
}
