//! Checks the services of a cluster, and the settings that its nodes must share.

use bus::{Bus, Error, Quota};

use super::finding::Finding;
use crate::config::Settings;
use crate::engine;

const RETRY: &str = "tidings doctor   # after correcting this";
const RAISE_LIMIT: &str = "raise the limit in NATS; see docs/operations/cluster.md#storage";
const MAKE_ROOM: &str = "raise the limit in NATS, or remove events that you no longer need; see \
                         docs/operations/cluster.md#when-nats-is-full";
const STORAGE: &str = "bus-storage";

pub(super) fn examine(settings: &Settings, found: &mut Vec<Finding>) {
    if settings.bus.is_enabled() {
        match engine::block_on(bus(settings)) {
            Ok(findings) => found.extend(findings),
            Err(error) => found.push(Finding::bad("bus", format!("{error:#}"), RETRY)),
        }
    }
    let url = settings.bucket.url().ok().flatten();
    if let Some(url) = &url {
        let probe = async { Ok(url.connect()?.probe().await?) };
        found.push(match engine::block_on(probe) {
            Ok(()) => Finding::ok("bucket", format!("{url} supports conditional writes")),
            Err(error) => Finding::bad(
                "bucket",
                format!("{url}: {error}"),
                match error.downcast_ref() {
                    Some(bucket::Error::Unconditional(_)) => {
                        "point `documents.store` at a bucket of such a provider"
                    }
                    _ => "check `documents.store` and the AWS_*, GOOGLE_* or AZURE_* variables",
                },
            ),
        });
    }
    if settings.is_clustered() {
        found.extend(protected_paths(settings));
    }
}

async fn bus(settings: &Settings) -> anyhow::Result<Vec<Finding>> {
    let bus = crate::nats_sync::connect(settings).await?;
    let bus = bus.expect("the bus is enabled");
    bus.probe_permissions().await?;
    let mut found = vec![match bus.probe().await.and(bus.probe_logs().await) {
        Ok(()) => replicas(&bus),
        Err(Error::Refused(problem)) => Finding::bad("bus", problem, RETRY),
        Err(error @ Error::Full(_)) => Finding::bad("bus", error.to_string(), RAISE_LIMIT),
        Err(error) => Finding::bad(
            "bus",
            format!("JetStream accepts no writes: {error}"),
            "start a majority of the NATS servers, and check that they are below `max_file_store`",
        ),
    }];
    match bus.measure_quotas().await {
        Ok(quotas) => found.extend(storage(&quotas)),
        Err(error) => found.push(Finding::warn(STORAGE, error.to_string(), RETRY)),
    }
    // Only a warning, because the configuration may not use the subject.
    let denials = bus.denials().into_iter();
    found.extend(denials.map(|denial| Finding::warn("bus", denial.to_string(), RETRY)));
    Ok(found)
}

fn storage(quotas: &[Quota]) -> impl Iterator<Item = Finding> {
    let has_limit = quotas.iter().any(|quota| quota.limit.is_some());
    quotas.iter().map(move |quota| match quota.limit {
        None if !has_limit => Finding::warn(
            STORAGE,
            format!("{quota}; its limit is unknown, so nothing warns before it is full"),
            "give the NATS account a limit, or set `bus.storage_bytes` to `max_file_store`",
        ),
        _ if quota.is_full() => Finding::bad(STORAGE, format!("{quota}, and is full"), MAKE_ROOM),
        _ if quota.is_nearly_full() => {
            Finding::warn(STORAGE, format!("{quota}, and is nearly full"), MAKE_ROOM)
        }
        _ => Finding::ok(STORAGE, quota.to_string()),
    })
}

fn replicas(bus: &Bus) -> Finding {
    let (name, version) = (bus.name(), bus.client().server_info().version);
    let text = format!("cluster `{name}` on NATS {version} with JetStream");
    match bus.replicas() {
        count @ 3.. => Finding::ok("bus", format!("{text}, {count} replicas")),
        _ => Finding::warn(
            "bus",
            format!("{text} has fewer than 3 replicas, so it stops if one NATS server fails"),
            "run three NATS servers, and set `bus.replicas = 3` before the first start",
        ),
    }
}

fn protected_paths(settings: &Settings) -> Option<Finding> {
    (settings.protected.is_none() && settings.closed_path().exists()).then(|| {
        Finding::warn(
            "tokens",
            "protected paths are recorded on this node only; once a path's last token is revoked, \
             a new node makes it public",
            format!(
                "copy {} to every node, and name the copy in `auth.protected`",
                settings.closed_path().display()
            ),
        )
    })
}
