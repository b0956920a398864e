//! The reads that one tenant's writes cause for the others.

use std::time::Duration;

use anyhow::{Context, ensure};
use tempfile::TempDir;
use testkit::process::ServerProcess;
use tokio::time::sleep;

use super::super::deliveries::Deliveries;
use super::super::session::Session;
use super::pages::Pages;
use super::workload::declarations;
use super::{Run, data, sum_of_metric, wait_until};
use crate::queries::fixture::{Engine, TIMEOUT};
use crate::report::Figure;

/// Projects of 200,000, 50,000, 20,000, 10,000, 6,000, 4,000, 1,000 and 100 issues.
const WATCHED: [u32; 8] = [1, 3, 4, 5, 6, 7, 8, 20];

/// Projects of 100,000 and 100 issues.
const WRITTEN: [u32; 2] = [2, 21];

/// Long enough that the server cannot merge the reads of many commits.
const WRITE_INTERVAL: Duration = Duration::from_millis(50);

impl Run<'_> {
    pub(super) async fn tenants(&mut self, engine: Engine) -> anyhow::Result<()> {
        let directory = TempDir::new()?;
        match engine {
            Engine::Postgres => {
                let trial = self.trial(1).await?;
                let queries = ["open", "latest", "board"];
                self.write_to_others(&directory, &trial.cluster.url(), &queries)
                    .await
            }
            Engine::Sqlite => {
                let url = data::sqlite(self.divisor(), directory.path())?;
                self.write_to_others(&directory, &url, &["open", "latest"])
                    .await
            }
        }
    }

    async fn write_to_others(
        &mut self,
        directory: &TempDir,
        url: &str,
        queries: &[&'static str],
    ) -> anyhow::Result<()> {
        let database = Session::connect(url).await?;
        let server = self
            .serve(directory.path(), url, &declarations(queries))
            .await?;
        let pages = Pages::new(server.http(), Deliveries::default());
        for project in WATCHED {
            pages.open(project, queries, project);
        }
        pages
            .wait_for_stream()
            .await
            .with_context(|| server.log())?;

        let before = settled_reads(&server, queries).await?;
        let rounds = if self.is_quick { 2 } else { 15 };
        let mut commits = 0_u32;
        for round in 1..=rounds {
            for sql in WRITTEN
                .into_iter()
                .flat_map(|project| writes(project, round))
            {
                ensure!(database.execute(&sql).await? == 1, "no row changed: {sql}");
                commits += 1;
                sleep(WRITE_INTERVAL).await;
            }
        }
        let after = settled_reads(&server, queries).await?;
        let chances = f64::from(commits) * WATCHED.len() as f64;
        for ((query, before), after) in queries.iter().zip(before).zip(after) {
            let name = format!("{query}, reads per write and open result");
            self.figures
                .push(Figure::new(name, "reads", (after - before) / chances).aim(0.01));
        }

        // A server that ignored every write would have no reads either.
        for project in WATCHED {
            let [_, finish, ..] = writes(project, 3);
            database.execute(&finish).await?;
        }
        self.compare("wrong results", &pages, &server, &database)
            .await
    }
}

/// Sets an unused column, finishes an issue, and inserts and deletes one.
fn writes(project: u32, round: u32) -> [String; 4] {
    let old = project + 10_000 * round;
    let new = 1_500_000 + old;
    [
        format!("update issues set views = 1 where id = {old}"),
        format!("update issues set status = 'done', updated_at = 3000000 where id = {old}"),
        format!("insert into issues values ({new}, {project}, 1, 'New', 'todo', 3000001, null)"),
        format!("delete from issues where id = {new}"),
    ]
}

/// The reads of each query so far, once the server has none left to do.
async fn settled_reads(server: &ServerProcess, queries: &[&str]) -> anyhow::Result<Vec<f64>> {
    sleep(Duration::from_secs(1)).await;
    let is_idle = async || anyhow::Ok(sum_of_metric(server, "tidings_queries_stale ")? == 0.0);
    wait_until("the reads to end", TIMEOUT, is_idle).await?;
    let series = queries
        .iter()
        .map(|query| format!("tidings_query_reads_total{{query=\"{query}\""));
    series
        .map(|prefix| sum_of_metric(server, &prefix))
        .collect()
}
