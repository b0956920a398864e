//! Publishing what Postgres notifies: `NOTIFY tidings, '{"channel":…,"event":…,"data":…}'`.
//!
//! A notification that nobody listens for is gone, so each time that listening begins, at the start
//! and after a cut, everybody who is held is told a gap: nobody can know what was sent meanwhile.
//! The database is asked again for ever, at growing intervals.
//!
//! A successful `LISTEN` proves nothing: behind a transaction pooler it never delivers. A second
//! connection therefore sends a test notification at the start and every [`PROBE_INTERVAL`]. The
//! listening connection must not send it, because a pooler does deliver a client's own.
//!
//! In a cluster only the holder of a lease listens, so a change of the holder is such a gap too. It
//! releases the lease when it cannot listen, so that another node can try.

mod payload;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use bus::Bus;
use client::Backoff;
use holds::{Channel, Command, Hub};
use postgres::notify::{Listener, Server};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::admin::Status;
use crate::config::{NotifyRoot, Settings};
use crate::sources::Sources;

/// The pauses between two tries.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// In a cluster, longer than the interval at which other nodes try for the lease.
const HANDOVER_PAUSE: Duration = Duration::from_secs(1);

/// In a cluster, another node may still reach Postgres, so a lost connection is noticed sooner.
const CLUSTER_KEEPALIVE_SECONDS: &str = "2";

/// Notifications that are published at once; more wait in the connection.
const AT_ONCE_MAX: usize = 256;

/// The Postgres channel of test notifications. Those of other nodes prove delivery just as well.
const PROBE_CHANNEL: &str = "tidings_probe";

/// Bounds how long a connection that delivers nothing goes unnoticed.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// Postgres delivers a notification within milliseconds of its commit.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The lease of the node that listens.
const LEASE: &str = "notify";

/// The notifications of one database.
pub(super) struct Notices {
    database: Server,
    name: String,
    hub: Hub,
    bus: Option<Bus>,
    began: Instant,
    malformed: Counter,
    listening: Gauge,
}

impl Notices {
    /// Those that the settings name, if any. Blocks on the disk.
    pub(super) fn of(
        settings: &Settings,
        sources: &Sources,
        registry: &Mutex<Registry>,
    ) -> anyhow::Result<Option<Self>> {
        let Some(database) = settings.holds.database()? else {
            return Ok(None);
        };
        if let Some(NotifyRoot::File(path)) = &settings.holds.notify_root {
            let checked = database.check_root();
            checked.with_context(|| format!("holds.notify_root: {}", path.display()))?;
        }
        let database = match sources.bus {
            Some(_) => database.with_default_keepalive(CLUSTER_KEEPALIVE_SECONDS),
            None => database,
        };
        let malformed = Counter::default();
        let mut registry = mutex::lock(registry);
        let holds = registry.sub_registry_with_prefix("tidings_holds");
        let help = "Malformed Postgres notifications";
        holds.register("notices_malformed", help, malformed.clone());
        let listening = Gauge::default();
        let help = "1 while Postgres notifications are being received";
        holds.register("notify_listening", help, listening.clone());
        drop(registry);
        Ok(Some(Self {
            database,
            name: settings.holds.notify_channel.clone(),
            hub: sources.holds.clone(),
            bus: sources.bus.clone(),
            began: Instant::now(),
            malformed,
            listening,
        }))
    }

    /// Listens for ever, and reports failures in the readiness part `notify`.
    pub(super) async fn follow(self, status: Arc<Status>) {
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        loop {
            let begun = Instant::now();
            let error = match &self.bus {
                Some(bus) => self.listen_when_elected(bus, &status).await.err(),
                None => self.listen(&status).await.err(),
            };
            let problem = error.map_or_else(
                || "connection closed".to_owned(),
                |error| format!("{error:#}"),
            );
            warn!("Postgres LISTEN failed: {problem}");
            status.notify(Some(problem));
            self.listening.set(0);
            if begun.elapsed() > PAUSE_MAX {
                backoff.reset();
            }
            let pause_min = self.bus.as_ref().map_or(Duration::ZERO, |_| HANDOVER_PAUSE);
            sleep(backoff.pause().max(pause_min)).await;
        }
    }

    /// Waits for the lease, and listens for as long as this node holds it.
    async fn listen_when_elected(&self, bus: &Bus, status: &Status) -> anyhow::Result<()> {
        let is_other = |node: Option<String>| node.is_some_and(|node| node != bus.node());
        let standby = async {
            while !bus.leader(LEASE).await.is_ok_and(is_other) {
                sleep(PAUSE_MIN).await;
            }
            status.notify(None);
            std::future::pending().await
        };
        let lease = tokio::select! {
            lease = bus.elect(LEASE) => lease,
            never = standby => never,
        };
        let listened = tokio::select! {
            listened = self.listen(status) => listened,
            () = lease.lost() => Err(anyhow!("this node lost the lease `{LEASE}`")),
        };
        // After a pause, the bus can name a successor before the lease's own renewal has failed.
        if !lease.is_held() || !is_leader(bus).await.unwrap_or(false) {
            // What this node had queued may be stored after its successor's notifications.
            self.execute(Command::GapAll).await?;
        }
        listened
    }

    /// Listens until the connection breaks or stops delivering.
    async fn listen(&self, status: &Status) -> anyhow::Result<()> {
        // `NOTIFY MyApp` reaches `myapp`, and `pg_notify('MyApp', …)` reaches `MyApp`.
        let channels = [PROBE_CHANNEL, &self.name, &self.name.to_ascii_lowercase()];
        let listener = self.database.listen(&channels).await?;
        self.execute(Command::GapAll).await?;
        info!(name = self.name, "listening for Postgres notifications");
        let (payloads, arriving) = mpsc::channel(AT_ONCE_MAX);
        let received = Notify::new();
        let reading = async { anyhow::Ok(read(listener, payloads, &received).await) };
        let publishing = async {
            tokio::select! {
                published = self.publish(arriving) => published,
                error = self.probe(&received, status) => Err(error),
            }
        };
        // A read error waits until the notifications before it are published.
        let (read, ()) = tokio::try_join!(reading, publishing)?;
        read
    }

    /// Sends test notifications, and returns when nothing arrives after one.
    async fn probe(&self, received: &Notify, status: &Status) -> anyhow::Error {
        let mut has_warned = false;
        loop {
            let arrival = received.notified();
            match self.database.notify(PROBE_CHANNEL, "tidings probe").await {
                Ok(()) if timeout(PROBE_TIMEOUT, arrival).await.is_err() => {
                    return anyhow!(
                        "a test notification did not arrive within {PROBE_TIMEOUT:?}; LISTEN does \
                         not work through transaction pooling, so point `holds.notify_url` at \
                         Postgres itself or at a session pool"
                    );
                }
                // A role that is limited to one connection can still listen.
                Err(error) if !has_warned => {
                    warn!("cannot verify Postgres LISTEN from a second connection: {error:#}");
                    has_warned = true;
                }
                Ok(()) | Err(_) => {}
            }
            status.notify(None);
            self.listening.set(1);
            sleep(PROBE_INTERVAL).await;
        }
    }

    /// Publishes until the connection closes. After an error, the next `LISTEN` reports the gap.
    async fn publish(&self, mut arriving: mpsc::Receiver<String>) -> anyhow::Result<()> {
        let mut payloads = Vec::new();
        while arriving.recv_many(&mut payloads, AT_ONCE_MAX).await > 0 {
            // A node that was paused may have been replaced. If it still has the lease, this batch
            // was sent before any successor began to listen.
            if let Some(bus) = &self.bus {
                ensure!(is_leader(bus).await?, "this node lost the lease `{LEASE}`");
            }
            let is_finite = |channel: &Channel| self.hub.check_not_finite([channel]).is_err();
            for command in payload::commands(&payloads, &self.malformed, is_finite) {
                self.execute(command).await?;
            }
            payloads.clear();
        }
        Ok(())
    }

    async fn execute(&self, command: Command) -> anyhow::Result<()> {
        let (hub, now) = (self.hub.clone(), self.began.elapsed());
        match self.bus {
            Some(_) => hub.submit(command).await.map_err(|it| anyhow!(it.text()))?,
            None => tokio::task::spawn_blocking(move || hub.execute(command, now)).await??,
        };
        Ok(())
    }
}

/// Asks the bus whether this node holds the lease.
async fn is_leader(bus: &Bus) -> Result<bool, bus::Error> {
    Ok(bus.leader(LEASE).await?.as_deref() == Some(bus.node()))
}

/// Forwards the application's payloads until the connection fails.
async fn read(
    mut listener: Listener,
    payloads: mpsc::Sender<String>,
    received: &Notify,
) -> anyhow::Result<()> {
    loop {
        let notification = listener.receive().await?;
        received.notify_waiters();
        if notification.channel != PROBE_CHANNEL || !notification.payload.is_empty() {
            payloads.send(notification.payload).await?;
        }
    }
}
