//! Runs three nodes and their services until Ctrl-C, for `cargo xtask cluster`.

#![allow(clippy::print_stdout, reason = "the addresses are its output")]

use std::io;

use testkit::cluster::Deployment;
use tokio::signal::unix::{SignalKind, signal};

const SCHEMA: &str = "create table tasks (id serial primary key, title text not null)";

const CONFIG: &str = r#"
[channels.room]
params = { id = "int" }
policy = "true"
events = ["message"]
history = 100
presence = true

[queries.tasks]
sql = "select id, title from tasks order by id"
policy = "true"

[mutations.add_task]
sql = "insert into tasks (title) values (:title)"
policy = "true"
"#;

#[tokio::main(flavor = "current_thread")]
async fn main() -> io::Result<()> {
    let binary = std::env::args().nth(1);
    let binary = binary.ok_or_else(|| io::Error::other("usage: cluster PATH_OF_TIDINGS"))?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    testkit::server_log::disable_automatic_check();
    let cluster = Deployment::start(&binary, SCHEMA, CONFIG);
    for (index, node) in cluster.nodes.iter().enumerate() {
        let (http, mark, admin) = (node.http_url(), node.url(), node.admin());
        let pid = node.pid().unwrap_or_default();
        println!("node {index}    {http}  {mark}  admin http://{admin}  pid {pid}");
    }
    println!("NATS      {}", cluster.nats.url());
    println!("Postgres  {}", cluster.postgres.url());
    println!("MinIO     http://{}", cluster.minio.address());
    println!("logs      {}", cluster.directory.path().display());
    let (first, second) = (cluster.nodes[0].http_url(), cluster.nodes[1].http_url());
    println!("\nTry these in two terminals:");
    println!("  curl -N '{first}/v1/watch?scope=query:tasks'");
    println!(r#"  curl {second}/v1/mutations/add_task -d '{{"title": "tea"}}'"#);
    println!("\nCtrl-C stops everything and deletes its data.");
    tokio::select! {
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}
