//! One workload on a new database: starts its server and users, and measures periods of writes.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use tempfile::TempDir;
use testkit::postgres::Cluster;
use testkit::process::ServerProcess;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::clients::{self, JWT_SECRET};
use super::deliveries::Deliveries;
use super::workloads::{Mix, Workload};
use super::writer::{Totals, Writer};
use crate::peers::servers::with_children;
use crate::queries::fixture::{self, metric};
use crate::queries::node::Node;
use crate::spread::Spread;

pub(super) const READS: &str = "tidings_queries_reads_total";
const WARM_UP_SECONDS: u64 = 2;

pub(super) struct Trial {
    workload: &'static Workload,
    users: u32,
    pub(super) clients: JoinSet<()>,
    pub(super) writer: Writer,
    pub(super) deliveries: Deliveries,
    pub(super) cluster: Cluster,
    postmaster: u32,
    pub(super) directory: TempDir,
}

/// A period of writes.
#[derive(Clone, Copy)]
pub(super) struct Load {
    pub(super) mix: &'static Mix,
    /// Commits per second.
    pub(super) rate: u32,
    pub(super) seconds: u64,
}

/// The measurements of one [`Load`]. CPU time is in milliseconds per commit.
pub(super) struct Sample {
    pub(super) totals: Totals,
    pub(super) latency: Spread,
    pub(super) server_cpu: f64,
    pub(super) postgres_cpu: f64,
    /// Counted only for Tidings.
    pub(super) reads: u32,
}

impl Trial {
    pub(super) async fn new(workload: &'static Workload, users: u32) -> anyhow::Result<Self> {
        let trial = Self::with_cluster(Cluster::start(), workload, users).await?;
        // Checking foreign keys would take most of the time to load.
        trial.cluster.sql(&format!(
            "set session_replication_role = replica; {}",
            workload.schema
        ));
        trial.cluster.sql("vacuum analyze");
        Ok(trial)
    }

    /// Restarts `cluster`, and leaves its data as it is.
    pub(super) async fn with_cluster(
        mut cluster: Cluster,
        workload: &'static Workload,
        users: u32,
    ) -> anyhow::Result<Self> {
        // The default of Postgres, which test clusters lower.
        let settings = cluster.write_file("postgresql.auto.conf", "shared_buffers = 128MB");
        cluster.restart();
        let pid_file = fs::read_to_string(settings.with_file_name("postmaster.pid"))?;
        let deliveries = Deliveries::default();
        Ok(Self {
            workload,
            users,
            clients: JoinSet::new(),
            writer: Writer::connect(&cluster.url(), workload, users, deliveries.clone()).await?,
            deliveries,
            cluster,
            postmaster: pid_file.lines().next().unwrap_or_default().parse()?,
            directory: TempDir::new()?,
        })
    }

    pub(super) fn serve(&self, binary: &Path) -> anyhow::Result<ServerProcess> {
        self.serve_with(binary, self.workload.queries)
    }

    /// Starts Tidings with other declarations than the workload's.
    pub(super) fn serve_with(&self, binary: &Path, queries: &str) -> anyhow::Result<ServerProcess> {
        // The Rust clients send no heartbeats.
        let settings = format!(
            "[database]\nurl = {:?}\n[auth]\njwt_secret = {JWT_SECRET:?}\n\
             [limits.web]\nidle_timeout_ms = 600000\n{queries}",
            self.cluster.url()
        );
        fixture::serve(binary, self.directory.path(), &settings)
    }

    /// Starts Tidings and the Rust clients, and waits until all have their rows.
    pub(super) async fn start(&mut self, binary: &Path) -> anyhow::Result<ServerProcess> {
        let server = self.serve(binary)?;
        for user in 1..=self.users {
            let scopes = (self.workload.scopes)(self.workload.group(user));
            self.spawn(clients::run_user(
                server.http(),
                user,
                scopes,
                self.deliveries.clone(),
            ));
        }
        let subscribed = self.deliveries.wait_for_subscriptions(self.subscriptions());
        subscribed.await.with_context(|| server.log())?;
        Ok(server)
    }

    /// Starts the tracker's JavaScript clients, and waits until all have their rows.
    pub(super) async fn start_script(
        &mut self,
        node: &Node,
        product: &str,
        server: SocketAddr,
    ) -> anyhow::Result<()> {
        let mut command = node.command("tracker.mjs");
        command.env("DATABASE_URL", self.cluster.url());
        command.args([product, &format!("http://{server}")]);
        for user in 1..=self.users {
            command.arg(clients::token(user)?);
        }
        self.spawn(clients::run_script(command.into(), self.deliveries.clone()));
        self.deliveries
            .wait_for_subscriptions(self.subscriptions())
            .await
    }

    fn spawn(&mut self, client: impl Future<Output = anyhow::Result<()>> + Send + 'static) {
        let deliveries = self.deliveries.clone();
        self.clients.spawn(async move {
            if let Err(error) = client.await {
                deliveries.lock().failure.get_or_insert(error);
            }
        });
    }

    pub(super) fn subscriptions(&self) -> usize {
        self.users as usize * (self.workload.scopes)(1).len()
    }

    /// Writes without waiting for the deliveries.
    pub(super) async fn write(&mut self, load: Load) -> anyhow::Result<Totals> {
        let end = async {
            sleep(Duration::from_secs(load.seconds)).await;
            Ok(())
        };
        self.writer.run_until(load.mix, load.rate, end).await
    }

    pub(super) async fn warm_up(&mut self, load: Load) -> anyhow::Result<()> {
        self.write(Load {
            seconds: WARM_UP_SECONDS,
            ..load
        })
        .await?;
        self.deliveries.wait_for_writes().await?;
        self.deliveries.lock().latencies.clear();
        Ok(())
    }

    /// The CPU time of Postgres per commit. Call it before a server starts.
    pub(super) async fn measure_writes_alone(&mut self, load: Load) -> anyhow::Result<f64> {
        self.write(Load {
            seconds: WARM_UP_SECONDS,
            ..load
        })
        .await?;
        let before = cpu_millis(self.postmaster)?;
        let totals = self.write(load).await?;
        self.deliveries.lock().pending.clear();
        Ok((cpu_millis(self.postmaster)? - before) / totals.commits as f64)
    }

    /// Warms up and measures Tidings.
    pub(super) async fn measure(
        &mut self,
        server: &ServerProcess,
        load: Load,
    ) -> anyhow::Result<Sample> {
        self.warm_up(load).await?;
        let before = metric(server, READS)?;
        let mut sample = self
            .measure_process(server.pid().context("no server")?, load)
            .await?;
        sample.reads = metric(server, READS)? - before;
        Ok(sample)
    }

    /// Measures any server until the last write is delivered.
    pub(super) async fn measure_process(&mut self, pid: u32, load: Load) -> anyhow::Result<Sample> {
        let server_before = cpu_millis(pid)?;
        let postgres_before = cpu_millis(self.postmaster)?;
        let totals = self.write(load).await?;
        self.deliveries.wait_for_writes().await?;
        Ok(Sample {
            server_cpu: (cpu_millis(pid)? - server_before) / totals.commits as f64,
            postgres_cpu: (cpu_millis(self.postmaster)? - postgres_before) / totals.commits as f64,
            latency: self.take_latencies(|_| true),
            totals,
            reads: 0,
        })
    }

    /// The CPU time that Postgres has used since it started.
    pub(super) fn postgres_cpu_millis(&self) -> anyhow::Result<f64> {
        cpu_millis(self.postmaster)
    }

    /// Removes the recorded latencies of the columns that pass `filter`.
    pub(super) fn take_latencies(&self, filter: impl Fn(&str) -> bool) -> Spread {
        let mut spread = Spread::new();
        let latencies = &mut self.deliveries.lock().latencies;
        for (_, latency) in latencies.extract_if(.., |(column, _)| filter(column)) {
            spread.record(latency);
        }
        spread
    }
}

/// The CPU time of a process and its descendants, including those that have exited.
pub(super) fn cpu_millis(root: u32) -> anyhow::Result<f64> {
    let descendants = with_children(vec![root])?.into_iter().skip(1);
    let own = process_cpu_millis(root).with_context(|| format!("process {root} has exited"))?;
    Ok(own + descendants.filter_map(process_cpu_millis).sum::<f64>())
}

/// `stat` rounds down to 10 ms. `schedstat` is exact, but lacks the threads that have exited. The
/// larger of the two is therefore the closer one.
pub(super) fn process_cpu_millis(pid: u32) -> Option<f64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(") ")?.1.split(' ').skip(11);
    let mut next_millis = || Some(10.0 * fields.next()?.parse::<f64>().ok()?);
    let own = next_millis()? + next_millis()?;
    let exited_children = next_millis()? + next_millis()?;
    let threads = fs::read_dir(format!("/proc/{pid}/task")).ok()?;
    let nanos = threads.filter_map(|thread| {
        let schedstat = fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?;
        schedstat.split(' ').next()?.parse::<f64>().ok()
    });
    Some(own.max(nanos.sum::<f64>() / 1e6) + exited_children)
}
