//! Compares the tracker written in Drizzle with the declared one.

use anyhow::Context;
use serde::de::DeserializeOwned;
use testkit::process::ServerProcess;
use tokio::process::Command;

use super::trial::Trial;
use super::workloads::{TRACKER, TRACKER_MIX, Workload};
use super::{Joins, P99, TOTAL_CPU, costs, reads};
use crate::queries::node::Node;
use crate::report::{Figure, Section};

/// The first line continues `[limits.web]`, because all requests come from one address.
pub(super) const POSTED_TRACKER: Workload = Workload {
    queries: "rate_per_second = 0\n[live]\ntables = [\"*\"]",
    ..TRACKER
};

impl Joins<'_> {
    pub(crate) async fn tracker_drizzle(&self) -> anyhow::Result<Section> {
        let node = Node::install()?;
        let declared = {
            let mut trial = self.trial(&TRACKER, 100).await?;
            let server = trial.serve(self.binary)?;
            trial.start_script(&node, "tidings", server.http()).await?;
            self.commit_costs(&mut trial, &server).await?
        };
        let mut trial = self.trial(&POSTED_TRACKER, 100).await?;
        let server = trial.serve(self.binary)?;
        trial.start_script(&node, "drizzle", server.http()).await?;
        let mut figures = self.commit_costs(&mut trial, &server).await?;
        for (figure, floor) in figures.iter_mut().zip(declared) {
            figure.floor = Some(floor.value);
            figure.aim = matches!(&*figure.name, P99 | TOTAL_CPU).then_some(1.3 * floor.value);
        }
        figures.extend(self.post_times(&node, &trial, &server, 300).await?);
        figures.extend(self.sync_times(&node, &trial, &server).await?);
        Ok(Section {
            title: "Tracker in Drizzle, with declared queries or Drizzle alone as the floor",
            file: "tracker-drizzle",
            figures,
        })
    }

    /// Measures the writes, and then ends the clients.
    async fn commit_costs(
        &self,
        trial: &mut Trial,
        server: &ServerProcess,
    ) -> anyhow::Result<Vec<Figure>> {
        let sample = trial
            .measure(server, self.load(TRACKER_MIX, 20, 15))
            .await?;
        trial.clients.shutdown().await;
        Ok(costs(&sample).into_iter().chain(reads(&sample)).collect())
    }

    /// The median of `count` times of POST and `live()`, with Drizzle's own read as the floor.
    pub(super) async fn post_times(
        &self,
        node: &Node,
        trial: &Trial,
        server: &ServerProcess,
        count: u32,
    ) -> anyhow::Result<[Figure; 5]> {
        let script = node.command("tracker-post.mjs");
        let [query, new, open, adapter, again, prepared]: [f64; 6] =
            self.run_script(script, trial, server, count).await?;
        let figure = |name, millis| {
            let mut figure = Figure::new(name, "ms", millis);
            figure.floor = Some(query);
            figure
        };
        Ok([
            figure("POST, new parameters, p50", new).aim(2.0 * query),
            figure("POST, open result, p50", open).aim(2.0 * query),
            figure("live(), new parameters, p50", adapter),
            figure("live(), open result, p50", again),
            figure("live(), least possible", again + prepared),
        ])
    }

    /// The median times of requests to `defineSync`, with a plain route as the floor.
    async fn sync_times(
        &self,
        node: &Node,
        trial: &Trial,
        server: &ServerProcess,
    ) -> anyhow::Result<Vec<Figure>> {
        let script = node.command("tracker-sync.mjs");
        let times: Vec<(String, f64, f64, f64)> =
            self.run_script(script, trial, server, 300).await?;
        let figure = |(name, millis, plain, ratio_max): (String, f64, f64, f64)| {
            let mut figure = Figure::new(format!("defineSync, {name}, p50"), "ms", millis);
            figure.floor = Some(plain);
            figure.aim(ratio_max * plain)
        };
        Ok(times.into_iter().map(figure).collect())
    }

    /// Returns the JSON that `script` prints after `count` turns.
    async fn run_script<T: DeserializeOwned>(
        &self,
        script: std::process::Command,
        trial: &Trial,
        server: &ServerProcess,
        count: u32,
    ) -> anyhow::Result<T> {
        let mut command = Command::from(script);
        command.env("DATABASE_URL", trial.cluster.url());
        let count = if self.is_quick { 10 } else { count };
        command.args([server.http_url(), count.to_string()]);
        let output = command.kill_on_drop(true).output().await?;
        serde_json::from_slice(&output.stdout)
            .with_context(|| String::from_utf8_lossy(&output.stderr).into_owned())
    }
}
