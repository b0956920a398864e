//! Changed results per second at rising loads, and which process spends the CPU on them.

use std::iter::repeat_n;
use std::thread::available_parallelism;
use std::time::Instant;

use anyhow::Context;
use tokio_postgres::types::Type;

use super::super::millis;
use super::super::prefixed;
use super::super::session::connect_to_postgres;
use super::super::trial::{Load, READS, process_cpu_millis};
use super::workload::{JOIN_MIX, JOIN_QUERIES, declarations, statement};
use super::{Run, Site, sum_of_metric};
use crate::report::Figure;
use crate::spread::Spread;

/// Enough that a result rarely changes twice within one read.
const USERS: u32 = 2_000;

/// Changed results per second, and for how many seconds.
const LOADS: [(u32, u64); 4] = [(500, 6), (2_500, 6), (3_750, 6), (5_000, 12)];

const P99_MS_MAX: f64 = 100.0;

/// The search for the highest rate raises it by this factor, and holds each for this many seconds.
const SEARCH_STEP: f64 = 1.1;
const SEARCH_SECONDS: u64 = 3;

/// The measured rate includes the wait for the last deliveries, so the writer aims higher.
const MARGIN: f64 = 1.02;

const DIRECT_READS: usize = 3_000;

/// Milliseconds of CPU time.
struct Usage {
    postgres: f64,
    /// These two are part of `postgres`.
    writes: f64,
    wal_sender: f64,
    server: f64,
    harness: f64,
}

/// What one load cost.
struct Sample {
    results_per_second: f64,
    latency: Spread,
    reads_per_result: f64,
    /// Per changed result.
    cpu: Usage,
}

impl Run<'_> {
    pub(super) async fn throughput(&mut self) -> anyhow::Result<()> {
        let users = self.users(USERS);
        let trial = self.trial(users).await?;
        let mut site = self.site(trial, &declarations(&JOIN_QUERIES)).await?;
        site.pages.open_for_users(users, &JOIN_QUERIES).await?;
        site.pages
            .wait_for_stream()
            .await
            .with_context(|| site.server.log())?;
        site.trial.warm_up(self.load(LOADS[1])).await?;

        let mut costs = Vec::new();
        let mut highest = None;
        for (results, seconds) in LOADS {
            let pid = site.server.pid().context("no server")?;
            eprintln!("  {results} results per second on process {pid}");
            let load = self.load((results, seconds));
            let sample = measure_load(&mut site, load).await?;
            let aim = results / self.divisor();
            self.report(&format!("{results} per second"), &sample, Some(aim));
            costs.push(sample.cpu.postgres - sample.cpu.writes);
            if sample.is_timely() {
                highest = Some((results, sample));
            }
        }
        let highest = highest.context("no load has a p99 below 100 ms")?;
        let highest = self.search_highest(&mut site, highest).await?;
        self.report("highest", &highest, None);
        let cores = available_parallelism()?.get() as f64;
        let bound = 1e3 * cores / (highest.cpu.postgres + highest.cpu.harness);
        let name = "highest, if the server took no CPU";
        self.figures.push(Figure::new(name, "results/s", bound));
        let ratio = costs[LOADS.len() - 1] / costs[0];
        let name = "Postgres CPU per result, highest load over lowest";
        self.figures.push(Figure::new(name, "×", ratio).aim(1.0));
        self.finish(&site).await?;

        let reads = DIRECT_READS / self.divisor() as usize;
        let direct = read_directly(&site.trial.cluster.url(), users, reads).await?;
        self.figures
            .push(Figure::new("direct, Postgres CPU per result", "µs", direct));
        Ok(())
    }

    /// Raises the load until it is late twice in a row. Returns the last one that was not.
    async fn search_highest(
        &self,
        site: &mut Site,
        (mut results, mut highest): (u32, Sample),
    ) -> anyhow::Result<Sample> {
        let mut misses = 0;
        while misses < 2 && !self.is_quick {
            let next = (f64::from(results) * SEARCH_STEP) as u32;
            let sample = measure_load(site, self.load((next, SEARCH_SECONDS))).await?;
            eprintln!(
                "  {next} results per second: p99 {:?}",
                sample.latency.p99()
            );
            if sample.is_timely() {
                (results, highest, misses) = (next, sample, 0);
            } else {
                misses += 1;
            }
        }
        Ok(highest)
    }

    fn report(&mut self, prefix: &str, sample: &Sample, aim: Option<u32>) {
        let cpu = &sample.cpu;
        let cost =
            |name: &str, ms: f64| Figure::new(format!("{name} CPU per result"), "µs", 1e3 * ms);
        let delivered = Figure::new("delivered", "results/s", sample.results_per_second);
        let figures = [
            Figure {
                aim: aim.map(f64::from),
                ..delivered.larger_is_better()
            },
            millis("p50", sample.latency.p50()),
            millis("p99", sample.latency.p99()).aim(P99_MS_MAX),
            Figure::new("reads per result", "reads", sample.reads_per_result),
            cost("Postgres", cpu.postgres - cpu.writes),
            cost("WAL sender", cpu.wal_sender),
            cost("server", cpu.server),
            cost("writes", cpu.writes),
            cost("harness", cpu.harness),
        ];
        let figures = figures.map(|figure| prefixed(prefix, figure));
        self.figures.extend(figures);
    }

    fn load(&self, (results, seconds): (u32, u64)) -> Load {
        let commits: usize = JOIN_MIX.iter().map(|(_, weight)| weight).sum();
        let per_commit = changed_queries().count() as f64 / commits as f64;
        let rate = f64::from(results / self.divisor()) * MARGIN / per_commit;
        Load {
            mix: JOIN_MIX,
            rate: rate.ceil() as u32,
            seconds: self.seconds(seconds),
        }
    }
}

/// The query of each result that one cycle of the writes changes.
fn changed_queries() -> impl Iterator<Item = &'static str> {
    let writes = JOIN_MIX
        .iter()
        .flat_map(|(write, weight)| repeat_n(write, *weight));
    writes.flat_map(|write| write.effects.iter().map(|effect| effect.0))
}

async fn measure_load(site: &mut Site, load: Load) -> anyhow::Result<Sample> {
    let reads_before = sum_of_metric(&site.server, READS)?;
    let before = Usage::of(site).await?;
    let started = Instant::now();
    let totals = site.trial.write(load).await?;
    site.trial.deliveries.wait_for_writes().await?;
    let elapsed = started.elapsed().as_secs_f64();
    let after = Usage::of(site).await?;
    let reads = sum_of_metric(&site.server, READS)? - reads_before;

    let results = totals.changed_results as f64;
    let per_result = |part: fn(&Usage) -> f64| (part(&after) - part(&before)) / results;
    Ok(Sample {
        results_per_second: results / elapsed,
        latency: site.trial.take_latencies(|_| true),
        reads_per_result: reads / results,
        cpu: Usage {
            postgres: per_result(|usage| usage.postgres),
            writes: per_result(|usage| usage.writes),
            wal_sender: per_result(|usage| usage.wal_sender),
            server: per_result(|usage| usage.server),
            harness: per_result(|usage| usage.harness),
        },
    })
}

impl Sample {
    fn is_timely(&self) -> bool {
        self.latency.p99().as_secs_f64() * 1e3 < P99_MS_MAX
    }
}

impl Usage {
    async fn of(site: &Site) -> anyhow::Result<Self> {
        let sender = site
            .database
            .evaluate("select min(pid) from pg_stat_replication")
            .await?;
        let sender = u32::try_from(sender.as_u64().context("no WAL sender")?)?;
        Ok(Self {
            writes: used_millis(site.trial.writer.backend_pid().await?)?,
            wal_sender: used_millis(sender)?,
            server: used_millis(site.server.pid().context("no server")?)?,
            harness: used_millis(std::process::id())?,
            postgres: site.trial.postgres_cpu_millis()?,
        })
    }
}

fn used_millis(pid: u32) -> anyhow::Result<f64> {
    process_cpu_millis(pid).with_context(|| format!("process {pid} has exited"))
}

/// The microseconds of Postgres for the prepared statement of one changed result.
async fn read_directly(url: &str, users: u32, reads: usize) -> anyhow::Result<f64> {
    let client = connect_to_postgres(url).await?;
    let pid: i32 = client
        .query_one("select pg_backend_pid()", &[])
        .await?
        .get(0);
    let mut statements = Vec::new();
    for query in changed_queries() {
        let sql = statement(query).replace(":id", "$1");
        statements.push(client.prepare_typed(&sql, &[Type::INT4]).await?);
    }
    let ids = (1..=users.cast_signed()).cycle();
    let mut executions = statements.iter().cycle().zip(ids);
    let mut used = [0.0; 2];
    // The first round fills the caches, and lets Postgres settle on generic plans.
    for millis_so_far in &mut used {
        for (prepared, id) in executions.by_ref().take(reads) {
            client.query(prepared, &[&id]).await?;
        }
        *millis_so_far = used_millis(pid.cast_unsigned())?;
    }
    Ok(1e3 * (used[1] - used[0]) / reads as f64)
}
