//! The untidy workload: large and uneven tenants, and the events of a production database.
//!
//! [`data`] provides the database, [`workload`] its queries and writes, and [`pages`] the clients.
//! Each [`Scenario`] has its own database and server, and ends by comparing every page with the
//! database.

mod data;
mod pages;
mod reports;
mod stream;
mod tenants;
mod throughput;
mod workload;

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, ensure};
use testkit::process::ServerProcess;
use tokio::time::{sleep, timeout};

use self::pages::Pages;
use self::workload::{PAGE_QUERIES, UNTIDY};
use super::Joins;
use super::clients::JWT_SECRET;
use super::session::Session;
use super::trial::Trial;
use crate::peers::install;
use crate::queries::fixture::{Engine, TIMEOUT};
use crate::report::{Figure, Section};

/// An earlier build can stall for minutes in these scenarios.
const BASELINE_TIMEOUT: Duration = Duration::from_secs(150);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

const WARNINGS_SHOWN_MAX: usize = 8;

/// The users who have [`PAGE_QUERIES`] open during an event.
const USERS: u32 = 100;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Scenario {
    Start,
    Bulk,
    Backfill,
    Tenants(Engine),
    Reports,
    Budget,
    Throughput,
}

/// One scenario on one build. After an error, `figures` has those that were measured before it.
struct Run<'a> {
    binary: &'a Path,
    is_quick: bool,
    figures: Vec<Figure>,
}

/// A server on Postgres, with its pages and the application's connection.
struct Site {
    pages: Pages,
    server: ServerProcess,
    database: Session,
    trial: Trial,
}

impl Scenario {
    const fn part(self) -> &'static str {
        match self {
            Self::Start => "untidy-start",
            Self::Bulk => "untidy-bulk",
            Self::Backfill => "untidy-backfill",
            Self::Tenants(Engine::Postgres) => "untidy-tenants",
            Self::Tenants(Engine::Sqlite) => "untidy-sqlite",
            Self::Reports => "untidy-reports",
            Self::Budget => "untidy-budget",
            Self::Throughput => "untidy-throughput",
        }
    }
}

impl Joins<'_> {
    /// `baseline` is another build, which gives the floor of each figure that it gets to.
    pub(crate) async fn untidy(
        &self,
        scenario: Scenario,
        baseline: Option<&Path>,
    ) -> anyhow::Result<Section> {
        let mut run = Run::new(self.binary, self.is_quick);
        let outcome = Box::pin(run.measure(scenario)).await;
        let mut section = Section {
            title: scenario.part(),
            file: scenario.part(),
            figures: run.figures,
        };
        if let Err(error) = outcome {
            section.print();
            return Err(error);
        }
        let Some(binary) = baseline else {
            return Ok(section);
        };
        let mut earlier = Run::new(binary, self.is_quick);
        let outcome = timeout(BASELINE_TIMEOUT, Box::pin(earlier.measure(scenario))).await;
        if let Err(error) = outcome.unwrap_or_else(|_| Err(anyhow!("it has timed out"))) {
            eprintln!("  the baseline is incomplete: {error:#}");
        }
        for figure in &mut section.figures {
            let floor = earlier
                .figures
                .iter()
                .find(|floor| floor.name == figure.name);
            figure.floor = floor.map(|floor| floor.value);
        }
        Ok(section)
    }
}

impl<'a> Run<'a> {
    const fn new(binary: &'a Path, is_quick: bool) -> Self {
        Self {
            binary,
            is_quick,
            figures: Vec::new(),
        }
    }

    async fn measure(&mut self, scenario: Scenario) -> anyhow::Result<()> {
        match scenario {
            Scenario::Start => Box::pin(self.start()).await,
            Scenario::Bulk => Box::pin(self.bulk_write(stream::UNWATCHED_INSERT)).await,
            Scenario::Backfill => Box::pin(self.bulk_write(stream::BACKFILL)).await,
            Scenario::Tenants(engine) => Box::pin(self.tenants(engine)).await,
            Scenario::Reports => Box::pin(self.reports()).await,
            Scenario::Budget => Box::pin(self.budget()).await,
            Scenario::Throughput => Box::pin(self.throughput()).await,
        }
    }

    /// By how much the database is smaller than its full size.
    const fn divisor(&self) -> u32 {
        if self.is_quick { 100 } else { 1 }
    }

    fn users(&self, users: u32) -> u32 {
        if self.is_quick { users.min(20) } else { users }
    }

    fn seconds(&self, seconds: u64) -> u64 {
        if self.is_quick {
            seconds.min(2)
        } else {
            seconds
        }
    }

    /// A new database, with a writer for the projects from 1 to `users`.
    async fn trial(&self, users: u32) -> anyhow::Result<Trial> {
        Trial::with_cluster(data::postgres(self.divisor())?, &UNTIDY, users).await
    }

    /// Starts a server, and returns as soon as it listens. `settings` continues `[database]`.
    async fn serve(
        &self,
        directory: &Path,
        url: &str,
        settings: &str,
    ) -> anyhow::Result<ServerProcess> {
        let path = directory.join("tidings.toml");
        // The clients send no heartbeats.
        let text = format!(
            "[auth]\njwt_secret = {JWT_SECRET:?}\n[limits.web]\nidle_timeout_ms = 600000\n\
             [database]\nurl = {url:?}\n{settings}"
        );
        fs::write(&path, text)?;
        let config = path.to_string_lossy();
        // An earlier build fails here if it lacks a key.
        install::run(Command::new(self.binary).args([
            "serve",
            "--print-config",
            "--config",
            &*config,
        ]))?;
        let mut server = ServerProcess::new(
            &self.binary.to_string_lossy(),
            &directory.join("data"),
            &["--dev", "--config", &*config],
            &[],
        );
        server.spawn();
        let is_listening = async || anyhow::Ok(TcpStream::connect(server.http()).is_ok());
        let listening = wait_until("the server to listen", TIMEOUT, is_listening).await;
        listening.with_context(|| server.log())?;
        Ok(server)
    }

    /// Starts a server that has no pages yet.
    async fn site(&self, trial: Trial, settings: &str) -> anyhow::Result<Site> {
        let url = trial.cluster.url();
        let server = self.serve(trial.directory.path(), &url, settings).await?;
        Ok(Site {
            pages: Pages::new(server.http(), trial.deliveries.clone()),
            server,
            database: Session::connect(&url).await?,
            trial,
        })
    }

    /// Starts a server with the pages of [`USERS`], and waits until they follow the stream.
    async fn busy_site(&self, settings: &str) -> anyhow::Result<Site> {
        let users = self.users(USERS);
        let site = self.site(self.trial(users).await?, settings).await?;
        site.pages.open_for_users(users, &PAGE_QUERIES).await?;
        site.pages
            .wait_for_stream()
            .await
            .with_context(|| site.server.log())?;
        Ok(site)
    }

    /// Records how many results differ from the database, or did until the server repaired them.
    /// Also prints the first warnings of the server, which explain most missed aims.
    async fn compare(
        &mut self,
        name: &str,
        pages: &Pages,
        server: &ServerProcess,
        database: &Session,
    ) -> anyhow::Result<()> {
        let log = server.log();
        let is_warning = |line: &&str| line.contains("WARN") || line.contains("ERROR");
        let warnings = log.lines().filter(is_warning);
        let unexpected = warnings.filter(|line| !line.contains("slow query"));
        for line in unexpected.take(WARNINGS_SHOWN_MAX) {
            eprintln!("  {line:.300}");
        }
        let differing = pages.count_differing(database).await? as f64;
        let repaired = sum_of_metric(server, "tidings_queries_repairs_total")?;
        self.figures
            .push(Figure::new(name, "results", differing + repaired).aim(0.0));
        Ok(())
    }

    /// The comparison at the end of a scenario. No write may be running.
    async fn finish(&mut self, site: &Site) -> anyhow::Result<()> {
        self.compare("wrong results", &site.pages, &site.server, &site.database)
            .await
    }
}

async fn wait_until(
    what: &str,
    limit: Duration,
    mut is_done: impl AsyncFnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let started = Instant::now();
    while !is_done().await? {
        ensure!(started.elapsed() < limit, "waited {limit:?} for {what}");
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The sum of all series whose name and labels start with `prefix`. There must be one.
fn sum_of_metric(server: &ServerProcess, prefix: &str) -> anyhow::Result<f64> {
    let (_, text) = server.admin_get("/metrics")?;
    let lines = text.lines().filter(|line| line.starts_with(prefix));
    let values = lines.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok());
    let sum = values.reduce(|sum, value| sum + value);
    sum.with_context(|| format!("no metric `{prefix}`"))
}

fn seconds(name: &str, duration: Duration) -> Figure {
    Figure::new(name, "s", duration.as_secs_f64())
}
