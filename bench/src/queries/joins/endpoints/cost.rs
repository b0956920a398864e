//! What a view costs before any write: its recording, and its first subscription.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::process::ServerProcess;
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use super::super::Joins;
use super::super::trial::Trial;
use super::super::workloads::ENDPOINTS;
use super::application::Endpoint;
use super::site::{Address, Site};
use crate::report::{Figure, Section};

/// The Django processes with and without the recorder alternate this many times.
const DJANGO_ROUNDS: usize = 3;

impl Joins<'_> {
    pub(crate) async fn endpoints_cost(&self) -> anyhow::Result<Section> {
        let trial = self.trial(&ENDPOINTS, 1).await?;
        run_django(&trial, "", &["prepare"]).await?;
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
        let mut figures = vec![subscription.floor(own).aim(2.0 * own)];
        figures.extend(self.django_requests(&trial, &server).await?);
        figures.push(statements_per_view(&trial, &site, pages).await?);
        Ok(Section {
            title: "Endpoints: the cost of a view, with the application alone as the floor",
            file: "endpoints-cost",
            figures,
        })
    }

    async fn django_requests(
        &self,
        trial: &Trial,
        server: &ServerProcess,
    ) -> anyhow::Result<[Figure; 2]> {
        let count = self.scaled(100).to_string();
        let rounds = if self.is_quick { 1 } else { DJANGO_ROUNDS };
        // For each kind of connection, the medians of the plain and of the recorded requests.
        let mut times: [[Vec<f64>; 2]; 2] = Default::default();
        for (side, mode) in [(0, "plain"), (1, "recorded")].repeat(rounds) {
            let output = run_django(trial, &server.http_url(), &[mode, &count]).await?;
            let medians: [f64; 2] = serde_json::from_slice(&output)?;
            for (times, median) in times.iter_mut().zip(medians) {
                times[side].push(median);
            }
        }
        let figure = |name: &str, times: [Vec<f64>; 2]| {
            let [plain, recorded] = times.map(|mut medians| {
                medians.sort_by(f64::total_cmp);
                medians[medians.len() / 2]
            });
            let aim = (plain + 2.0).max(1.05 * plain);
            Figure::new(name, "ms", recorded).floor(plain).aim(aim)
        };
        let [persistent, reconnecting] = times;
        Ok([
            figure("Django request, persistent connection", persistent),
            figure("Django request, new connection", reconnecting),
        ])
    }
}

/// Records requests whose pages never subscribe.
async fn view(site: &Site, pages: &[Address]) -> anyhow::Result<()> {
    for (endpoint, user) in pages {
        site.application.get(*endpoint, *user).await?;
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

/// Runs `bench/clients/recorded_request.py`, and returns its output.
async fn run_django(trial: &Trial, tidings: &str, arguments: &[&str]) -> anyhow::Result<Vec<u8>> {
    let python = crate::target_dir().join("python/bin/python");
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut command = Command::new(&python);
    command
        .arg(root.join("bench/clients/recorded_request.py"))
        .args(arguments)
        .env("DATABASE_URL", trial.cluster.url())
        .env("TIDINGS_URL", tidings)
        .env("PYTHONDONTWRITEBYTECODE", "1");
    let output = command.kill_on_drop(true).output().await;
    let output = output.with_context(|| format!("run {}", python.display()))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "recorded_request.py: {errors}");
    Ok(output.stdout)
}
