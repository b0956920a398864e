//! A temporary database with the table `todos`, and a server that follows it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use tempfile::TempDir;
use testkit::postgres::Cluster;
use testkit::process::ServerProcess;
use tokio_postgres::NoTls;

pub(super) const QUERY: &str =
    "select id, list, title from todos where list = :list order by id limit 50";

/// List `n` starts with the IDs from `n * LIST_ROWS`.
pub(crate) const LIST_ROWS: u32 = 100;

/// The limit for any one wait.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);

/// The ID and title of each row of a result.
pub(super) type Todos = Vec<(i32, String)>;

/// The application's own connection.
enum Connection {
    Postgres(tokio_postgres::Client, Cluster),
    Sqlite(rusqlite::Connection),
}

pub(crate) struct Fixture {
    connection: Connection,
    pub(super) url: String,
    pub(crate) directory: TempDir,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Engine {
    Postgres,
    Sqlite,
}

impl Engine {
    pub(super) const ALL: [(Self, &str); 2] =
        [(Self::Postgres, "Postgres"), (Self::Sqlite, "SQLite")];
}

impl Fixture {
    pub(crate) async fn new(engine: Engine, lists: u32) -> anyhow::Result<Self> {
        let directory = TempDir::new()?;
        let (url, connection) = match engine {
            Engine::Postgres => {
                let cluster = Cluster::start();
                let (client, driver) = tokio_postgres::connect(&cluster.url(), NoTls).await?;
                tokio::spawn(driver);
                (cluster.url(), Connection::Postgres(client, cluster))
            }
            Engine::Sqlite => {
                let path = directory.path().join("app.db");
                let file = rusqlite::Connection::open(&path)?;
                file.execute_batch("pragma journal_mode = wal; pragma synchronous = off")?;
                (
                    format!("sqlite:{}", path.display()),
                    Connection::Sqlite(file),
                )
            }
        };
        let fixture = Self {
            connection,
            url,
            directory,
        };
        let schema = format!(
            "create table todos
                 (id integer primary key, list integer not null, title text not null);
             create index todos_by_list on todos (list, id);
             {} insert into todos select n, n / {LIST_ROWS}, 'Task ' || n from series;
             analyze todos",
            series(lists * LIST_ROWS)
        );
        fixture.execute(&schema).await?;
        Ok(fixture)
    }

    pub(crate) fn cluster(&self) -> anyhow::Result<&Cluster> {
        match &self.connection {
            Connection::Postgres(_, cluster) => Ok(cluster),
            Connection::Sqlite(_) => anyhow::bail!("this benchmark needs Postgres"),
        }
    }

    pub(crate) async fn execute(&self, sql: &str) -> anyhow::Result<()> {
        match &self.connection {
            Connection::Postgres(client, _) => Ok(client.batch_execute(sql).await?),
            Connection::Sqlite(file) => Ok(file.execute_batch(sql)?),
        }
    }

    /// The database's own result for `list`.
    pub(super) async fn select(&self, list: u32) -> anyhow::Result<Todos> {
        let sql = QUERY.replace(":list", &list.to_string());
        match &self.connection {
            Connection::Postgres(client, _) => {
                let rows = client.query(&sql, &[]).await?;
                Ok(rows
                    .iter()
                    .map(|it| (it.get("id"), it.get("title")))
                    .collect())
            }
            Connection::Sqlite(file) => {
                let mut statement = file.prepare(&sql)?;
                let rows = statement.query_map([], |it| Ok((it.get("id")?, it.get("title")?)))?;
                Ok(rows.collect::<Result<_, _>>()?)
            }
        }
    }

    /// A configuration that declares [`QUERY`] as `todos`.
    pub(crate) fn settings(&self) -> String {
        format!(
            "[database]\nurl = {:?}\n[limits.web]\nrate_per_second = 0\n\
             [queries.todos]\nsql = {QUERY:?}\npolicy = \"true\"\n",
            self.url
        )
    }

    /// Starts a server with [`settings`](Self::settings).
    pub(super) fn serve(&self, binary: &Path) -> anyhow::Result<ServerProcess> {
        serve(binary, self.directory.path(), &self.settings())
    }
}

/// Starts a server in development mode, with its files in `directory`.
pub(crate) fn serve(
    binary: &Path,
    directory: &Path,
    settings: &str,
) -> anyhow::Result<ServerProcess> {
    let config = directory.join("tidings.toml");
    fs::write(&config, settings)?;
    Ok(ServerProcess::start(
        &binary.to_string_lossy(),
        &directory.join("data"),
        &["--dev", "--config", &config.to_string_lossy()],
    ))
}

/// A WITH clause that defines `series(n)` as `0..count`, in both dialects.
pub(super) fn series(count: u32) -> String {
    format!(
        "with recursive series(n) as \
         (select 0 union all select n + 1 from series where n + 1 < {count})"
    )
}

pub(crate) fn metric(server: &ServerProcess, name: &str) -> anyhow::Result<u32> {
    number_after(&server.admin_get("/metrics")?.1, name)
}

/// Reads a memory `field` of `/proc/PID/FILE`, in MiB.
pub(crate) fn memory_mib(pid: u32, file: &str, field: &str) -> anyhow::Result<f64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}"))?;
    Ok(f64::from(number_after(&text, field)?) / 1024.0)
}

fn number_after(text: &str, label: &str) -> anyhow::Result<u32> {
    text.lines()
        .find_map(|it| {
            it.strip_prefix(label)?
                .split_whitespace()
                .next()?
                .parse()
                .ok()
        })
        .with_context(|| format!("no value for `{label}`"))
}
