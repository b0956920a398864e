//! Changed results per second at rising loads, and which process spends the CPU on them.

use std::iter::repeat_n;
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

/// Enough that a result rarely changes twice within one read.
const USERS: u32 = 2_000;

/// Changed results per second, and for how many seconds.
const LOADS: [(u32, u64); 4] = [(500, 6), (2_500, 6), (3_750, 6), (5_000, 12)];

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
        for (results, seconds) in LOADS {
            let pid = site.server.pid().context("no server")?;
            eprintln!("  {results} results per second on process {pid}");
            let load = self.load((results, seconds));
            let (cost, figures) = measure_load(&mut site, load, results / self.divisor()).await?;
            let prefix = format!("{results} per second");
            self.figures
                .extend(figures.into_iter().map(|figure| prefixed(&prefix, figure)));
            costs.push(cost);
        }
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

/// Returns the microseconds of Postgres per changed result without the writes, and all figures.
async fn measure_load(site: &mut Site, load: Load, aim: u32) -> anyhow::Result<(f64, Vec<Figure>)> {
    let reads_before = sum_of_metric(&site.server, READS)?;
    let before = Usage::of(site).await?;
    let started = Instant::now();
    let totals = site.trial.write(load).await?;
    site.trial.deliveries.wait_for_writes().await?;
    let elapsed = started.elapsed().as_secs_f64();
    let after = Usage::of(site).await?;
    let reads = sum_of_metric(&site.server, READS)? - reads_before;

    let latency = site.trial.take_latencies(|_| true);
    let results = totals.changed_results as f64;
    let cost = |name: &str, part: fn(&Usage) -> f64| {
        let micros = 1e3 * (part(&after) - part(&before)) / results;
        Figure::new(format!("{name} CPU per result"), "µs", micros)
    };
    let postgres = cost("Postgres", |usage| usage.postgres - usage.writes);
    let postgres_micros = postgres.value;
    let figures = vec![
        Figure::new("delivered", "results/s", results / elapsed)
            .larger_is_better()
            .aim(aim.into()),
        millis("p50", latency.p50()),
        millis("p99", latency.p99()).aim(100.0),
        Figure::new("reads per result", "reads", reads / results),
        postgres,
        cost("WAL sender", |usage| usage.wal_sender),
        cost("server", |usage| usage.server),
        cost("writes", |usage| usage.writes),
        cost("harness", |usage| usage.harness),
    ];
    Ok((postgres_micros, figures))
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
