//! The tracker as a backend with ordinary endpoints, which read as an ORM would.

use std::cell::{Cell, RefCell};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use anyhow::Context;
use client::http::HttpClient;
use hyper::Request;
use hyper::http::request::Builder;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, NoTls, SimpleQueryMessage, SimpleQueryRow};

/// The requests that run statements at once. The others wait, as for a web server's workers.
const WORKERS: usize = 4;

/// Endpoints select it, as an ORM does, but no response shows it.
const UNSHOWN_COLUMN: &str = "last_seen";

/// What a recorder puts in a response while Tidings is down.
const PLACEHOLDER_ID: &str = "unavailable";

const RESPONSE_LEN_MAX: usize = 1 << 10;

const SESSION: &str = "select id, user_id, data from sessions where id = $1 limit 21";
const USER: &str = "select id, name, last_seen from users where id = $1 limit 21";
const PROJECT: &str = "select p.id, p.name from projects p join members m on m.team_id = p.team_id
    where p.id = $1 and m.user_id = $2 limit 21";
const ISSUE_COUNT: &str = "select count(*) from issues where project_id = $1";
const ISSUES: &str = "select i.id, i.title, i.status, u.name, u.last_seen
    from issues i left join users u on u.id = i.assignee_id
    where i.project_id = $1 order by i.updated_at desc, i.id limit 25";
const LABELS: &str = "select il.issue_id, l.id, l.name
    from labels l join issue_labels il on il.label_id = l.id
    where il.issue_id in (…) order by il.issue_id, l.id";
const COMMENT_COUNTS: &str = "select issue_id, count(*) from comments
    where issue_id in (…) group by issue_id order by issue_id";
const ISSUE: &str = "select project_id, id, status from issues where id = $1 limit 21";
const COMMENTS: &str = "select author_id, id, body from comments
    where issue_id = $1 order by created_at desc, id limit 50";
const AUTHORS: &str = "select id, name, last_seen from users where id in (…) order by id";
const MINE: &str = "select p.name, count(*) from issues i join projects p on p.id = i.project_id
    where i.assignee_id = $1 and i.status <> 'done' group by p.name order by p.name";
const ASSIGNEE: &str = "select i.title, u.name
    from issues i left join users u on u.id = i.assignee_id where i.id = $1 limit 21";
const TEAM: &str = "select id, name from projects where team_id = $1 order by id";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Endpoint {
    Board,
    Thread,
    Mine,
    /// Twenty statements, of which all such pages share ten. They are recorded, but not run.
    Dashboard,
}

impl Endpoint {
    pub(crate) const TRACKER: [Self; 3] = [Self::Board, Self::Thread, Self::Mine];

    /// Its route, which is also what [`Write::effects`](super::super::workloads::Write) calls it.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Board => "board",
            Self::Thread => "thread",
            Self::Mine => "mine",
            Self::Dashboard => "dashboard",
        }
    }

    /// The tables that the workload writes and that it reads.
    pub(super) const fn written_tables(self) -> &'static [&'static str] {
        match self {
            Self::Board | Self::Thread | Self::Dashboard => &["issues", "comments"],
            Self::Mine => &["issues"],
        }
    }
}

pub(crate) struct Application {
    connections: Vec<Client>,
    workers: Semaphore,
    turn: Cell<usize>,
    /// Set if requests are recorded.
    pub(super) tidings: Option<HttpClient>,
    /// How long a board takes beyond its statements. It is a pause, and uses no CPU.
    pub(super) board_render_time: Duration,
    /// Each request so far: its endpoint, its start and its duration.
    pub(crate) log: RefCell<Vec<(Endpoint, Instant, Duration)>>,
}

/// One request's statements, and a digest of what it shows.
struct Render<'a> {
    connection: &'a Client,
    statements: Vec<Value>,
    body: DefaultHasher,
}

impl Application {
    pub(super) async fn connect(url: &str) -> anyhow::Result<Self> {
        let mut connections = Vec::new();
        for _ in 0..WORKERS {
            let (connection, driver) = tokio_postgres::connect(url, NoTls).await?;
            tokio::spawn(driver);
            // Only the statements of Tidings are counted in the log.
            connection.batch_execute("set log_statement = none").await?;
            connections.push(connection);
        }
        Ok(Self {
            connections,
            workers: Semaphore::new(WORKERS),
            turn: Cell::new(0),
            tidings: None,
            board_render_time: Duration::ZERO,
            log: RefCell::default(),
        })
    }

    /// Returns a digest of the response, without recording the request.
    pub(super) async fn get_plain(&self, endpoint: Endpoint, user: u32) -> anyhow::Result<u64> {
        let _worker = self.workers.acquire().await?;
        Ok(self.render(endpoint, user).await?.body.finish())
    }

    /// Returns a digest of the response, and the ID of its recording. A refetch can name the
    /// recording that it `replaces`.
    pub(super) async fn get(
        &self,
        endpoint: Endpoint,
        user: u32,
        replaces: Option<&str>,
    ) -> anyhow::Result<(u64, String)> {
        let worker = self.workers.acquire().await?;
        let started = Instant::now();
        let name = endpoint.name();
        let body = json!({"name": name, "refetch": replaces.is_some(), "replaces": replaces});
        let created = self.call(Request::post("/"), "", &body).await;
        let id = created.as_ref().and_then(|created| created["id"].as_str());
        let render = self.render(endpoint, user).await?;
        drop(worker);
        if endpoint == Endpoint::Board && !self.board_render_time.is_zero() {
            sleep(self.board_render_time).await;
        }
        let duration = started.elapsed();
        self.log.borrow_mut().push((endpoint, started, duration));
        if let Some(id) = id {
            let duration_ms = duration.as_secs_f64() * 1e3;
            let statements = render.statements;
            let body = json!({"name": name, "statements": statements, "duration_ms": duration_ms});
            self.call(Request::put("/"), &format!("/{id}"), &body).await;
        }
        Ok((render.body.finish(), id.unwrap_or(PLACEHOLDER_ID).into()))
    }

    /// A failure does not fail the request. Its page then finds its recording expired.
    async fn call(&self, request: Builder, suffix: &str, body: &Value) -> Option<Value> {
        let tidings = self.tidings.as_ref()?;
        let request = request.header("content-type", "application/json");
        let path = format!("/v1/recordings{suffix}");
        let response = tidings.call(&path, request, body.to_string(), RESPONSE_LEN_MAX);
        serde_json::from_slice(&Box::pin(response).await.ok()?).ok()
    }

    /// User `u` opens project `u`, and that project's latest issue.
    async fn render(&self, endpoint: Endpoint, user: u32) -> anyhow::Result<Render<'_>> {
        self.turn.set((self.turn.get() + 1) % WORKERS);
        let mut render = Render {
            connection: &self.connections[self.turn.get()],
            statements: Vec::new(),
            body: DefaultHasher::new(),
        };
        if endpoint != Endpoint::Dashboard {
            render.select(SESSION, &[user]).await?;
            render.select(USER, &[user]).await?;
        }
        match endpoint {
            Endpoint::Board => {
                render.select(PROJECT, &[user, user]).await?;
                render.select(ISSUE_COUNT, &[user]).await?;
                let issues = ids(&render.select(ISSUES, &[user]).await?)?;
                render.select(LABELS, &issues).await?;
                render.select(COMMENT_COUNTS, &issues).await?;
            }
            Endpoint::Thread => {
                let issue = user + 97_999;
                render.select(ISSUE, &[issue]).await?;
                render.select(PROJECT, &[user, user]).await?;
                let authors = ids(&render.select(COMMENTS, &[issue]).await?)?;
                render.select(AUTHORS, &authors).await?;
            }
            Endpoint::Mine => drop(render.select(MINE, &[user]).await?),
            Endpoint::Dashboard => {
                for sql in [ISSUE, ASSIGNEE, LABELS, COMMENTS, COMMENT_COUNTS] {
                    render.note(sql, &[2 * user]);
                    render.note(sql, &[2 * user + 1]);
                }
                for team in 1..=10 {
                    render.note(TEAM, &[team]);
                }
            }
        }
        Ok(render)
    }
}

impl Render<'_> {
    /// Records a statement, in which `…` stands for a list of all `params`, and returns its text.
    fn note(&mut self, sql: &str, params: &[u32]) -> String {
        let list = Vec::from_iter((1..=params.len()).map(|number| format!("${number}")));
        let sql = sql.replace('…', &list.join(", "));
        self.statements.push(json!({"sql": sql, "params": params}));
        sql
    }

    /// Sends the values within the text, as Django does, so Postgres plans each statement anew.
    async fn select(&mut self, sql: &str, params: &[u32]) -> anyhow::Result<Vec<SimpleQueryRow>> {
        // An ORM does not send a statement whose list is empty.
        if params.is_empty() {
            return Ok(Vec::new());
        }
        let mut sql = self.note(sql, params);
        for (index, param) in params.iter().enumerate().rev() {
            sql = sql.replace(&format!("${}", index + 1), &param.to_string());
        }
        let mut rows = Vec::new();
        for message in self.connection.simple_query(&sql).await? {
            let SimpleQueryMessage::Row(row) = message else {
                continue;
            };
            for (index, column) in row.columns().iter().enumerate() {
                if column.name() != UNSHOWN_COLUMN {
                    row.get(index).hash(&mut self.body);
                }
            }
            rows.push(row);
        }
        Ok(rows)
    }
}

/// The distinct values of the first column.
fn ids(rows: &[SimpleQueryRow]) -> anyhow::Result<Vec<u32>> {
    let mut ids = Vec::new();
    for row in rows {
        ids.push(row.get(0).context("an ID is null")?.parse()?);
    }
    ids.sort_unstable();
    ids.dedup();
    Ok(ids)
}
