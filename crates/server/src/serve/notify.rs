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

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, anyhow};
use client::Backoff;
use holds::{Hub, PublishError};
use postgres::tls::{Secured, Tls};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::{AsyncMessage, Client, Config, Connection, Socket};
use tracing::{info, warn};

use crate::admin::{self, Status};
use crate::config::{NotifyRoot, Settings};

/// Where Postgres listens if nothing else is said.
const PORT: u16 = 5432;

/// The pauses between two tries.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Notifications that are published at once; more wait in the connection.
const AT_ONCE_MAX: usize = 256;

/// A client that vanished without a word is noticed within a minute.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The Postgres channel of test notifications. Those of other nodes prove delivery just as well.
const PROBE_CHANNEL: &str = "tidings_probe";

/// Bounds how long a connection that delivers nothing goes unnoticed.
const PROBE_INTERVAL: Duration = Duration::from_secs(30);

/// Postgres delivers a notification within milliseconds of its commit.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Covers the whole handshake, and leaves time for a serverless database to wake up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The notifications of one database.
pub(super) struct Notices {
    database: Config,
    tls: Tls,
    name: String,
    hub: Hub,
    began: Instant,
    malformed: Counter,
}

type Reading = Connection<Socket, Secured>;

impl Notices {
    /// Those that the settings name, if any. Blocks on the disk.
    pub(super) fn of(
        settings: &Settings,
        hub: &Hub,
        registry: &Mutex<Registry>,
    ) -> anyhow::Result<Option<Self>> {
        let Some(mut database) = settings.holds.database()? else {
            return Ok(None);
        };
        database
            .application_name("tidings")
            .keepalives_idle(KEEPALIVE);
        let port = database.get_ports().first().copied();
        let tls = match &settings.holds.notify_root {
            None => Tls::default(),
            Some(NotifyRoot::System) => Tls::with_system_roots(port.unwrap_or(PORT)),
            Some(NotifyRoot::File(path)) => Tls::with_roots(path)
                .with_context(|| format!("holds.notify_root: {}", path.display()))?,
        };
        let malformed = Counter::default();
        let mut registry = admin::lock(registry);
        let holds = registry.sub_registry_with_prefix("tidings_holds");
        let help = "Malformed Postgres notifications";
        holds.register("notices_malformed", help, malformed.clone());
        drop(registry);
        Ok(Some(Self {
            database,
            tls,
            name: settings.holds.notify_channel.clone(),
            hub: hub.clone(),
            began: Instant::now(),
            malformed,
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
            if begun.elapsed() > PAUSE_MAX {
                backoff.reset();
            }
            sleep(backoff.pause()).await;
        }
    }

    async fn connect(&self, config: &Config) -> anyhow::Result<(Client, Reading)> {
        let connected = timeout(CONNECT_TIMEOUT, config.connect(self.tls.clone())).await;
        Ok(connected.context("connect")??)
    }

    /// Listens until the connection breaks or stops delivering.
    async fn listen(&self, status: &Status) -> anyhow::Result<()> {
        let (client, connection) = self.connect(&self.database).await?;
        let (payloads, arriving) = mpsc::channel(AT_ONCE_MAX);
        let received = Notify::new();
        let reading = async { anyhow::Ok(self.read(connection, payloads, &received).await) };
        let publishing = async {
            let name = self.name.replace('"', "\"\"");
            client
                .batch_execute(&format!("LISTEN {PROBE_CHANNEL}; LISTEN \"{name}\""))
                .await?;
            self.with_hub(|hub, now| hub.lose_all(now)).await?;
            info!(name = self.name, "listening for Postgres notifications");
            tokio::select! {
                published = self.publish(arriving) => published,
                error = self.probe(&received, status) => Err(error),
            }
        };
        // A read error waits until the notifications before it are published.
        let (read, ()) = tokio::try_join!(reading, publishing)?;
        Ok(read?)
    }

    /// Drives the connection and forwards the application's payloads, until it closes.
    async fn read(
        &self,
        mut connection: Reading,
        payloads: mpsc::Sender<String>,
        received: &Notify,
    ) -> Result<(), tokio_postgres::Error> {
        while let Some(message) = poll_fn(|cx| connection.poll_message(cx)).await {
            let AsyncMessage::Notification(notification) = message? else {
                continue;
            };
            received.notify_waiters();
            let payload = notification.payload();
            let is_probe = notification.channel() == PROBE_CHANNEL && payload.is_empty();
            if !is_probe && payloads.send(payload.to_owned()).await.is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Sends test notifications, and returns when nothing arrives after one.
    async fn probe(&self, received: &Notify, status: &Status) -> anyhow::Error {
        let mut has_warned = false;
        loop {
            let arrival = received.notified();
            match timeout(CONNECT_TIMEOUT, self.send_probe())
                .await
                .context("send")
                .flatten()
            {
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
            sleep(PROBE_INTERVAL).await;
        }
    }

    async fn send_probe(&self) -> anyhow::Result<()> {
        let mut config = self.database.clone();
        let (client, connection) = self
            .connect(config.application_name("tidings probe"))
            .await?;
        let sending = async move {
            client
                .batch_execute(&format!("NOTIFY {PROBE_CHANNEL}"))
                .await
        };
        tokio::try_join!(sending, connection)?;
        Ok(())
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
