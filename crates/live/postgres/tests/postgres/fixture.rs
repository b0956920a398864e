//! A recorded change stream, and open transactions in other processes.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use database::{Capture, Commit, Database, Error, Options, Row, Sink, Statement, TableId, Value};
use postgres::Postgres;
use testkit::postgres::Cluster;
use testkit::process::wait_for;
use tokio::task::JoinHandle;

pub(crate) const TABLE: &str = "create table t (id int primary key, n int)";

pub(crate) fn start(schema: &str) -> (Cluster, Arc<Postgres>) {
    let cluster = Cluster::start();
    cluster.sql(schema);
    let db = open(&cluster.url());
    (cluster, db)
}

pub(crate) fn open(url: &str) -> Arc<Postgres> {
    Arc::new(Postgres::new(url, Options::default()).unwrap())
}

/// Restarts the cluster, so that a commit with `synchronous_commit = on` is streamed, but stays
/// invisible until it is cancelled. That prolongs a moment which every commit has. The standby for
/// which it waits is hidden from Tidings, which would otherwise hold the commit back.
pub(crate) fn delay_visibility(cluster: &mut Cluster, more_settings: &str) {
    cluster.sql(
        "create function public.current_setting(name text) returns text stable return
        case name when 'synchronous_standby_names' then '' else current_setting(name) end",
    );
    let settings = format!(
        "synchronous_standby_names = absent\nsynchronous_commit = local\n\
         search_path = 'public, pg_catalog'\n{more_settings}"
    );
    cluster.write_file("postgresql.auto.conf", &settings);
    cluster.restart();
}

pub(crate) fn sql(sql: &str, params: &[Value]) -> Statement {
    Statement {
        sql: sql.into(),
        params: params.to_vec(),
    }
}

pub(crate) async fn select(db: &Postgres, text: &str) -> Result<Vec<Row>, Error> {
    Ok(db.read(vec![sql(text, &[])]).await?.results.remove(0))
}

pub(crate) fn wait_until(cluster: &Cluster, condition: &str) {
    wait_for(condition, || {
        cluster.sql(&format!("select {condition}")) == "t"
    });
}

#[track_caller]
pub(crate) fn assert_mentions(message: &impl ToString, part: &str) {
    assert!(
        message.to_string().contains(part),
        "{}",
        message.to_string()
    );
}

pub(crate) async fn capture(db: &Postgres, names: &[&str]) -> Capture {
    let catalog = Arc::new(db.catalog().await.unwrap());
    let tables =
        catalog.tables.iter().enumerate().filter(|(_, it)| {
            names.contains(&&*it.name) && it.view.is_none() && it.problem.is_none()
        });
    Capture {
        tables: tables.map(|it| it.0).collect(),
        catalog,
        names: names.iter().map(ToString::to_string).collect(),
        needs_receipts: true,
    }
}

#[derive(Default)]
pub(crate) struct Log {
    pub(crate) position: Mutex<(String, u64)>,
    pub(crate) commits: Mutex<Vec<Commit>>,
}

impl Sink for Log {
    fn set_polled(&self, _: database::Polled) {}

    fn start(&self, history: &str, seq: u64) {
        *self.position.lock().unwrap() = (history.into(), seq);
    }

    fn commit(&self, commit: Commit) {
        let previous = std::mem::replace(&mut self.position.lock().unwrap().1, commit.seq);
        assert!(0 < previous && previous < commit.seq);
        if !commit.changes.is_empty() || !commit.invalidated.is_empty() {
            self.commits.lock().unwrap().push(commit);
        }
    }
}

pub(crate) struct Follower {
    db: Arc<Postgres>,
    pub(crate) capture: Capture,
    pub(crate) log: Arc<Log>,
    task: JoinHandle<Error>,
}

impl Follower {
    pub(crate) async fn spawn(db: &Arc<Postgres>, names: &[&str]) -> Self {
        let (capture, log) = (capture(db, names).await, Arc::<Log>::default());
        let task = tokio::spawn({
            let (db, capture, log) = (db.clone(), capture.clone(), log.clone());
            async move { db.follow(capture, log).await }
        });
        Self {
            db: db.clone(),
            capture,
            log,
            task,
        }
    }

    pub(crate) async fn start(db: &Arc<Postgres>, names: &[&str]) -> Self {
        let mut follower = Self::spawn(db, names).await;
        wait_for("the stream", || {
            follower.position().1 > 0 || follower.task.is_finished()
        });
        if follower.task.is_finished() {
            panic!("{}", follower.end().await);
        }
        follower
    }

    pub(crate) fn position(&self) -> (String, u64) {
        self.log.position.lock().unwrap().clone()
    }

    pub(crate) fn id(&self, name: &str) -> TableId {
        self.capture
            .catalog
            .tables
            .iter()
            .position(|it| it.name == name)
            .unwrap()
    }

    /// Runs a script and returns the only commit that it causes.
    pub(crate) async fn commit(&self, script: &str) -> Commit {
        self.db.execute(script).await.unwrap();
        assert!(self.db.sync().await.unwrap() <= self.position().1);
        let mut commits = self.log.commits.lock().unwrap();
        assert_eq!(commits.len(), 1, "{script}");
        commits.remove(0)
    }

    pub(crate) async fn end(&mut self) -> Error {
        tokio::time::timeout(Duration::from_secs(60), &mut self.task)
            .await
            .unwrap()
            .unwrap()
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A transaction in `psql`.
pub(crate) struct Session {
    process: Child,
    pub(crate) pid: String,
}

impl Session {
    /// Returns when `sql`, which must print nothing, has run.
    pub(crate) fn begin(cluster: &Cluster, sql: &str) -> Self {
        let mut command = cluster.command("psql");
        command
            .args(["-AtqX", &cluster.url()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut session = Self {
            process: command.spawn().unwrap(),
            pid: String::new(),
        };
        session.run(&format!("begin; {sql}"));
        session
    }

    /// Returns when `sql`, which must print nothing, has run.
    pub(crate) fn run(&mut self, sql: &str) {
        self.send(&format!("{sql}; select pg_backend_pid()"));
        let output = BufReader::new(self.process.stdout.as_mut().unwrap());
        self.pid = output.lines().next().unwrap().unwrap();
    }

    pub(crate) fn send(&mut self, sql: &str) {
        writeln!(self.process.stdin.as_mut().unwrap(), "{sql};").unwrap();
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Returns a seeded generator of numbers below its argument.
pub(crate) fn random(mut state: u64) -> impl FnMut(usize) -> usize {
    move |bound| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state >> 33) as usize % bound
    }
}
