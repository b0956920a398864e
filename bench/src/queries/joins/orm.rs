//! Measures SQL as ORMs write it. `bench/clients/orm.mjs` runs the ORMs and their pages.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, ensure};
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

use super::drizzle::POSTED_TRACKER;
use super::trial::Trial;
use super::workloads::ORM;
use super::{Joins, clients};
use crate::queries::node::Node;
use crate::report::{Figure, Section};

/// Each has one connection, and they share about 400 subscriptions.
const USERS: u32 = 10;

/// A [`Figure`], as the script prints it.
#[derive(Deserialize)]
struct PrintedFigure {
    name: String,
    unit: String,
    value: f64,
    floor: Option<f64>,
    aim: Option<f64>,
    #[serde(default)]
    larger_is_better: bool,
}

impl Joins<'_> {
    /// `baseline` is another build. It gives the floor of each figure that has none of its own.
    pub(crate) async fn orm(&self, baseline: Option<&Path>) -> anyhow::Result<Section> {
        let node = Node::install()?;
        let mut floors = Vec::new();
        if let Some(binary) = baseline
            && let Err(error) = self.measure_orm(&node, binary, &mut floors).await
        {
            eprintln!("  the baseline has failed: {error:#}");
        }
        let mut figures = Vec::new();
        self.measure_orm(&node, self.binary, &mut figures).await?;
        for figure in &mut figures {
            let floor = floors.iter().find(|floor| floor.name == figure.name);
            figure.floor = figure.floor.or_else(|| Some(floor?.value));
        }
        Ok(Section {
            title: "SQL from ORMs, with Drizzle alone or the baseline as the floor",
            file: "orm",
            figures,
        })
    }

    /// After an error, `figures` has those that were measured before it.
    async fn measure_orm(
        &self,
        node: &Node,
        binary: &Path,
        figures: &mut Vec<Figure>,
    ) -> anyhow::Result<()> {
        eprintln!("  {}", binary.display());
        {
            let trial = Trial::new(&POSTED_TRACKER, 1).await?;
            let server = trial.serve(binary)?;
            let [new, open, adapter, again, least] =
                self.post_times(node, &trial, &server, 150).await?;
            let ratio = adapter.value / adapter.floor.context("no floor")?;
            let ratio = Figure::new("live() over Drizzle alone", "×", ratio).aim(1.5);
            figures.extend([new, open, adapter, again, least, ratio]);
        }
        let trial = Trial::new(&ORM, USERS).await?;
        let server = trial.serve_with(binary, POSTED_TRACKER.queries)?;
        let mut command = Command::from(node.command("orm.mjs"));
        command
            .env("DATABASE_URL", trial.cluster.url())
            .env("POSTGRES_LOG", trial.cluster.socket_directory().join("log"))
            .env("TIDINGS_URL", server.http_url())
            .env("ADMIN_URL", format!("http://{}", server.admin()))
            .arg(if self.is_quick { "30" } else { "300" });
        for user in 1..=USERS {
            command.arg(clients::token(user)?);
        }
        run_script(command, &trial, figures).await
    }
}

/// Collects the script's figures, and answers its line `cpu` with the CPU time of Postgres.
async fn run_script(
    mut command: Command,
    trial: &Trial,
    figures: &mut Vec<Figure>,
) -> anyhow::Result<()> {
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut process = command.kill_on_drop(true).spawn()?;
    let mut input = process.stdin.take().context("no stdin")?;
    let mut lines = BufReader::new(process.stdout.take().context("no stdout")?).lines();
    while let Some(line) = lines.next_line().await? {
        if line == "cpu" {
            let millis = trial.postgres_cpu_millis()?;
            input.write_all(format!("{millis}\n").as_bytes()).await?;
            continue;
        }
        let printed: PrintedFigure = serde_json::from_str(&line).context(line)?;
        figures.push(Figure {
            name: printed.name,
            unit: printed.unit.leak(),
            value: printed.value,
            floor: printed.floor,
            aim: printed.aim,
            larger_is_better: printed.larger_is_better,
        });
    }
    let status = process.wait().await?;
    ensure!(status.success(), "orm.mjs: {status}");
    Ok(())
}
