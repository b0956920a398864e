//! Opens the channels: in memory, on a journal, or on the bus.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context;
use broker::{JournalBroker, JournalConfig};
use bus::async_nats::Subject;
use bus::async_nats::connection::State;
use bus::{Bus, JetStreamBroker, LogConfig};
use bytes::Bytes;
use channels::limits::BLOCK_LEN;
use channels::{Backend, Declarations, Hub, Now, Transport, UserSettings};
use futures_util::StreamExt;
use jiff::Timestamp;
use prometheus_client::registry::Registry;
use pusher::Pusher;
use storage::Disk;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tracing::warn;
use wire::Epoch;

use crate::config::Settings;

/// The least size of the journal or stream, which must have room for the largest batch.
const LOG_BYTES_MIN: u64 = 16 << 20;

/// Broadcasts that wait for the NATS client: several of the largest batches.
const BROADCAST_BYTES_MAX: usize = 32 << 20;
const BROADCASTS_MAX: usize = 65_536;

/// How long a starting node listens for the others, which respond within two round trips.
const DISCOVERY_TIME: Duration = Duration::from_millis(150);

/// The declared channels, with their histories loaded. Not cancel-safe.
pub(super) async fn open(settings: &Settings, bus: Option<&Bus>) -> anyhow::Result<Hub> {
    let declarations = settings.channels.declarations()?;
    open_hub(
        "channels",
        declarations,
        settings.channel_limits,
        settings,
        bus,
    )
    .await
}

/// The applications of Pusher's protocol, if there are any. Not cancel-safe.
pub(super) async fn open_pusher(
    settings: &Settings,
    bus: Option<&Bus>,
    registry: &Mutex<Registry>,
) -> anyhow::Result<Option<Pusher>> {
    let apps = settings.pusher_apps()?;
    if apps.is_empty() {
        return Ok(None);
    }
    let mut limits = settings.channel_limits;
    limits.topics_per_socket = limits.topics_per_socket.max(pusher::CHANNELS_PER_SOCKET);
    let hub = open_hub("pusher", pusher::declarations(), limits, settings, bus).await?;
    Ok(Some(Pusher::new(hub, apps, &mut mutex::lock(registry))))
}

/// `name` is that of the hub's journal, or of its stream and subject in NATS.
async fn open_hub(
    name: &str,
    declarations: Declarations,
    limits: channels::limits::Limits,
    settings: &Settings,
    bus: Option<&Bus>,
) -> anyhow::Result<Hub> {
    let mut users = UserSettings::default();
    let topics_max = settings.topics_per_user.map(|max| max as usize);
    users.topics_max = topics_max.or_else(|| Some(UserSettings::default_topics_max(&limits)));
    users.claim.clone_from(&settings.user_claim);

    let is_served = settings.http.is_some();
    let has_channels = declarations.iter().next().is_some();
    let bytes_max = (limits.history_bytes as u64).max(LOG_BYTES_MIN);
    let backend = match bus {
        Some(bus) if is_served && has_channels => bus_backend(name, bus, bytes_max).await?,
        // Also without channels, because a reload can add the first.
        None if is_served => {
            let config = JournalConfig {
                dir: Path::new(".tidings").join(name),
                bytes_max,
                span: BLOCK_LEN,
            };
            let broker = open_journal(settings, config).await;
            Backend {
                broker: broker.context("open the channel journal")?,
                cluster: None,
            }
        }
        _ => return Ok(Hub::with_users(declarations, new_epoch()?, limits, users)),
    };
    let hub = Hub::with_backend(declarations, limits, users, backend);
    if let Err(error) = hub.start().await {
        warn!(%error, log = name, "channels are unavailable until their log can be written");
    }
    // The log has the events that expired while the server was down.
    hub.expire_histories(Now {
        elapsed: Duration::ZERO,
        unix_ms: Timestamp::now().as_millisecond().try_into().unwrap_or(0),
    });
    if let Some(bus) = bus {
        join(name, &hub, bus).await?;
    }
    Ok(hub)
}

pub(super) fn new_epoch() -> anyhow::Result<Epoch> {
    let mut random = [0; 6];
    getrandom::fill(&mut random).context("generate random bytes")?;
    Ok(Epoch::from_random(random))
}

pub(super) fn open_storage(settings: &Settings) -> anyhow::Result<Arc<Disk>> {
    let disk = Disk::open(&settings.data).map(Arc::new);
    disk.with_context(|| format!("open {}", settings.data.display()))
}

pub(super) async fn open_journal(
    settings: &Settings,
    config: JournalConfig,
) -> anyhow::Result<Arc<JournalBroker>> {
    let storage = open_storage(settings)?;
    let epoch = new_epoch()?;
    let open = move || JournalBroker::open(storage, config, epoch);
    Ok(Arc::new(tokio::task::spawn_blocking(open).await??))
}

async fn bus_backend(name: &str, bus: &Bus, bytes_max: u64) -> anyhow::Result<Backend> {
    let config = LogConfig {
        name: name.to_owned(),
        bytes_max: Some(bytes_max),
        ..LogConfig::default()
    };
    let log = bus.log(config).await.context("open the channel stream")?;
    let transport: Arc<dyn Transport> = Arc::new(CoreNats::new(name, bus));
    Ok(Backend {
        broker: Arc::new(JetStreamBroker::new(log)),
        cluster: Some((bus.node().to_owned(), transport)),
    })
}

/// Passes the nodes' broadcasts to `hub` from now on, and introduces this node.
async fn join(name: &str, hub: &Hub, bus: &Bus) -> anyhow::Result<()> {
    let subscribed = bus.client().subscribe(bus.subject(&[name])).await;
    let mut messages = subscribed.context("subscribe to the other nodes")?;
    let receiver = hub.clone();
    tokio::spawn(async move {
        while let Some(message) = messages.next().await {
            receiver.receive(&message.payload);
        }
    });
    hub.join_cluster();
    tokio::time::sleep(DISCOVERY_TIME).await;
    Ok(())
}

/// Broadcasts on core NATS, in order.
#[derive(Debug)]
struct CoreNats {
    bus: Bus,
    subject: String,
    queue: mpsc::Sender<(Bytes, OwnedSemaphorePermit)>,
    capacity: Arc<Semaphore>,
}

impl CoreNats {
    fn new(name: &str, bus: &Bus) -> Self {
        let (queue, mut queued) = mpsc::channel::<(Bytes, OwnedSemaphorePermit)>(BROADCASTS_MAX);
        let client = bus.client().clone();
        let subject = Subject::from(bus.subject(&[name]));
        tokio::spawn(async move {
            while let Some((message, _permit)) = queued.recv().await {
                if let Err(error) = client.publish(subject.clone(), message).await {
                    warn!(%error, "cannot send a channel message to the other nodes");
                }
            }
        });
        Self {
            bus: bus.clone(),
            subject: bus.subject(&[name]),
            queue,
            capacity: Arc::new(Semaphore::new(BROADCAST_BYTES_MAX)),
        }
    }
}

impl Transport for CoreNats {
    fn broadcast(&self, message: Bytes) -> bool {
        let size = u32::try_from(message.len()).unwrap_or(u32::MAX);
        let permit = self.capacity.clone().try_acquire_many_owned(size);
        self.bus.client().connection_state() == State::Connected
            && permit.is_ok_and(|permit| self.queue.try_send((message, permit)).is_ok())
    }

    fn problem(&self) -> Option<String> {
        Some(self.bus.denial(&self.subject)?.to_string())
    }
}
