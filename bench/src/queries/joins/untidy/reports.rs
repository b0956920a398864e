//! Slow reports under constant writes: beside fast joins, during migrations, and within a budget.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Context;
use serde_json::Value;
use testkit::process::ServerProcess;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::sleep;
use tokio_postgres::error::SqlState;

use super::super::millis;
use super::super::session::{Session, connect_to_postgres};
use super::super::trial::Load;
use super::workload::{PAGE_MIX, PAGE_QUERIES, REPORTS, declarations};
use super::{Run, Site, USERS, sum_of_metric, wait_until};
use crate::queries::fixture::TIMEOUT;
use crate::report::Figure;

const REPORT_WRITE_INTERVAL: Duration = Duration::from_millis(500);

/// The time entries of a report that holds its locks for longer than a migration waits.
const LONG_REPORT_ROWS: u32 = 1_000_000;

/// Those of a report that is short beside the period in which the budget is measured.
const SHORT_REPORT_ROWS: u32 = 50_000;

const READ_BUDGET: f64 = 0.5;

const REPORT_HAS_LOCK: &str = "select count(*) > 0 from pg_locks
    where relation = 'time_entries'::regclass and mode = 'AccessShareLock'";
const ACTIVE_MILLIS: &str =
    "select active_time from pg_stat_database where datname = current_database()";

impl Run<'_> {
    pub(super) async fn reports(&mut self) -> anyhow::Result<()> {
        let mut site = self.site_with_reports("", LONG_REPORT_ROWS).await?;
        let report_writer = write_time_entries(&site).await?;
        let load = Load {
            mix: PAGE_MIX,
            rate: 50,
            seconds: self.seconds(12),
        };
        site.trial.warm_up(load).await?;
        let [seconds_before, reads_before] = report_totals(&site.server)?;
        site.trial.write(load).await?;
        site.trial.deliveries.wait_for_writes().await?;
        let [seconds, reads] = report_totals(&site.server)?;
        let latency = site.trial.take_latencies(|_| true);
        self.figures.extend([
            Figure::new(
                "a report's read",
                "s",
                (seconds - seconds_before) / (reads - reads_before),
            ),
            millis("fast joins, p50", latency.p50()),
            millis("fast joins, p99", latency.p99()).aim(100.0),
        ]);

        let url = site.trial.cluster.url();
        let count = if self.is_quick { 1 } else { 6 };
        let migrations = async {
            self.figures
                .extend(migrate(&url, &site.database, count).await?);
            Ok(())
        };
        site.trial
            .writer
            .run_until(load.mix, load.rate, migrations)
            .await?;
        site.trial.deliveries.wait_for_writes().await?;
        let latency = site.trial.take_latencies(|_| true);
        self.figures
            .push(millis("fast joins during migrations, p99", latency.p99()));
        report_writer.stop().await?;
        self.finish(&site).await
    }

    pub(super) async fn budget(&mut self) -> anyhow::Result<()> {
        let settings = format!("read_budget = {READ_BUDGET}\n");
        let mut site = self.site_with_reports(&settings, SHORT_REPORT_ROWS).await?;
        let report_writer = write_time_entries(&site).await?;
        // The budget allows a burst at first.
        let load = Load {
            mix: PAGE_MIX,
            rate: 20,
            seconds: self.seconds(10),
        };
        site.trial.write(load).await?;
        site.trial.take_latencies(|_| true);

        let started = Instant::now();
        let mut samples = [Vec::new(), Vec::new()];
        let mut slowed = BTreeSet::<String>::new();
        let period = async {
            for _ in 0..4 * self.seconds(25) {
                sleep(Duration::from_millis(250)).await;
                let totals = database_seconds(&site.server, &site.database).await?;
                for (series, total) in samples.iter_mut().zip(totals) {
                    series.push((started.elapsed().as_secs_f64(), total));
                }
                slowed.extend(slowed_queries(&site.server)?);
            }
            Ok(())
        };
        site.trial
            .writer
            .run_until(load.mix, load.rate, period)
            .await?;
        let [counted, active] = samples.map(|series| 100.0 * slope(&series) / READ_BUDGET);

        site.trial.deliveries.wait_for_writes().await?;
        let latency = site.trial.take_latencies(|_| true);
        let named = REPORTS
            .iter()
            .filter(|name| slowed.contains(**name))
            .count();
        eprintln!("  slowed: {slowed:?}");
        self.figures.extend([
            Figure::new("reading, of the budget", "%", counted),
            Figure::new("deviation from the budget", "%", (counted - 100.0).abs()).aim(10.0),
            Figure::new("Postgres active, of the budget", "%", active).aim(110.0),
            Figure::new("reports named as slowed", "queries", named as f64)
                .larger_is_better()
                .aim(REPORTS.len() as f64),
            Figure::new(
                "others named as slowed",
                "queries",
                (slowed.len() - named) as f64,
            ),
            millis("fast joins, p99", latency.p99()),
        ]);
        report_writer.stop().await?;
        self.finish(&site).await
    }

    /// Opens the usual pages, and then each report over `rows` time entries.
    async fn site_with_reports(&self, settings: &str, rows: u32) -> anyhow::Result<Site> {
        let queries = [&PAGE_QUERIES[..], &REPORTS[..]].concat();
        let site = self
            .busy_site(&format!("{settings}{}", declarations(&queries)))
            .await?;
        for (user, report) in (USERS + 1..).zip(REPORTS) {
            site.pages.open(user, &[report], rows / self.divisor());
            site.pages
                .wait_for_rows(TIMEOUT)
                .await
                .with_context(|| site.server.log())?;
        }
        Ok(site)
    }
}

/// Changes every report twice a second, until it is stopped.
async fn write_time_entries(site: &Site) -> anyhow::Result<ReportWriter> {
    let database = Session::connect(&site.trial.cluster.url()).await?;
    let is_stopping = Rc::new(Cell::new(false));
    let flag = Rc::clone(&is_stopping);
    let task = spawn_local(async move {
        while !flag.get() {
            database
                .execute("update time_entries set minutes = minutes + 1 where id = 1")
                .await?;
            sleep(REPORT_WRITE_INTERVAL).await;
        }
        anyhow::Ok(())
    });
    Ok(ReportWriter { is_stopping, task })
}

struct ReportWriter {
    is_stopping: Rc<Cell<bool>>,
    task: JoinHandle<anyhow::Result<()>>,
}

impl ReportWriter {
    /// Returns after the last commit.
    async fn stop(self) -> anyhow::Result<()> {
        self.is_stopping.set(true);
        self.task.await?
    }
}

/// Adds `count` columns to the reports' table, each as soon as a report has locked it.
async fn migrate(url: &str, database: &Session, count: u32) -> anyhow::Result<[Figure; 3]> {
    let client = connect_to_postgres(url).await?;
    client.batch_execute("set lock_timeout = '500ms'").await?;
    let mut longest = Duration::ZERO;
    let mut contended = 0_u32;
    let mut timeouts = 0_u32;
    for number in 0..count {
        sleep(Duration::from_secs(1)).await;
        let is_locked = async || anyhow::Ok(database.evaluate(REPORT_HAS_LOCK).await? == true);
        let locked = wait_until("a report", Duration::from_secs(5), is_locked).await;
        contended += u32::from(locked.is_ok());
        let sql = format!("alter table time_entries add column added_{number} integer");
        let started = Instant::now();
        match client.batch_execute(&sql).await {
            Err(error) if error.code() == Some(&SqlState::LOCK_NOT_AVAILABLE) => timeouts += 1,
            outcome => outcome?,
        }
        longest = longest.max(started.elapsed());
    }
    Ok([
        Figure::new(
            "migrations that met a report",
            "migrations",
            f64::from(contended),
        ),
        Figure::new(
            "migrations that timed out",
            "migrations",
            f64::from(timeouts),
        )
        .aim(0.0),
        millis("slowest migration", longest).aim(500.0),
    ])
}

/// The database time and the reads of all reports.
fn report_totals(server: &ServerProcess) -> anyhow::Result<[f64; 2]> {
    let sum = |name: &str| sum_of_metric(server, &format!("tidings_query_{name}{{query=\"report"));
    Ok([sum("database_seconds_total")?, sum("reads_total")?])
}

/// The time of the server's reads by its own count, and that of all statements by Postgres's.
async fn database_seconds(server: &ServerProcess, database: &Session) -> anyhow::Result<[f64; 2]> {
    let counted = sum_of_metric(server, "tidings_query_database_seconds_total")?;
    let active = database.evaluate(ACTIVE_MILLIS).await?;
    Ok([counted, active.as_f64().context("no active time")? / 1e3])
}

/// The slope of the least-squares line. Reports tend to be read together, so the difference between
/// the first and the last point would depend on whether it includes one more such burst.
fn slope(points: &[(f64, f64)]) -> f64 {
    let mean_x = points.iter().map(|(x, _)| x).sum::<f64>() / points.len() as f64;
    let covariance: f64 = points.iter().map(|(x, y)| (x - mean_x) * y).sum();
    let variance: f64 = points.iter().map(|(x, _)| (x - mean_x).powi(2)).sum();
    covariance / variance
}

/// The queries that the console shows as slowed by the budget.
fn slowed_queries(server: &ServerProcess) -> anyhow::Result<Vec<String>> {
    let (_, body) = server.web("GET", "/v1/console/activity", "", "")?;
    let activity: Value = serde_json::from_str(&body).context(body)?;
    let queries = activity["queries"]
        .as_array()
        .context("the console lists no queries")?;
    let slowed = queries
        .iter()
        .filter(|query| query["lagging"]["slowed"].as_u64() > Some(0));
    let names = slowed.filter_map(|query| query["name"].as_str());
    Ok(names.map(str::to_owned).collect())
}
