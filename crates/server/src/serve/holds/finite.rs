//! Opens the finite streams: on the bus, on a journal, or in memory.

use std::sync::Arc;

use anyhow::{Context, anyhow};
use broker::{Broker, JournalConfig, MemoryBroker};
use bus::{Bus, JetStreamBroker, LogConfig};
use holds::Hub;
use holds::finite::Streams;
use jiff::Timestamp;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use super::{SWEEP_INTERVAL, new_epoch};
use crate::backup::STREAMS_DIR;
use crate::config::Settings;
use crate::serve::channels::open_journal;

/// Adds the finite streams to `hub`, and maintains them until the process ends. Not cancel-safe.
pub(in crate::serve) async fn open(
    settings: &Settings,
    bus: Option<&Bus>,
    hub: &Hub,
) -> anyhow::Result<()> {
    if settings.http.is_none() {
        return Ok(());
    }
    let broker: Arc<dyn Broker> = match bus {
        Some(bus) => match bus.log(log_config(settings)).await {
            Ok(log) => Arc::new(JetStreamBroker::new(log)),
            // An account that has just enough room for the other sources must still start.
            Err(error @ (bus::Error::Refused(_) | bus::Error::Full(_))) => {
                warn!(%error, "finite streams are unavailable; fix this, and restart the server");
                return Ok(());
            }
            Err(error) => return Err(error).context("open the log of finite streams"),
        },
        None if settings.holds.journal => {
            let config = JournalConfig {
                dir: STREAMS_DIR.into(),
                bytes_max: u64::MAX,
                span: 1,
            };
            let broker = open_journal(settings, config).await;
            broker.context("open the journal of finite streams")?
        }
        None => Arc::new(MemoryBroker::new(new_epoch()?)),
    };
    let started = Streams::start(broker, settings.holds.finite, bus.is_some()).await;
    let streams = started.map_err(|fault| anyhow!("open the finite streams: {}", fault.text()))?;
    hub.set_finite(streams.clone());
    tokio::spawn(maintain(streams));
    Ok(())
}

/// The log has no size limit, because that would drop entries of streams that have not expired.
fn log_config(settings: &Settings) -> LogConfig {
    LogConfig {
        name: "streams".into(),
        in_memory: !settings.holds.journal,
        ..LogConfig::default()
    }
}

async fn maintain(streams: Streams) {
    let started = Instant::now();
    loop {
        // The broker logs why it cannot store entries.
        if let Err(fault) = streams.maintain(started.elapsed(), Timestamp::now()).await {
            debug!(error = fault.text(), "cannot maintain the finite streams");
        }
        sleep(SWEEP_INTERVAL).await;
    }
}
