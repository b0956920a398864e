//! Runs a cluster on loopback, for trying it out or under the checker of histories.

use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;

use crate::build;
use crate::steps::{run, target};

/// Becomes the program that runs the cluster, so that Ctrl-C waits for it to clean up.
pub(crate) fn start() -> anyhow::Result<()> {
    let mut build = build::cargo(&["build", "--workspace"]);
    build.args(["--bin", "tidings", "--example", "cluster"]);
    run(build)?;
    let programs = target().join("debug");
    let mut cluster = Command::new(programs.join("examples/cluster"));
    Err(cluster.arg(programs.join("tidings")).exec()).context("start the cluster")
}

/// Checks a history for each of the `minutes`, each on a new cluster and with the next seed.
pub(crate) fn soak(minutes: u64, seed: Option<u64>, jobs: u64) -> anyhow::Result<()> {
    let seed = seed.unwrap_or(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs());
    let mut test = build::cargo(&["test", "--workspace", "--test", "server"]);
    test.args(["cluster::histories::overlapping", "--", "--nocapture"])
        .env("TIDINGS_CLUSTER_HISTORIES", minutes.to_string())
        .env("TIDINGS_CLUSTER_JOBS", jobs.to_string())
        .env("TIDINGS_CLUSTER_SECONDS", "60")
        .env("TIDINGS_CLUSTER_SEED", seed.to_string());
    run(test).context("repeat the faults of one history with --minutes 1 --seed SEED")
}
