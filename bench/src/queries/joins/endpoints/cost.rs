//! What a view costs before any write: its recording, and its first subscription.

use std::fs;
use std::time::Duration;

use anyhow::ensure;
use tokio::time::{Instant, sleep};

use super::super::Joins;
use super::super::trial::Trial;
use super::super::workloads::ENDPOINTS;
use super::application::Endpoint;
use super::site::{Address, Site};
use crate::report::{Figure, Section};

impl Joins<'_> {
    pub(crate) async fn endpoints_cost(&self) -> anyhow::Result<Section> {
        let trial = self.trial(&ENDPOINTS, 1).await?;
        let server = trial.serve(self.binary)?;
        let mut site = Site::new(&trial, Some(&server), Duration::ZERO).await?;
        // No two pages have the same user, so they share no result.
        let pages = (1..=self.scaled(330)).zip(Endpoint::TRACKER.into_iter().cycle());
        let pages = Vec::from_iter(pages.map(|(user, endpoint)| (endpoint, user)));
        let (warm_up, pages) = pages.split_at((pages.len() / 11).max(3));
        site.open_live(warm_up, server.http(), 1).await?;
        site.wait_for_rest().await?;

        view(&site, pages).await?;
        let started = trial.postgres_cpu_millis()?;
        view(&site, pages).await?;
        let viewed = trial.postgres_cpu_millis()?;
        site.open_live(pages, server.http(), 1).await?;
        let own = (viewed - started) / pages.len() as f64;
        let subscription = (trial.postgres_cpu_millis()? - viewed) / pages.len() as f64 - own;
        site.verify().await?;
        let subscription = Figure::new("first subscription, Postgres CPU", "ms", subscription);
        let figures = vec![
            subscription.floor(own).aim(2.0 * own),
            statements_per_view(&trial, &site, pages).await?,
        ];
        Ok(Section {
            title: "Endpoints: the cost of a view, with the application alone as the floor",
            file: "endpoints-cost",
            figures,
        })
    }
}

/// Records requests whose pages never subscribe.
async fn view(site: &Site, pages: &[Address]) -> anyhow::Result<()> {
    for (endpoint, user) in pages {
        site.application.get(*endpoint, *user, None).await?;
    }
    Ok(())
}

/// The statements that Postgres logs for Tidings during views, beyond those of an equal idle time.
async fn statements_per_view(
    trial: &Trial,
    site: &Site,
    pages: &[Address],
) -> anyhow::Result<Figure> {
    trial.cluster.sql("alter system set log_statement = 'all'");
    trial.cluster.sql("select pg_reload_conf()");
    let path = trial.cluster.socket_directory().join("log");
    let logged = || {
        let log = fs::read_to_string(&path)?;
        let counts = ["LOG:  statement:", "LOG:  execute"].map(|mark| log.matches(mark).count());
        anyhow::Ok((counts[0] + counts[1]) as f64)
    };
    let before = logged()?;
    let started = Instant::now();
    view(site, pages).await?;
    let duration = started.elapsed();
    let viewed = logged()?;
    sleep(duration).await;
    let background = logged()? - viewed;
    trial.cluster.sql("select 'the log has statements'");
    ensure!(logged()? > before, "Postgres has logged no statement");
    let per_view = (viewed - before - background).max(0.0) / pages.len() as f64;
    Ok(Figure::new("statements per view without a subscriber", "", per_view).aim(0.0))
}
