//! The contract of the Rust client: every public method in six situations, against a real server.
//!
//! `table` has a row for each method, and `situations` has each cell's test, or the reason why it
//! cannot apply. The cells of a column run at once, so that they share one restart or deployment.
//!
//! Documents travel over HTTP here. The code that repeats their requests is the same over QUIC,
//! whose packets `lost_answers.rs` loses.

mod calls;
mod mailboxes;
mod proxy;
mod publishing;
mod situations;
mod table;

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use client::http::HttpClient;
use futures_util::future::join_all;
use testkit::process::ServerProcess;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::database::project::Project;
use proxy::Proxy;
use situations::{Column, Trial, mark_client};
use table::TABLE;

const COLUMNS: [Column; 6] = [
    Column::ResponseLost,
    Column::UserChanges,
    Column::CredentialExpires,
    Column::SecondWorker,
    Column::ServerRestarts,
    Column::SchemaChanges,
];

/// Only a hang reaches it: other tests share the machine.
const PATIENCE: Duration = Duration::from_secs(60);

/// Every method of these types needs a row, and so does each `async` method of another type.
const CLIENTS: [&str; 6] = [
    "Client",
    "EventLog",
    "HoldChannel",
    "HttpClient",
    "Mailbox",
    "Message",
];

const SCHEMA: &str =
    "create table notes (id integer primary key, topic text, text text, colour text)";

const CONFIG: &str = r#"
[live]
tables = ["notes"]
[channels.chat]
params = { topic = "string" }
policy = "true"
events = ["message"]
history = 10
[queries.notes]
sql = "select id, text, colour from notes where topic = :topic order by id"
policy = "true"
[mutations.add]
sql = "insert into notes (topic, text, colour) values (:topic, :text, :colour)"
policy = "true"
"#;

/// Replaces the column `colour` with `label`.
fn deploy(project: &Project, server: &mut ServerProcess) {
    server.kill();
    project.sql("alter table notes add column label text; alter table notes drop column colour");
    let accepts_old_calls = "defaults = { label = \"new\" }\nignored_params = [\"colour\"]";
    let config = CONFIG.replace("colour", "label") + accepts_old_calls;
    project.write("tidings.toml", &config);
    server.restart();
}

fn add_token(project: &Project, label: &str) -> String {
    let patterns = ["/**", "/.events*/**", "/.holds/**"];
    let paths = String::from_iter(patterns.map(|it| format!("--read '{it}' --publish '{it}' ")));
    let command = format!("token add --sql {paths}--publish '/.channels/*' --label {label}");
    project.ok(&command).trim().to_owned()
}

/// Returns the failures of a column's cells.
async fn run_column(project: &Project, server: &mut ServerProcess, column: Column) -> Vec<String> {
    let label = format!("{column:?}").to_lowercase();
    let token = add_token(project, &label);
    let backend_token = add_token(project, &format!("{label}-backend"));
    let (running, mut arrivals) = mpsc::channel(1);
    let (event_end, is_event_over) = watch::channel(false);
    let mut cells = Vec::new();
    let rows = TABLE.iter().filter(|(_, row)| row.reason(column).is_none());
    for (index, (methods, row)) in rows.enumerate() {
        let proxy = Proxy::to(server.http()).await;
        let url = format!("http://{}", proxy.address);
        let trial = Trial {
            name: format!("{label}{index}"),
            http: HttpClient::new(url.parse().unwrap()).token(&token),
            mark: mark_client(&server.url(), &token),
            backend: HttpClient::new(server.http_url().parse().unwrap()).token(&backend_token),
            proxy,
            message: OnceCell::new(),
            seen: watch::Sender::new(None),
            running: Rc::new(RefCell::new(Some(running.clone()))),
            is_event_over: is_event_over.clone(),
        };
        cells.push(Box::pin(async move {
            let result = timeout(PATIENCE, row.test(&trial, column)).await;
            let error = result.unwrap_or_else(|elapsed| Err(elapsed.into())).err()?;
            Some(format!("{column:?}, {methods}: {error:#}"))
        }));
    }
    drop(running);
    let event = async {
        arrivals.recv().await;
        match column {
            // The server treats an expired token and a revoked one alike.
            Column::CredentialExpires => drop(project.ok(&format!("token revoke {label}"))),
            Column::ServerRestarts => {
                server.kill();
                server.restart();
            }
            Column::SchemaChanges => deploy(project, server),
            Column::ResponseLost | Column::SecondWorker | Column::UserChanges => {}
        }
        event_end.send_replace(true);
    };
    let (failures, ()) = tokio::join!(join_all(cells), event);
    failures.into_iter().flatten().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_cell_holds() {
    let mut project = Project::empty();
    project.write("tidings.toml", CONFIG);
    project.sql(SCHEMA);
    let mut server = project.serve(&[]);
    let mut failures = Vec::new();
    for column in COLUMNS {
        failures.extend(run_column(&project, &mut server, column).await);
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Adds the methods below `directory` that need a row, as `Type::method`.
fn find_methods(directory: &Path, methods: &mut BTreeSet<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            find_methods(&path, methods);
            continue;
        }
        let source = fs::read_to_string(path).unwrap();
        let mut owner = "";
        for line in source.lines() {
            if line.starts_with("impl") {
                let last_word = line.trim_end_matches(" {").rsplit(' ').next().unwrap();
                owner = last_word.split('<').next().unwrap();
            }
            let signature = line.strip_prefix("    pub ");
            if let Some((qualifiers, rest)) = signature.and_then(|text| text.split_once("fn "))
                && (qualifiers == "async " || CLIENTS.contains(&owner))
            {
                let name = rest.split(['(', '<']).next().unwrap();
                methods.insert(format!("{owner}::{name}"));
            }
        }
    }
}

#[test]
fn every_public_method_has_a_row() {
    let mut methods = BTreeSet::new();
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/src");
    find_methods(&source, &mut methods);
    let names = TABLE.iter().flat_map(|(names, _)| names.split(' '));
    let rows: BTreeSet<String> = names.map(str::to_owned).collect();
    let unmatched: Vec<_> = methods.symmetric_difference(&rows).collect();
    assert!(
        unmatched.is_empty(),
        "without a row, or gone: {unmatched:?}"
    );
}
