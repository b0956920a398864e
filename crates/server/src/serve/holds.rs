//! What is held for back ends, within the server: where it lies, what runs beside it, and the
//! proxy that stands in front of them.

mod cluster;
pub(super) mod finite;
mod grip_key;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use auth::jwt::Signer;
use bus::Bus;
use holds::Hub;
use jiff::Timestamp;
use prometheus_client::registry::Registry;
use proxy::Proxy;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;
use tracing::warn;
use web::Front;

use super::channels::{new_epoch, open_storage};
use crate::config::Settings;
use crate::metrics::ProxyMetrics;
use crate::sources::Sources;

/// Where the journal lies in the data directory.
const DIR: &str = ".tidings/holds";

/// How often it is looked for what waited too long: a fifth of the shortest wait.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// The held streams of this node, with what was published before.
pub(super) async fn open(settings: &Settings, bus: Option<&Bus>) -> anyhow::Result<Hub> {
    let hub = match bus {
        Some(bus) => cluster::open(settings, bus)
            .await
            .context("open the holds stream")?,
        None => open_hub(settings).await?,
    };
    hub.set_channels_per_hold(settings.holds.channels_per_hold);
    Ok(hub)
}

async fn open_hub(settings: &Settings) -> anyhow::Result<Hub> {
    let epoch = new_epoch()?;
    let limits = settings.holds.limits;
    if !settings.holds.journal {
        return Ok(Hub::new(epoch, limits));
    }
    let storage = open_storage(settings)?;
    let time = Timestamp::now();
    let open = move || Hub::open(storage, Path::new(DIR), epoch, limits, Duration::ZERO, time);
    // The allocator reuses memory only on the thread that allocated it, until that thread ends.
    let opened = tokio::task::spawn_blocking(open).await?;
    let (hub, reason) = opened.context("open the journal of held streams")?;
    if let Some(reason) = reason {
        warn!(
            reason,
            "holds journal started a new epoch; reconnecting clients will receive a gap"
        );
    }
    Ok(hub)
}

/// The listener in front of back ends, if there are any, or URLs that open streams without them.
pub(super) fn front(
    settings: &Settings,
    sources: &Sources,
    registry: &mut Registry,
) -> anyhow::Result<Option<Front>> {
    let own = &settings.front;
    if !own.is_wanted() {
        return Ok(None);
    }
    let routes = own.routes()?;
    let proxy = Proxy::new(proxy::Config {
        routes,
        limits: own.limits.clone(),
        forwarded: own.trust(),
        tls: None,
    });
    let proxy = Arc::new(proxy.context("[proxy]")?);
    let metrics = registry.sub_registry_with_prefix("tidings_proxy");
    metrics.register_collector(Box::new(ProxyMetrics(proxy.clone())));
    let signer = read_grip_key(settings)?.map(|key| Signer::new(&own.grip_issuer, &key));
    Ok(Some(Front {
        addr: own.listen,
        certificate: own.tls.then(|| sources.certificate.clone()),
        proxy,
        over_http: own.over_http.clone(),
        signer: signer.transpose()?.map(Arc::new),
        signed_urls: own.signed_urls()?,
    }))
}

/// The bytes of `proxy.grip_key`, if it is set.
pub(super) fn read_grip_key(settings: &Settings) -> anyhow::Result<Option<Vec<u8>>> {
    let key = settings.front.grip_key.as_ref();
    let key = key.map(|key| grip_key::decode(key.as_str()));
    key.transpose().context("proxy.grip_key")
}

/// Sends out what waited for too long, until `over` is cancelled; then all that waits, which
/// nothing else would keep. Not cancel-safe: a sweep that is under way has items of its own.
pub(super) async fn look_after(hub: &Hub, began: Instant, over: &CancellationToken) {
    let mut ticks = interval(SWEEP_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while over.run_until_cancelled(ticks.tick()).await.is_some() {
        let hub = hub.clone();
        let sweeping = tokio::task::spawn_blocking(move || hub.sweep(began.elapsed()));
        if let Ok(Err(error)) = sweeping.await {
            warn!(%error, "cannot publish a queued out-of-order item");
        }
    }
    let leaving = hub.clone();
    let sending = tokio::task::spawn_blocking(move || leaving.send_waiting(began.elapsed()));
    if let Ok(Err(error)) = sending.await {
        let lost = hub.stats().waiting;
        warn!(%error, lost, "cannot publish queued out-of-order items before shutdown");
    }
}
