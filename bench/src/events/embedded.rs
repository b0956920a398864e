//! The `events` crate in process: throughput, a lone append, and ten million aggregates.

use std::path::Path;
use std::process::Command as Process;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use clap::Parser;
use events::{Command, Config, Data, Event, EventLog, Events, Key, Recovery};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::{PAYLOAD, millis, scatter};
use crate::floor;
use crate::peers::install;
use crate::queries::fixture::memory_mib;
use crate::report::{Figure, Section};
use crate::spread::Spread;

/// Concurrent callers, each with one append outstanding.
const CALLERS: usize = 256;
/// As many as the HTTP benchmark has connections.
const FEW_CALLERS: usize = 64;
const LONE_APPENDS: u64 = 400;
const SMALL: u64 = 10_000;

/// One measurement, in a process of its own so that its peak memory is known.
#[derive(Debug, Parser)]
pub(crate) struct Trial {
    aggregates: u64,
    /// The duration of each load. With 0, the index is rebuilt instead.
    seconds: u64,
}

pub(crate) fn measure(is_quick: bool) -> anyhow::Result<Section> {
    // The large log runs longer, so that each load includes several merges of the index.
    let (large, seconds) = if is_quick {
        (100_000, [1, 1])
    } else {
        (10_000_000, [8, 15])
    };
    let trial = |aggregates: u64, seconds: u64| -> anyhow::Result<Value> {
        let mut process = Process::new(std::env::current_exe()?);
        process.args([
            "events-trial",
            &aggregates.to_string(),
            &seconds.to_string(),
        ]);
        Ok(serde_json::from_str(&install::run(&mut process)?)?)
    };
    let (small_run, large_run) = (trial(SMALL, seconds[0])?, trial(large, seconds[1])?);
    let rebuilt = trial(large / 10, 0)?;
    let figure = |run: &Value, count, name: &str, unit| {
        Figure::new(
            format!("{count} aggregates, {name}"),
            unit,
            run[name].as_f64().unwrap_or(f64::NAN),
        )
    };
    let rate = figure(&small_run, SMALL, "appends", "/s").larger_is_better();
    let few = |run, count| figure(run, count, "appends by 64 callers", "/s").larger_is_better();
    let (lone, sync) = lone_append()?;
    let figures = vec![
        Figure::new("one append alone, p50", "ms", lone)
            .floor(sync)
            .aim(2.0 * sync),
        rate.clone().aim(100_000.0),
        figure(&small_run, SMALL, "p99", "ms").aim(50.0),
        few(&small_run, SMALL),
        figure(&large_run, large, "creation", "/s").larger_is_better(),
        figure(&large_run, large, "appends", "/s")
            .larger_is_better()
            .aim(rate.value / 2.0),
        figure(&large_run, large, "p99", "ms").aim(50.0),
        few(&large_run, large).aim(few(&small_run, SMALL).value / 2.0),
        figure(&large_run, large, "peak memory", "MiB").aim(512.0),
        figure(&large_run, large, "reopening after a crash", "s").aim(5.0),
        figure(&rebuilt, large / 10, "rebuilding the index", "s"),
    ];
    Ok(Section {
        title: "Event log: appends in process",
        file: "events-embedded",
        figures,
    })
}

/// Prints its figures as JSON.
pub(crate) async fn run_trial(
    Trial {
        aggregates,
        seconds,
    }: Trial,
) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (log, _) = open(dir.path(), Recovery::Normal)?;
    let (creation, _) = load(&log, CALLERS, aggregates, aggregates, Duration::MAX).await?;
    let duration = Duration::from_secs(seconds);
    let (appends, latencies) = load(&log, CALLERS, aggregates, u64::MAX, duration).await?;
    let (few, _) = load(&log, FEW_CALLERS, aggregates, u64::MAX, duration).await?;
    let stored = log.stats().shards.remove(0);
    ensure!(stored.aggregates == aggregates, "{stored:?}");
    let memory = memory_mib(std::process::id(), "status", "VmHWM:")?;
    // Without `close`, there is no final checkpoint.
    drop(log);
    let (recovery, opening) = match seconds {
        0 => (Recovery::Reindex, "rebuilding the index"),
        _ => (Recovery::Normal, "reopening after a crash"),
    };
    let (log, elapsed) = open(dir.path(), recovery)?;
    ensure!(
        log.stats().shards[0].cursor == stored.cursor,
        "changes were lost"
    );
    let figures = json!({
        "creation": creation,
        "appends": appends,
        "appends by 64 callers": few,
        "p99": millis(latencies.p99()),
        "peak memory": memory,
        opening: elapsed.as_secs_f64(),
    });
    println!("{figures}");
    Ok(())
}

/// Appends to scattered aggregates, `count` times or for `duration`. Returns the rate.
async fn load(
    log: &EventLog,
    callers: usize,
    aggregates: u64,
    count: u64,
    duration: Duration,
) -> anyhow::Result<(f64, Spread)> {
    let (began, next) = (Instant::now(), Arc::new(AtomicU64::new(0)));
    let caller = |_| {
        let (log, next) = (log.clone(), next.clone());
        async move {
            let mut latencies = Spread::new();
            loop {
                let sent = Instant::now();
                let take = |number| (number < count && sent - began < duration).then(|| number + 1);
                let Ok(number) = next.try_update(Ordering::Relaxed, Ordering::Relaxed, take) else {
                    return anyhow::Ok(latencies);
                };
                let command = command(scatter(number, aggregates))?;
                log.execute(command)
                    .await
                    .map_err(|it| anyhow!(it.text()))?;
                latencies.record(sent.elapsed());
            }
        }
    };
    let mut latencies = Spread::new();
    for result in (0..callers)
        .map(caller)
        .collect::<JoinSet<_>>()
        .join_all()
        .await
    {
        latencies.merge(&result?);
    }
    Ok((
        next.load(Ordering::Relaxed) as f64 / began.elapsed().as_secs_f64(),
        latencies,
    ))
}

/// The medians of one append and of one `fdatasync`, measured in turns.
fn lone_append() -> anyhow::Result<(f64, f64)> {
    let dir = tempfile::tempdir()?;
    let (log, _) = open(dir.path(), Recovery::Normal)?;
    let (mut appends, mut syncs) = (Spread::new(), Spread::new());
    for _ in 0..5 {
        syncs.merge(&floor::sync(dir.path())?);
        for id in 0..LONE_APPENDS {
            let began = Instant::now();
            log.execute_blocking(command(id)?)
                .map_err(|it| anyhow!(it.text()))?;
            appends.record(began.elapsed());
        }
    }
    Ok((millis(appends.p50()), millis(syncs.p50())))
}

fn open(dir: &Path, recovery: Recovery) -> anyhow::Result<(EventLog, Duration)> {
    let began = Instant::now();
    let log = EventLog::open(dir, &Config::default(), recovery, &mut |_| {})?;
    Ok((log, began.elapsed()))
}

fn command(id: u64) -> anyhow::Result<Command> {
    let mut events = Events::default();
    events.push(&Event {
        kind: "noted",
        data: Data::Json(&PAYLOAD),
        meta: None,
        time: None,
    });
    let key = Key::new(["acme", "orders", &id.to_string()]).map_err(|it| anyhow!(it.text()))?;
    Ok(Command::append(key, None, events))
}
