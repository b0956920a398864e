//! The throughput and memory of the `rows` crate, without a database or sockets.

use std::process::Command;
use std::sync::{Arc, OnceLock};
use std::task::{self, Poll, Waker};
use std::time::Instant;

use anyhow::{Context, anyhow, ensure};
use clap::Parser;
use database::{Change, Commit};
use feed::Outlet;
use prometheus_client::registry::Registry;
use rows::{Config, Limits, QuerySpec, Rows};
use source::{
    Access, Batch, Client, Kind, Principal, ReadStatus, Reader, Source, SubscribeOptions,
};
use sqlite::ResumeFile;
use tempfile::TempDir;
use testkit::usage::Usage;

use super::fixture::QUERY;
use super::synthetic::{START, Synthetic};
use crate::peers::install;
use crate::report::{Figure, Section};

const RESULTS: [u32; 4] = [100, 1_000, 10_000, 100_000];
const RESULT_ROWS: u32 = 10;

/// A prime, so that changes visit every result, but not in the order of allocation.
const STRIDE: i64 = 7_919;

/// One measurement. It has its own process, because reusing freed memory would hide growth.
#[derive(Debug, Parser)]
pub(crate) struct Trial {
    results: u32,
    list_rows: i64,
    seconds: u64,
}

pub(crate) fn measure(is_quick: bool) -> anyhow::Result<Section> {
    let (sizes, seconds) = if is_quick {
        (&RESULTS[..3], 1)
    } else {
        (&RESULTS[..], 5)
    };
    let trial = |arguments: [u32; 3]| -> anyhow::Result<[f64; 3]> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("matcher-trial")
            .args(arguments.map(|it| it.to_string()));
        Ok(serde_json::from_str(&install::run(&mut command)?)?)
    };
    let mut figures = Vec::new();
    for &results in sizes {
        let [changes, ..] = trial([results, RESULT_ROWS, seconds])?;
        let figure = Figure::new(
            format!("{results} results"),
            "changes/s",
            changes / f64::from(seconds),
        );
        figures.push(figure.aim(50_000.0).larger_is_better());
    }
    let [_, subscribed, reading] = trial([sizes[sizes.len() - 1], 0, 0])?;
    figures.extend([
        Figure::new("memory per empty result", "KiB", subscribed).aim(1.0),
        Figure::new("memory per empty result and reader", "KiB", reading),
    ]);
    Ok(Section {
        title: "Live query matcher",
        file: "query-matcher",
        figures,
    })
}

/// Prints the number of changes, and the KiB per result without and with its reader.
pub(crate) async fn run_trial(trial: Trial) -> anyhow::Result<()> {
    let directory = TempDir::new()?;
    let store = ResumeFile::open(&directory.path().join("resume.db"), ResumeFile::BYTES_MAX)?;
    let database = Arc::new(Synthetic {
        list_rows: trial.list_rows,
        sink: OnceLock::new(),
    });
    let query = QuerySpec {
        sql: QUERY.into(),
        policy: Some("true".into()),
        ..QuerySpec::default()
    };
    let config = Config {
        queries: [("todos".into(), query)].into(),
        ..Config::default()
    };
    let (limits, registry) = (Limits::default(), &mut Registry::default());
    let rows = Rows::new(database.clone(), Arc::new(store), config, limits, registry);
    let service = rows.clone();
    tokio::spawn(async move { service.run().await });
    rows.started().await?;

    let access = Access {
        grants: auth::Authority::dev().current(),
        now: jiff::Timestamp::now(),
    };
    let mut client = Client::new("bench", Principal::anonymous());
    let resident_kib = || Usage::of(std::process::id()).map(|it| it.resident_bytes as f64 / 1024.0);
    let before = resident_kib()?;
    let mut subscriptions = Vec::with_capacity(trial.results as usize);
    for list in 0..trial.results {
        let scope = format!("query:todos?list={list}");
        let decision = rows.authorize(&[&scope], SubscribeOptions::default(), &mut client, &access);
        let failed = |fault| anyhow!("cannot subscribe to {scope}: {fault:?}");
        subscriptions.push(decision.map_err(failed)?.await.map_err(failed)?);
    }
    rows.save().await;
    let subscribed = (resident_kib()? - before) / f64::from(trial.results);
    let outlet = Outlet::new();
    let mut readers: Vec<_> = subscriptions
        .iter()
        .map(|it| it.open_shared(&outlet))
        .collect();
    let reading = (resident_kib()? - before) / f64::from(trial.results);
    let changes = apply_changes(&database, &outlet, &mut readers, &access, trial.seconds)?;
    println!("[{changes}, {subscribed}, {reading}]");
    Ok(())
}

/// Commits one update at a time and reads its patch. Returns the number of updates.
fn apply_changes(
    database: &Synthetic,
    outlet: &Outlet,
    readers: &mut [Box<dyn Reader>],
    access: &Access,
    seconds: u64,
) -> anyhow::Result<i64> {
    let sink = database.sink.get().context("the stream has not started")?;
    let (mut batch, mut context) = (Batch::default(), task::Context::from_waker(Waker::noop()));
    let (began, lists, mut count) = (Instant::now(), readers.len() as i64, 0);
    while began.elapsed().as_secs() < seconds {
        count += 1;
        let (list, seq) = (count * STRIDE % lists, START + count as u64);
        let row = database.row(list, count / lists % database.list_rows, seq);
        let changes = vec![Change {
            table: 0,
            old_key: Some(row[..1].into()),
            old_row: None,
            row: Some(row),
        }];
        sink.commit(Commit {
            seq,
            changes,
            is_visible: true,
            ..Commit::default()
        });
        let is_woken = outlet.poll_ready(&mut context) != Poll::Pending;
        let status = readers[list as usize].read(access, &mut batch);
        let is_patch = batch.iter().map(|it| it.kind).eq([Kind::Frame("patch")]);
        ensure!(
            is_woken && is_patch && status == ReadStatus::Idle,
            "change {count} did not produce one patch: {batch:?}"
        );
        batch.clear();
    }
    Ok(count)
}
