//! Runs a cluster on loopback, for trying it out or under the silence checker.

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

/// Repeats the silence check of CI on one cluster, with other faults in each round.
pub(crate) fn soak(minutes: u64, seed: Option<u64>) -> anyhow::Result<()> {
    let seed = seed.unwrap_or(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs());
    let mut test = build::cargo(&["test", "--workspace", "--test", "server"]);
    test.args(["cluster::silence", "--", "--nocapture"])
        .env("TIDINGS_CLUSTER_MINUTES", minutes.to_string())
        .env("TIDINGS_CLUSTER_SEED", seed.to_string());
    run(test).with_context(|| format!("repeat this run with --seed {seed}"))
}
