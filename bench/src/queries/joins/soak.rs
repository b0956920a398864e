//! The tracker's share of the soak: a server on Postgres with writes, reloads and client churn.
//!
//! The writer holds [`Soak::writing`] for one round at a time. Between two rounds, each connected
//! client takes it for reading, and waits until its rows equal the database's. The next round
//! starts when all are equal, so a later write cannot hide a miss. The writer compares the
//! pages of live endpoints itself, before it releases the lock.

mod user;
mod visitors;

use std::cell::Cell;
use std::fs;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use client::http::HttpClient;
use hyper::Request;
use testkit::process::ServerProcess;
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_postgres::NoTls;

use self::visitors::Visitors;
use super::endpoints::Site;
use super::trial::Trial;
use super::workloads::{ENDPOINTS, RENAME_LABEL, SOAK_MIX, TRACKER};
use crate::report::Figure;

const POSTED_TABLES: &str = "[live]\ntables = [\"*\"]";
const CLIENTS: usize = 100;

/// The users whose projects get writes.
const ACTIVE_USERS: u32 = 200;

const COMMITS_PER_SECOND: u32 = 20;
const ROUND: Duration = Duration::from_secs(10);
const ROUNDS_PER_RELOAD: u64 = 3;
const RESPONSE_LEN_MAX: usize = 1 << 20;

/// What the writer and the clients share.
pub(crate) struct Soak {
    pub(crate) server: ServerProcess,
    http: HttpClient,
    database: tokio_postgres::Client,
    writing: RwLock<()>,
    round: Duration,
    totals: Totals,
}

#[derive(Default)]
struct Totals {
    commits: Cell<u64>,
    reloads: Cell<u64>,
    handles: Cell<u64>,
    connections: Cell<u64>,
    resumes: Cell<u64>,
    comparisons: Cell<u64>,
    recordings: Cell<u64>,
    page_comparisons: Cell<u64>,
}

/// The database, and the connection that writes to it. It must outlive the [`Soak`]'s tasks.
pub(crate) struct Writes(Trial);

impl Soak {
    pub(crate) async fn start(binary: &Path, is_quick: bool) -> anyhow::Result<(Self, Writes)> {
        let trial = Trial::new(&ENDPOINTS, ACTIVE_USERS).await?;
        let queries = [ENDPOINTS.queries, POSTED_TABLES, TRACKER.queries].join("\n");
        let server = trial.serve_with(binary, &queries)?;
        let (database, driver) = tokio_postgres::connect(&trial.cluster.url(), NoTls).await?;
        tokio::spawn(driver);
        let soak = Self {
            http: HttpClient::new(server.http_url().parse()?),
            server,
            database,
            writing: RwLock::new(()),
            round: if is_quick { ROUND / 10 } else { ROUND },
            totals: Totals::default(),
        };
        Ok((soak, Writes(trial)))
    }

    /// Runs the writer and the clients until `end`. Needs a `LocalSet`.
    pub(crate) async fn run(
        self: &Rc<Self>,
        writes: &mut Writes,
        end: Instant,
    ) -> anyhow::Result<()> {
        let clients = async {
            let mut tasks = JoinSet::new();
            for _ in 0..CLIENTS {
                tasks.spawn_local(user::churn(Rc::clone(self), end));
            }
            while let Some(outcome) = tasks.join_next().await {
                outcome??;
            }
            anyhow::Ok(())
        };
        tokio::try_join!(self.write(&mut writes.0, end), clients).map(drop)
    }

    pub(crate) fn figures(&self) -> [Figure; 8] {
        [
            ("commits", &self.totals.commits),
            ("reloads", &self.totals.reloads),
            ("handles", &self.totals.handles),
            ("connections", &self.totals.connections),
            ("resumes", &self.totals.resumes),
            ("comparisons", &self.totals.comparisons),
            ("recordings", &self.totals.recordings),
            ("page comparisons", &self.totals.page_comparisons),
        ]
        .map(|(name, count)| Figure::new(format!("tracker {name}"), "", count.get() as f64))
    }

    async fn write(&self, trial: &mut Trial, end: Instant) -> anyhow::Result<()> {
        let path = trial.directory.path().join("tidings.toml");
        let original = fs::read_to_string(&path)?;
        let mut visitors = Visitors::default();
        for round in (1..).take_while(|_| Instant::now() < end) {
            let _writing = self.writing.write().await;
            if round % ROUNDS_PER_RELOAD == 1 {
                trial.writer.send_to_all(&RENAME_LABEL).await?;
            }
            let site = Site::new(trial, Some(&self.server), Duration::ZERO).await?;
            let round_end = async {
                visitors.arrive(site, &self.server).await?;
                sleep(self.round / 2).await;
                if round % ROUNDS_PER_RELOAD == 0 {
                    fs::write(&path, edited(&original, round / ROUNDS_PER_RELOAD))?;
                    self.reload().await?;
                }
                sleep(self.round / 2).await;
                Ok(())
            };
            let writer = &mut trial.writer;
            let written = writer.run_until(SOAK_MIX, COMMITS_PER_SECOND, round_end);
            let commits = written.await?.commits as u64;
            self.totals.commits.update(|total| total + commits);
            // The clients compare whole results instead.
            trial.deliveries.lock().pending.clear();
            let (pages, recordings) = visitors.compare(&self.server).await?;
            self.totals.page_comparisons.update(|total| total + pages);
            self.totals.recordings.update(|total| total + recordings);
        }
        Ok(())
    }

    async fn reload(&self) -> anyhow::Result<()> {
        let admin = HttpClient::new(format!("http://{}", self.server.admin()).parse()?);
        let reloading = admin.call("/reload", Request::put("/"), "", RESPONSE_LEN_MAX);
        reloading.await?;
        self.totals.reloads.update(|total| total + 1);
        Ok(())
    }
}

/// The configuration of a reload. Reloads give `board` and `thread` a new condition in turn, which
/// every row satisfies.
fn edited(original: &str, reload: u64) -> String {
    let board = format!("where i.id > -{} and i.project_id", reload.div_ceil(2));
    let thread = format!("where c.id > -{} and c.issue_id = :issue", reload / 2);
    original
        .replace("where i.project_id", &board)
        .replace("where c.issue_id = :issue", &thread)
}
