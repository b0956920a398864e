//! Events that hold up the change stream: an open transaction at start-up, and a bulk write.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tokio::time::sleep;

use super::super::session::Session;
use super::super::trial::Load;
use super::pages::Pages;
use super::workload::{PAGE_MIX, PAGE_QUERIES, declarations};
use super::{Run, USERS, seconds, wait_until};
use crate::queries::fixture::TIMEOUT;
use crate::report::Figure;

/// Both statements change one row for each issue.
pub(super) const UNWATCHED_INSERT: &str =
    "insert into audit select id, rpad(title, 100, '.') from issues";
pub(super) const BACKFILL: &str = "update issue_labels set added_by = 1 where rank = 0";
const ISSUES: u32 = 1_000_000;

const COMMITS_PER_SECOND: u32 = 20;

/// The default `poll_interval`, and two seconds.
const DELAY_SECONDS_MAX: f64 = 7.0;

/// A result must be `lagging` when it is behind by "more than a few seconds".
const UNREPORTED_SECONDS_MAX: f64 = 5.0;

const FIRST_ROWS_TIMEOUT: Duration = Duration::from_secs(30);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
const SAMPLES_PER_NEW_USER: u32 = 10;

impl Run<'_> {
    pub(super) async fn start(&mut self) -> anyhow::Result<()> {
        let users = self.users(USERS);
        let trial = self.trial(users).await?;
        let batch_job = Session::connect(&trial.cluster.url()).await?;
        batch_job.execute("begin").await?;
        batch_job
            .execute("insert into audit values (1, 'open')")
            .await?;

        let started = Instant::now();
        let mut site = self.site(trial, &declarations(&PAGE_QUERIES)).await?;
        site.pages.open_for_users(users, &PAGE_QUERIES).await?;
        let rows = site.pages.wait_for_rows(FIRST_ROWS_TIMEOUT).await;
        rows.with_context(|| site.server.log())?;
        self.figures
            .push(seconds("start to all rows", started.elapsed()).aim(5.0));

        let load = Load {
            mix: PAGE_MIX,
            rate: COMMITS_PER_SECOND,
            seconds: self.seconds(9),
        };
        site.trial.write(load).await?;
        site.trial.deliveries.wait_for_writes().await?;
        let delay = site.trial.take_latencies(|_| true).max();
        let lagged = site.pages.take_lagged(users) as f64;
        let results = f64::from(users) * PAGE_QUERIES.len() as f64;
        self.figures.extend([
            seconds("longest delay", delay).aim(DELAY_SECONDS_MAX),
            Figure::new("lagging results", "results", lagged)
                .larger_is_better()
                .aim(results),
        ]);
        self.compare(
            "wrong polled results",
            &site.pages,
            &site.server,
            &site.database,
        )
        .await?;

        let switch = async {
            sleep(Duration::from_secs(1)).await;
            batch_job.execute("commit").await?;
            let committed = Instant::now();
            site.pages.wait_for_stream().await?;
            self.figures
                .push(seconds("commit to streaming", committed.elapsed()));
            sleep(Duration::from_secs(1)).await;
            Ok(())
        };
        site.trial
            .writer
            .run_until(load.mix, load.rate, switch)
            .await?;
        self.finish(&site).await
    }

    pub(super) async fn bulk_write(&mut self, sql: &str) -> anyhow::Result<()> {
        let users = self.users(USERS);
        let rows = ISSUES / self.divisor();
        let projects = 6_000 / self.divisor();
        let mut site = self.busy_site(&declarations(&PAGE_QUERIES)).await?;
        site.pages.take_lagged(users);

        let mut unreported = Duration::ZERO;
        let event = async {
            tokio::select! {
                outcome = write_and_drain(&site.database, &site.pages, sql, rows) => {
                    self.figures.extend(outcome?);
                }
                () = observe(&site.pages, users, projects, &mut unreported) => {}
            }
            Ok(())
        };
        site.trial
            .writer
            .run_until(PAGE_MIX, COMMITS_PER_SECOND, event)
            .await?;
        site.trial.deliveries.wait_for_writes().await?;
        site.pages.wait_for_rows(TIMEOUT).await?;
        let delay = site.trial.take_latencies(|_| true).max();
        let opening = site.pages.longest_time_to_rows_after(users);
        self.figures.extend([
            seconds("longest delay", delay).aim(DELAY_SECONDS_MAX),
            seconds("longest delay without lagging", unreported).aim(UNREPORTED_SECONDS_MAX),
            Figure::new(
                "lagging results",
                "results",
                site.pages.take_lagged(users) as f64,
            ),
            seconds("slowest new page", opening).aim(DELAY_SECONDS_MAX),
        ]);
        self.finish(&site).await
    }
}

/// Runs `sql`, and waits until the stream has passed its commit and the pages follow it again.
async fn write_and_drain(
    database: &Session,
    pages: &Pages,
    sql: &str,
    rows: u32,
) -> anyhow::Result<[Figure; 2]> {
    let started = Instant::now();
    let changed = database.execute(sql).await?;
    ensure!(
        changed == u64::from(rows),
        "the bulk write has changed {changed} rows"
    );
    let transaction = seconds("transaction", started.elapsed());

    let committed = Instant::now();
    let position = database.evaluate("pg_current_wal_lsn()").await?;
    let position = position.as_str().context("no WAL position")?;
    let sent = format!("select bool_or(sent_lsn >= '{position}') from pg_stat_replication");
    let has_passed = async || anyhow::Ok(database.evaluate(&sent).await? == true);
    wait_until("the stream to pass the commit", TIMEOUT, has_passed).await?;
    pages.wait_for_stream().await?;
    let recovery = seconds("commit to streaming", committed.elapsed());
    sleep(Duration::from_secs(2)).await;
    Ok([transaction, recovery])
}

/// Keeps the longest delay that was not reported, and connects a new user every second. It never
/// returns.
async fn observe(pages: &Pages, users: u32, projects: u32, unreported: &mut Duration) {
    for user in users + 1..u32::MAX {
        pages.open(user, &PAGE_QUERIES, (user - 1) % projects + 1);
        for _ in 0..SAMPLES_PER_NEW_USER {
            sleep(SAMPLE_INTERVAL).await;
            *unreported = pages.unreported_delay().max(*unreported);
        }
    }
}
