//! `tidings demo`: the task board example's settings and database, and what the page `/demo` adds.

use std::net::{SocketAddr, TcpListener};

use clap::Args;
use commands::application::FRAMEWORKS;
use commands::terminal::shell_word;
use database::Database;
use web::{Demo, DemoCommands, DemoFramework};

use crate::config::{DatabaseUrl, Flag, Settings};
use crate::engine;

const CONFIG_NAME: &str = "examples/board/tidings.toml";
const CONFIG: &str = concat!(
    include_str!("../../../../examples/board/tidings.toml"),
    include_str!("demo.toml"),
);
const SCHEMA: &str = include_str!("../../../../examples/board/schema.sql");
const ADD_ASSIGNEES: &str = "
    alter table tasks add column assignee text;
    update tasks set assignee = iif(id in ('1', '3', '6', '8'), 'ann', 'bob');";
const ADD_PEOPLE: &str = "
    create table if not exists people (id text not null primary key, name text not null);
    insert or ignore into people (id, name) values ('ann', 'Ann'), ('bob', 'Bob');";
const UPDATE: &str = "update tasks set title = 'Hello from SQL' where id = '1'";

macro_rules! pages {
    ($($path:literal),* $(,)?) => {
        &[$(($path, include_str!(concat!("../../../../", $path)))),*]
    };
}

/// The guides that the demo links to, and the pages that those need most.
const MANUAL: &[(&str, &str)] = pages![
    "docs/guide/add-tidings.md",
    "docs/guide/channels.md",
    "docs/guide/django.md",
    "docs/guide/event-log.md",
    "docs/guide/fastapi.md",
    "docs/guide/flask.md",
    "docs/guide/front-ends.md",
    "docs/guide/hold-for-your-back-end.md",
    "docs/guide/installing.md",
    "docs/guide/laravel.md",
    "docs/guide/live-pages.md",
    "docs/guide/live-queries.md",
    "docs/guide/nextjs.md",
    "docs/guide/node.md",
    "docs/guide/php.md",
    "docs/guide/rails.md",
    "docs/guide/streaming-answers.md",
    "docs/guide/tanstack-query.md",
    "docs/guide/watching-documents.md",
    "docs/guide/webhooks.md",
    "docs/operations/databases.md",
];

/// Arguments of `tidings demo`.
#[derive(Args, Debug)]
pub(crate) struct DemoArgs {
    /// Data directory, which also holds the sample database [default: tidings-data].
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
    /// Listen address for HTTP; loopback only [default: 127.0.0.1:8080].
    #[arg(long, value_name = "ADDR")]
    http: Option<String>,
    /// Listen address for the Mark protocol (UDP) [default: 127.0.0.1:6309].
    #[arg(long, value_name = "ADDR")]
    mark: Option<String>,
    /// Listen address for health checks and metrics [default: 127.0.0.1:9309].
    #[arg(long, value_name = "ADDR")]
    admin: Option<String>,
}

/// Returns the demo's settings, and creates its database on the first run.
pub(super) fn prepare(args: &DemoArgs) -> anyhow::Result<Settings> {
    let flags = [
        Flag::new("--data", "serve.data", args.data.as_deref()),
        Flag::new("--http", "serve.http", args.http.as_deref()),
        Flag::new("--mark", "serve.mark", args.mark.as_deref()),
        Flag::new("--admin", "serve.admin", args.admin.as_deref()),
    ];
    let mut settings = Settings::of_text(CONFIG_NAME, CONFIG, &flags)?;
    if let Some(address) = settings.http.filter(|_| !settings.tls) {
        let address = with_port(address)?;
        let config = CONFIG.to_owned() + &webhook_table(address);
        settings = Settings::of_text(CONFIG_NAME, &config, &flags)?;
        settings.http = Some(address);
    }
    settings.dev = Some(true);
    if !settings.configured.contains("serve.log") {
        settings.log = "warn".to_owned();
    }
    settings.relax_for_dev();
    settings.use_sqlite(&std::path::absolute(
        settings.private_dir().join("demo.db"),
    )?);
    documents::check_ancestors(&settings.data)?;
    settings.create_private_dir()?;
    engine::block_on(async { migrate(&*engine::create(&settings)?).await })?;
    Ok(settings)
}

/// Replaces port 0 with a free one, since the webhook's URL must name it before the server starts.
fn with_port(address: SocketAddr) -> std::io::Result<SocketAddr> {
    match address.port() {
        0 => TcpListener::bind(address)?.local_addr(),
        _ => Ok(address),
    }
}

/// A webhook to the demo's own receiver. That only displays requests, so the secret can be public.
fn webhook_table(address: SocketAddr) -> String {
    format!(
        r#"
        [webhooks.assignments]
        scope = "query:assignments"
        url = "http://{address}/demo/webhook"
        secret = "whsec_dGhlIHB1YmxpYyBzZWNyZXQgb2YgdGhlIGRlbW8uLi4="
        "#
    )
}

/// Adds what the database lacks, and keeps its rows. Before version 0.3, it had only the board.
async fn migrate(database: &dyn Database) -> anyhow::Result<()> {
    let catalog = database.catalog().await?;
    let tasks = catalog.tables.iter().find(|table| table.name == "tasks");
    let mut columns = tasks.iter().flat_map(|table| &table.columns);
    let has_assignees = columns.any(|column| column.name == "assignee");
    let board = if tasks.is_some() { "" } else { SCHEMA };
    let assignees = if has_assignees { "" } else { ADD_ASSIGNEES };
    let script = format!("begin; {board} {assignees} {ADD_PEOPLE} commit;");
    database.execute(&script).await?;
    Ok(())
}

/// What the demo's pages need. Their commands work in any directory, without `tidings` in `PATH`.
pub(super) fn describe(settings: &Settings) -> anyhow::Result<Demo> {
    let database = settings.database()?;
    let DatabaseUrl::Sqlite(path) = &database else {
        anyhow::bail!("the demo needs SQLite");
    };
    let program = shell_word(&std::env::current_exe()?.to_string_lossy());
    let url = shell_word(&database.to_string());
    let file = shell_word(&path.to_string_lossy());
    let frameworks = FRAMEWORKS.iter().map(|framework| DemoFramework {
        name: framework.name,
        guide: framework.guide,
        additions: framework.additions,
    });
    Ok(Demo {
        database: path.into(),
        commands: DemoCommands {
            tidings: format!("{program} sql --database {url} \"{UPDATE}\""),
            sqlite3: format!("sqlite3 {file} \"{UPDATE}\""),
        },
        frameworks: frameworks.collect(),
        manual: MANUAL,
    })
}
