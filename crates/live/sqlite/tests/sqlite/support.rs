//! A database, and a sink that records its stream.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use database::{Capture, Commit, Database, Error, Options, Polled, Row, Sink, Statement};
use rusqlite::Connection;
use sqlite::Sqlite;
use tempfile::TempDir;
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;

pub(crate) struct App {
    pub connection: Connection,
    pub db: Arc<Sqlite>,
    pub path: PathBuf,
    _directory: TempDir,
}

impl App {
    pub(crate) fn new(schema: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.db");
        let db = Arc::new(Sqlite::create(&path, Options::default()).unwrap());
        let connection = Connection::open(&path).unwrap();
        connection
            .execute_batch(&format!("PRAGMA synchronous = OFF; {schema}"))
            .unwrap();
        Self {
            connection,
            db,
            path,
            _directory: directory,
        }
    }

    pub(crate) fn server(&self, options: Options) -> Arc<Sqlite> {
        Arc::new(Sqlite::open(&self.path, options).unwrap())
    }

    pub(crate) fn run(&self, sql: &str) {
        self.connection.execute_batch(sql).unwrap();
    }

    pub(crate) fn integer(&self, sql: &str) -> i64 {
        self.connection
            .query_row(sql, [], |row| row.get(0))
            .unwrap()
    }
}

#[derive(Default)]
struct Recorder {
    start: SetOnce<(String, u64)>,
    commits: Mutex<Vec<Commit>>,
    polled: Mutex<Polled>,
}

impl Sink for Recorder {
    fn set_polled(&self, polled: Polled) {
        *self.polled.lock().unwrap() = polled;
    }

    fn start(&self, history: &str, seq: u64) {
        self.start.set((history.into(), seq)).unwrap();
    }

    fn commit(&self, commit: Commit) {
        self.commits.lock().unwrap().push(commit);
    }
}

pub(crate) struct Stream {
    pub capture: Capture,
    pub history: String,
    pub seq: u64,
    pub task: JoinHandle<Error>,
    db: Arc<Sqlite>,
    recorder: Arc<Recorder>,
}

impl Stream {
    /// Follows every table that can be captured.
    pub(crate) async fn start(db: &Arc<Sqlite>) -> Self {
        let catalog = Arc::new(db.catalog().await.unwrap());
        let tables = catalog.tables.iter().enumerate();
        let tables = tables.filter(|(_, it)| it.view.is_none() && it.problem.is_none());
        let (tables, names) = tables.map(|(id, it)| (id, it.name.to_lowercase())).unzip();
        let capture = Capture {
            catalog,
            tables,
            names,
            needs_receipts: true,
        };
        let recorder = Arc::new(Recorder::default());
        let mut task = tokio::spawn({
            let (db, capture, recorder) = (db.clone(), capture.clone(), recorder.clone());
            async move { db.follow(capture, recorder).await }
        });
        let (history, seq) = tokio::select! {
            start = recorder.start.wait() => start.clone(),
            error = &mut task => panic!("{error:?}"),
        };
        Self {
            capture,
            history,
            seq,
            task,
            db: db.clone(),
            recorder,
        }
    }

    pub(crate) fn is_polled(&self) -> bool {
        *self.recorder.polled.lock().unwrap() == Polled::All
    }

    pub(crate) async fn commits(&mut self) -> Result<Vec<Commit>, Error> {
        let position = self.db.sync().await?;
        let commits = std::mem::take(&mut *self.recorder.commits.lock().unwrap());
        for commit in &commits {
            assert!(commit.seq > self.seq);
            self.seq = commit.seq;
        }
        assert_eq!(self.seq, position);
        Ok(commits)
    }
}

pub(crate) fn statement(sql: &str) -> Statement {
    Statement {
        sql: sql.into(),
        params: Vec::new(),
    }
}

pub(crate) async fn read(db: &Sqlite, sql: &str) -> Result<Vec<Row>, Error> {
    Ok(db.read(vec![statement(sql)]).await?.results.remove(0))
}
