//! Compares Tidings with Skip on the tracker.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use testkit::process::ask;

use super::session::Session;
use super::trial::Trial;
use super::workloads::{TRACKER, TRACKER_MIX};
use super::{Joins, costs, proportional_memory};
use crate::queries::node::Node;
use crate::report::{Figure, Section};

const USERS: u32 = 100;

impl Joins<'_> {
    pub(crate) async fn tracker_skip(&self) -> anyhow::Result<Section> {
        let node = Node::install()?;
        let peer = self.skip(&node).await?;
        let mut trial = self.trial(&TRACKER, USERS).await?;
        let started = Instant::now();
        let server = trial.serve(self.binary)?;
        trial.start_script(&node, "tidings", server.http()).await?;
        let pid = server.pid().context("no server")?;
        let mut figures = self.measure_started(&mut trial, pid, started).await?;
        for (figure, peer) in figures.iter_mut().zip(peer) {
            figure.floor = Some(peer.value);
        }
        Ok(Section {
            title: "Tracker: 100 users, with Skip as the floor",
            file: "tracker-skip",
            figures,
        })
    }

    async fn skip(&self, node: &Node) -> anyhow::Result<Vec<Figure>> {
        let mut trial = self.trial(&TRACKER, USERS).await?;
        let started = Instant::now();
        let skip = node.skip(trial.directory.path(), trial.cluster.port())?;
        trial.start_script(node, "skip", skip.address()).await?;
        let figures = self
            .measure_started(&mut trial, skip.pids()?[0], started)
            .await?;
        let database = Session::connect(&trial.cluster.url()).await?;
        for user in 1..=USERS {
            compare(skip.address(), &database, user).await?;
        }
        trial.clients.shutdown().await;
        Ok(figures)
    }

    /// Measures a server whose clients have just received their rows.
    async fn measure_started(
        &self,
        trial: &mut Trial,
        pid: u32,
        started: Instant,
    ) -> anyhow::Result<Vec<Figure>> {
        let start = Figure::new("start to all rows", "s", started.elapsed().as_secs_f64());
        // The JIT compiler needs this long to warm up.
        trial
            .measure_process(pid, self.load(TRACKER_MIX, 20, 10))
            .await?;
        let sample = trial
            .measure_process(pid, self.load(TRACKER_MIX, 20, 15))
            .await?;
        let mut figures = costs(&sample);
        figures.extend([proportional_memory(&[pid])?, start]);
        Ok(figures)
    }
}

/// Fails unless Skip's resources for `user` have the rows of the tracker's SQL, in their order.
async fn compare(skip: SocketAddr, database: &Session, user: u32) -> anyhow::Result<()> {
    let project = TRACKER.group(user);
    let issue = project + 97_999;
    let resources = [
        ("board", json!({"project": project, "user": user})),
        ("thread", json!({"issue": issue, "user": user})),
        ("mine", json!({"user": user})),
    ];
    let statements = TRACKER.queries.split(r#"""""#).skip(1).step_by(2);
    for ((name, parameters), sql) in resources.into_iter().zip(statements) {
        let sql = sql
            .replace(":project", &project.to_string())
            .replace(":issue", &issue.to_string())
            .replace("claims.sub", &user.to_string());
        let expected = database.select(&sql).await?;
        let path = format!("/v1/snapshot/{name}");
        let headers = "content-type: application/json\r\n";
        let (_, body) = ask(skip, "POST", &path, headers, &parameters.to_string())?;
        let entries: Vec<(Value, Vec<Value>)> = serde_json::from_str(&body).context(body)?;
        let rows: Vec<Value> = entries.into_iter().flat_map(|(_, rows)| rows).collect();
        ensure!(
            rows == expected,
            "{name} of user {user}: Skip has {}, and Postgres {}",
            json!(rows),
            json!(expected)
        );
    }
    Ok(())
}
