//! Memory and disk use after 10,000 answers have expired, and after 100,000.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep};

use super::Tidings;
use super::client::{Answer, Plan, Producer, Reloads};
use super::model::Script;
use crate::queries::fixture::{memory_mib, metric};
use crate::report::Figure;
use crate::soak::resources::visit;

/// All readers have one address.
const SETTINGS: &str = "[limits.web]\nrate_per_second = 0\n";
const KEEP_MS: u32 = 2_000;
const SCRIPT: Script = Script {
    tokens: 20,
    interval_ms: 0,
};

/// Keeps a pause of the server from becoming a burst of connections, whose memory would stay.
const RUNNING_MAX: usize = 64;

/// The server looks for expired streams once a second, and may then compact its files.
const SETTLE: Duration = Duration::from_millis(KEEP_MS as u64 + 3_000);

pub(super) async fn measure(
    binary: &Path,
    backend: SocketAddr,
    is_quick: bool,
) -> anyhow::Result<Vec<Figure>> {
    let (first, per_second) = if is_quick {
        (100, 200)
    } else {
        (10_000, 1_250)
    };
    let tidings = Tidings::start(binary, backend, SETTINGS)?;
    let before = run(&tidings, first, per_second).await?;
    let after = run(&tidings, 9 * first, per_second).await?;
    let compare = |(after, before): (Figure, Figure)| {
        let aim = (!after.larger_is_better).then_some(1.1 * before.value);
        Figure { aim, ..after }.floor(before.value)
    };
    Ok(after.into_iter().zip(before).map(compare).collect())
}

/// Runs `count` more answers, and samples the server when they have expired.
async fn run(tidings: &Tidings, count: u32, per_second: u32) -> anyhow::Result<[Figure; 4]> {
    let producers = [Producer::Header, Producer::Api { batch_len: 25 }];
    let start = Instant::now();
    let mut ticks = interval(Duration::from_secs(1) / per_second);
    let mut running = JoinSet::new();
    for producer in producers.into_iter().cycle().take(count as usize) {
        ticks.tick().await;
        let plan = Plan {
            script: SCRIPT,
            producer,
            reloads: Reloads::Never,
            keep_ms: Some(KEEP_MS),
        };
        let answer = Answer::run(tidings.service.clone(), plan);
        running.spawn(async { answer.await?.ensure_undisturbed() });
        if running.len() == RUNNING_MAX {
            running.join_next().await.transpose()?.transpose()?;
        }
    }
    running
        .join_all()
        .await
        .into_iter()
        .try_for_each(|result| result)?;
    let rate = f64::from(count) / start.elapsed().as_secs_f64();
    sleep(SETTLE).await;
    let kept = metric(&tidings.server, "tidings_holds_finite_bytes")?;
    ensure!(kept == 0, "{kept} bytes of streams have not expired");
    let memory = |name, field| {
        anyhow::Ok(Figure::new(
            name,
            "MiB",
            memory_mib(tidings.pid()?, "status", field)?,
        ))
    };
    let mut disk_bytes = 0;
    let streams = tidings.server.data().join(".tidings/streams");
    ensure!(streams.is_dir(), "{} is missing", streams.display());
    visit(&streams, &mut |_, bytes| disk_bytes += bytes);
    Ok([
        Figure::new("expired, answers per second", "1/s", rate).larger_is_better(),
        memory("expired, resident memory", "VmRSS:")?,
        memory("expired, anonymous memory", "RssAnon:")?,
        Figure::new("expired, disk", "KiB", disk_bytes as f64 / 1024.0),
    ])
}
