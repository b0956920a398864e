//! The tracker as ordinary endpoints, whose pages refetch when Tidings signals a recording.
//!
//! `application` answers requests, `page` is one browser tab, and `site` has all the open ones.
//! The parts need a `LocalSet`.

mod application;
mod cost;
mod page;
mod site;

use std::time::Duration;

use anyhow::{Context, ensure};
use testkit::process::ServerProcess;
use tokio::time::{Instant, sleep};

pub(super) use self::application::Endpoint;
use self::page::POLL_INTERVAL;
use self::site::Address;
pub(super) use self::site::Site;
use super::trial::{Load, Trial, cpu_millis};
use super::workloads::{
    COMMENT_MIX, ENDPOINTS, LAST_SEEN, OTHER_TENANTS_MIX, RENAME_LABEL, TRACKER_MIX,
};
use super::{Joins, millis, prefixed, resident_memory};
use crate::queries::fixture::metric;
use crate::report::{Figure, Section};

const USERS: u32 = 1_000;

/// The pages that load at once while a part prepares.
const CONCURRENCY: usize = 50;

/// From a response to its page's subscription, in a browser that has the script in its cache.
const BROWSER_START_TIME: Duration = Duration::from_millis(50);

/// The largest project exceeds the cap of a read set.
const LARGEST_BOARD_TIME: Duration = Duration::from_secs(5);

const SLOW_RENDER_TIME: Duration = Duration::from_millis(100);

/// With the default of 1, a thousand slow pages would take 100 s, and as long after a restart.
const STAMPEDE_BUDGET: f64 = 8.0;

/// By then, the interval of each page's verifications has reached its maximum.
const VERIFICATION_GROWTH_S: u64 = 600;

/// In this time, each page is verified or has a change.
const VERIFICATION_PERIOD_S: u64 = 300;

/// What a period of writes has cost. CPU time is in milliseconds.
struct Usage {
    seconds: f64,
    requests: f64,
    commits: f64,
    changed_responses: f64,
    postgres_cpu: f64,
    server_cpu: f64,
}

impl Usage {
    fn figures(&self) -> [Figure; 4] {
        let per_commit = |name, cpu: f64| Figure::new(name, "ms", cpu / self.commits);
        let per_change = self.requests / self.changed_responses;
        [
            Figure::new("requests", "/s", self.requests / self.seconds),
            Figure::new("requests per changed response", "", per_change),
            per_commit("Postgres CPU per commit", self.postgres_cpu),
            per_commit("total CPU per commit", self.postgres_cpu + self.server_cpu),
        ]
    }
}

impl Joins<'_> {
    pub(crate) async fn endpoints_load(&self) -> anyhow::Result<Section> {
        let mut trial = self.trial(&ENDPOINTS, USERS).await?;
        let pages = addresses(&Endpoint::TRACKER, 1, self.scaled(USERS));
        let peers = self.peers(&mut trial, &pages).await?;

        let server = trial.serve(self.binary)?;
        let mut site = Site::new(&trial, Some(&server), Duration::ZERO).await?;
        site.open_live(&pages, server.http(), CONCURRENCY).await?;
        site.wait_for_rest().await?;
        trial.warm_up(self.load(TRACKER_MIX, 20, 2)).await?;
        site.wait_for_rest().await?;
        let load = self.load(TRACKER_MIX, 20, 15);
        let usage = measure(&mut trial, &site, server.pid(), load).await?;
        let [_, per_change, postgres_cpu, total_cpu] = usage.figures();
        trial.deliveries.wait_for_writes().await?;
        let latency = trial.take_latencies(|_| true);
        let mut figures = vec![
            per_change.aim(1.2),
            postgres_cpu,
            total_cpu,
            millis("commit to refetch, p50", latency.p50()),
            millis("commit to refetch, p99", latency.p99()).aim(25.0),
        ];
        for (name, mix) in [
            ("requests for other tenants' rows", OTHER_TENANTS_MIX),
            ("requests for an ignored column", &[(LAST_SEEN, 1)]),
        ] {
            site.wait_for_rest().await?;
            let before = site.requests();
            trial.write(self.load(mix, 50, 2)).await?;
            site.wait_for_rest().await?;
            figures.push(Figure::new(name, "", (site.requests() - before) as f64).aim(0.0));
        }
        site.verify().await?;
        figures.extend(resident_memory(&server)?);
        drop(site);
        let rate = self.verified_rate(&mut trial, &server, &pages).await?;
        let polling_rate = pages.len() as f64 / POLL_INTERVAL.as_secs_f64();
        figures.insert(0, rate.aim(polling_rate / 15.0));
        figures.extend(peers);
        Ok(Section {
            title: "Endpoints: 1,000 users, beside polling and NOTIFY",
            file: "endpoints-load",
            figures,
        })
    }

    /// The requests per second for changes and verifications, once their intervals have grown.
    async fn verified_rate(
        &self,
        trial: &mut Trial,
        server: &ServerProcess,
        pages: &[Address],
    ) -> anyhow::Result<Figure> {
        let mut site = Site::new(trial, Some(server), Duration::ZERO).await?;
        site.is_verified = true;
        site.open_live(pages, server.http(), CONCURRENCY).await?;
        let growth = self.load(TRACKER_MIX, 20, VERIFICATION_GROWTH_S);
        trial.write(growth).await?;
        let load = self.load(TRACKER_MIX, 20, VERIFICATION_PERIOD_S);
        let [rate, ..] = measure(trial, &site, None, load).await?.figures();
        Ok(rate)
    }

    async fn peers(&self, trial: &mut Trial, pages: &[Address]) -> anyhow::Result<Vec<Figure>> {
        let mut figures = Vec::new();
        for name in ["polling", "NOTIFY"] {
            let mut site = Site::new(trial, None, Duration::ZERO).await?;
            if name == "polling" {
                site.open_polling(pages);
            } else {
                site.open_listening(pages, trial).await?;
            }
            trial.write(self.load(TRACKER_MIX, 20, 2)).await?;
            let usage = measure(trial, &site, None, self.load(TRACKER_MIX, 20, 5)).await?;
            ensure!(usage.requests > 0.0, "no page has refetched with {name}");
            figures.extend(usage.figures().map(|figure| prefixed(name, figure)));
        }
        trial.cluster.sql("drop function notify_table cascade");
        trial.deliveries.lock().pending.clear();
        Ok(figures)
    }

    pub(crate) async fn endpoints_open(&self) -> anyhow::Result<Section> {
        let mut trial = self.trial(&ENDPOINTS, USERS).await?;
        let users = self.scaled(50);
        let mut figures = Vec::new();
        for (name, identity, aim) in [("keys only", "default", 2.0), ("old values", "full", 1.0)] {
            for table in ["issues", "comments"] {
                let sql = format!("alter table {table} replica identity {identity}");
                trial.cluster.sql(&sql);
            }
            let server = trial.serve(self.binary)?;
            let mut site = Site::new(&trial, Some(&server), Duration::ZERO).await?;
            site.start_time = BROWSER_START_TIME;
            // The first pages on a table are unsure, because its changes were not yet followed.
            let warm_up = addresses(&Endpoint::TRACKER, users + 2, users + 2);
            site.open_live(&warm_up, server.http(), 1).await?;
            site.wait_for_rest().await?;
            let opening = async {
                let pages = addresses(&Endpoint::TRACKER, 2, users + 1);
                site.open_live(&pages, server.http(), CONCURRENCY).await?;
                site.wait_for_rest().await?;
                let largest = [(Endpoint::Board, 1)];
                site.open_live(&largest, server.http(), 1).await?;
                sleep(LARGEST_BOARD_TIME).await;
                Ok(())
            };
            let writes = trial.writer.run_until(OTHER_TENANTS_MIX, 100, opening);
            Box::pin(writes).await?;
            let pages = site.pages[warm_up.len()..].iter();
            let mut counts = Vec::from_iter(pages.map(|page| f64::from(page.requests.get())));
            let largest = counts.pop().unwrap_or_default();
            site.verify().await?;
            let mean = counts.iter().sum::<f64>() / counts.len() as f64;
            let most = counts.into_iter().fold(0.0, f64::max);
            figures.extend([
                Figure::new(format!("{name}, mean requests"), "", mean),
                Figure::new(format!("{name}, most requests"), "", most).aim(aim),
                Figure::new(format!("{name}, requests beyond the cap"), "", largest).aim(aim),
            ]);
        }
        Ok(Section {
            title: "Endpoints: opening a page under writes to other rows",
            file: "endpoints-open",
            figures,
        })
    }

    pub(crate) async fn endpoints_stampede(&self) -> anyhow::Result<Section> {
        let mut trial = self.trial(&ENDPOINTS, USERS).await?;
        let users = self.scaled(USERS);
        let budget = if self.is_quick { 0.5 } else { STAMPEDE_BUDGET };
        let settings = format!("{}\nrefetch_budget = {budget:?}", ENDPOINTS.queries);
        let mut server = trial.serve_with(self.binary, &settings)?;
        let mut site = Site::new(&trial, Some(&server), SLOW_RENDER_TIME).await?;
        // A first page's doubt about a table that was not yet followed would use the budget too.
        for (first, last) in [(1, 1), (2, users)] {
            let pages = addresses(&[Endpoint::Board, Endpoint::Thread], first, last);
            site.open_live(&pages, server.http(), 4 * CONCURRENCY)
                .await?;
            site.wait_for_rest().await?;
        }

        site.application.log.borrow_mut().clear();
        let written = Instant::now();
        trial.writer.send_to_all(&RENAME_LABEL).await?;
        let signalled = trial.deliveries.wait_for_writes();
        trial.writer.run_until(COMMENT_MIX, 10, signalled).await?;
        site.wait_for_rest().await?;
        let threads = trial.take_latencies(|column| column == "body");
        let mut figures = Vec::from(refetch_figures("one write", &site, written, budget)?);
        figures.push(millis("one write, other route, p50", threads.p50()));
        figures.push(millis("one write, other route, p99", threads.p99()));

        let requests = Vec::from_iter(site.pages.iter().map(|page| page.requests.get()));
        site.application.log.borrow_mut().clear();
        let killed = Instant::now();
        server.kill();
        trial
            .cluster
            .sql("update labels set name = 'new' where id = 1");
        server.spawn();
        let have_refetched = || {
            let mut pages = site.pages.iter().zip(&requests);
            pages.all(|(page, before)| page.requests.get() > *before)
        };
        site.wait_until("refetch", have_refetched).await?;
        site.wait_for_rest().await?;
        figures.extend(refetch_figures("kill", &site, killed, budget)?);
        let name = "kill, other route current";
        figures.push(last_refetch(name, &site, Endpoint::Thread, killed)?);
        site.verify().await?;
        Ok(Section {
            title: "Endpoints: 1,000 slow pages at once, with the budget as the floor",
            file: "endpoints-stampede",
            figures,
        })
    }

    pub(crate) async fn endpoints_memory(&self) -> anyhow::Result<Section> {
        let trial = self.trial(&ENDPOINTS, 1).await?;
        let server = trial.serve(self.binary)?;
        let mut site = Site::new(&trial, Some(&server), Duration::ZERO).await?;
        let count = self.scaled(15_000);
        for (first, last) in [(1, 1), (2, count)] {
            let pages = addresses(&[Endpoint::Dashboard], first, last);
            site.open_live(&pages, server.http(), CONCURRENCY).await?;
            site.wait_for_rest().await?;
        }
        let results = metric(&server, "tidings_recordings_results")?;
        let expected = 10 * (count + 1);
        ensure!(results == expected, "{results} of {expected} results");
        let [resident, peak] = resident_memory(&server)?;
        Ok(Section {
            title: "Endpoints: 15,000 open pages of 20 statements",
            file: "endpoints-memory",
            figures: vec![resident.aim(1024.0), peak],
        })
    }

    /// As many users as [`trial`](Self::trial) keeps.
    fn scaled(&self, count: u32) -> u32 {
        if self.is_quick { count.min(20) } else { count }
    }
}

pub(super) fn addresses(endpoints: &[Endpoint], first_user: u32, last_user: u32) -> Vec<Address> {
    let pages_of = |user| endpoints.iter().map(move |endpoint| (*endpoint, user));
    (first_user..=last_user).flat_map(pages_of).collect()
}

async fn measure(
    trial: &mut Trial,
    site: &Site,
    server_pid: Option<u32>,
    load: Load,
) -> anyhow::Result<Usage> {
    let server_cpu = || server_pid.map_or(Ok(0.0), cpu_millis);
    let server_before = server_cpu()?;
    let postgres_before = trial.postgres_cpu_millis()?;
    let requests_before = site.requests();
    let started = Instant::now();
    let totals = trial.write(load).await?;
    // The last commit gets as much time as each of the others.
    sleep(Duration::from_secs(1) / load.rate).await;
    Ok(Usage {
        seconds: started.elapsed().as_secs_f64(),
        requests: (site.requests() - requests_before) as f64,
        commits: totals.commits as f64,
        changed_responses: totals.changed_results as f64,
        postgres_cpu: trial.postgres_cpu_millis()? - postgres_before,
        server_cpu: server_cpu()? - server_before,
    })
}

/// How the logged requests, which an event at `start` has caused, compare with the `budget`.
fn refetch_figures(
    event: &str,
    site: &Site,
    start: Instant,
    budget: f64,
) -> anyhow::Result<[Figure; 3]> {
    let mut log = site.application.log.borrow().clone();
    log.sort_by_key(|(_, started, _)| *started);
    // The first fifth of the boards has the burst that an idle budget allows.
    let boards = log.iter().filter(|request| request.0 == Endpoint::Board);
    let boards = Vec::from_iter(boards.map(|(_, started, _)| *started));
    let last = *boards.last().context("no board has refetched")?;
    let sustained = boards[boards.len() / 5]..last;
    let requests = log.iter().filter(|request| sustained.contains(&request.1));
    let busy: Duration = requests.map(|(.., duration)| *duration).sum();
    let rate = busy.div_duration_f64(sustained.end - sustained.start);
    let rate = Figure::new("application time per second", "s", rate);
    let per_board = boards.len() as f64 / (site.pages.len() / 2) as f64;
    let figures = [
        rate.floor(budget).aim(budget),
        Figure::new("requests per board", "", per_board),
        last_refetch("all boards current", site, Endpoint::Board, start)?,
    ];
    Ok(figures.map(|figure| prefixed(event, figure)))
}

/// The time from `start` to the end of the last logged request to `endpoint`.
fn last_refetch(
    name: &str,
    site: &Site,
    endpoint: Endpoint,
    start: Instant,
) -> anyhow::Result<Figure> {
    let log = site.application.log.borrow();
    let last = log.iter().rfind(|request| request.0 == endpoint);
    let (_, started, duration) = last.context("no page has refetched")?;
    let elapsed = *started + *duration - start;
    Ok(Figure::new(name, "s", elapsed.as_secs_f64()))
}
