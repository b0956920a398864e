//! Publishing what Postgres notifies: `NOTIFY tidings, '{"channel":…,"event":…,"data":…}'`.
//!
//! A notification that nobody listens for is gone, so each time that listening begins, at the start
//! and after a cut, everybody who is held is told a gap: nobody can know what was sent meanwhile.
//! The database is asked again for ever, at growing intervals.
//!
//! A successful `LISTEN` proves nothing: behind a transaction pooler it never delivers. A second
//! connection therefore sends a test notification at the start and every [`PROBE_INTERVAL`]. The
//! listening connection must not send it, because a pooler does deliver a client's own.

mod payload;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, anyhow};
use client::Backoff;
use holds::{Hub, PublishError};
use postgres::notify::{Listener, Server};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::admin::{self, Status};
use crate::config::{NotifyRoot, Settings};

/// The pauses between two tries.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Notifications that are published at once; more wait in the connection.
const AT_ONCE_MAX: usize = 256;

/// The Postgres channel of test notifications. Those of other nodes prove delivery just as well.
const PROBE_CHANNEL: &str = "tidings_probe";

/// Bounds how long a connection that delivers nothing goes unnoticed.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// Postgres delivers a notification within milliseconds of its commit.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The notifications of one database.
pub(super) struct Notices {
    database: Server,
    name: String,
    hub: Hub,
    began: Instant,
    malformed: Counter,
    listening: Gauge,
}

impl Notices {
    /// Those that the settings name, if any. Blocks on the disk.
    pub(super) fn of(
        settings: &Settings,
        hub: &Hub,
        registry: &Mutex<Registry>,
    ) -> anyhow::Result<Option<Self>> {
        let Some(database) = settings.holds.database()? else {
            return Ok(None);
        };
        if let Some(NotifyRoot::File(path)) = &settings.holds.notify_root {
            let checked = database.check_root();
            checked.with_context(|| format!("holds.notify_root: {}", path.display()))?;
        }
        let malformed = Counter::default();
        let mut registry = admin::lock(registry);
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
            hub: hub.clone(),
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
            let error = self.listen(&status).await.err();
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
            sleep(backoff.pause()).await;
        }
    }

    /// Listens until the connection breaks or stops delivering.
    async fn listen(&self, status: &Status) -> anyhow::Result<()> {
        // `NOTIFY MyApp` reaches `myapp`, and `pg_notify('MyApp', …)` reaches `MyApp`.
        let channels = [PROBE_CHANNEL, &self.name, &self.name.to_ascii_lowercase()];
        let listener = self.database.listen(&channels).await?;
        self.with_hub(|hub, now| hub.lose_all(now)).await?;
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
            let (batch, malformed) = (std::mem::take(&mut payloads), self.malformed.clone());
            self.with_hub(move |hub, now| payload::publish(hub, &batch, &malformed, now))
                .await?;
        }
        Ok(())
    }

    /// Calls the hub on a thread that may block.
    async fn with_hub(
        &self,
        call: impl FnOnce(&Hub, Duration) -> Result<(), PublishError> + Send + 'static,
    ) -> anyhow::Result<()> {
        let (hub, now) = (self.hub.clone(), self.began.elapsed());
        Ok(tokio::task::spawn_blocking(move || call(&hub, now)).await??)
    }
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
