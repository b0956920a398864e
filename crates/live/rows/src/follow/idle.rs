//! Begins a [sleep](crate::sleep), and keeps the database disconnected during it.

use std::convert::Infallible;
use std::time::Duration;

use database::Error;
use tokio::time::{sleep, timeout};
use tracing::info;

use crate::fault;
use crate::sleep::{Phase, WAKE_TIME_MAX};
use crate::state::Core;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs beside a stream. Completes when a sleep has begun, and the stream must be dropped.
pub(super) async fn fall_asleep(core: &Core) {
    if !core.sleep.is_enabled() {
        return std::future::pending().await;
    }
    if timeout(WAKE_TIME_MAX, core.sleep.reached(Phase::Awake))
        .await
        .is_err()
    {
        let error = format!("the database did not wake in {} s", WAKE_TIME_MAX.as_secs());
        core.matcher(|matcher| {
            if !matcher.is_running() {
                core.status
                    .send_modify(|status| status.error = Some(Error::Unavailable(error)));
                core.end_waking(matcher);
            }
        });
    }
    while core.sleep.is_awake() {
        sleep(POLL_INTERVAL).await;
        let is_healthy = core
            .stream()
            .is_ok_and(|stream| stream.schema.locked == 0 && stream.schema.disabled().is_empty());
        let extensions = core.extensions();
        // Under the matcher's lock, so that no result is acquired in between.
        core.matcher(|matcher| {
            let is_used = matcher.used_queries().next().is_some();
            let is_needed = !is_healthy || !matcher.is_running() || is_used;
            // Work that a product has left belongs to a request, so it counts as use.
            let has_work = extensions.iter().any(|product| product.needs_database());
            core.sleep.begin_if_idle(is_needed || has_work);
            if !core.sleep.is_awake() {
                matcher.set_suspended(true);
                matcher.fail_all(&fault::unavailable());
            }
        });
    }
}

/// Keeps the database disconnected until a request needs it.
pub(super) async fn stay_asleep(core: &Core) {
    info!("no subscribers or requests; disconnecting from the database");
    core.metrics.connected.set(0);
    core.metrics.asleep.set(1);
    tokio::select! {
        () = core.sleep.reached(Phase::Waking) => {}
        never = keep_disconnected(core) => match never {},
    }
    core.metrics.asleep.set(0);
}

/// Also closes what the end of the stream, or an operator's request, has left in a pool.
async fn keep_disconnected(core: &Core) -> Infallible {
    loop {
        core.database.disconnect();
        sleep(4 * POLL_INTERVAL).await;
    }
}
