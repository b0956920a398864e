//! `tidings query`, of which `explain` opens the database.

use anyhow::bail;
use clap::Subcommand;
use commands::{Failure, Output, Run};
use serde_json::Value;

use crate::config::ConfigError;
use crate::engine::{Checked, DatabaseFlags};

/// The subcommands of `tidings query`.
#[derive(Debug, Subcommand)]
pub(crate) enum QueryCommand {
    #[command(flatten)]
    Remote(commands::query::QueryCommand),
    /// Show how a query is kept up to date, and why. Needs no running server.
    Explain {
        /// Name of a declared query.
        name: String,
        #[command(flatten)]
        database: DatabaseFlags,
        /// Print one JSON object.
        #[arg(long)]
        json: bool,
    },
}

pub(super) async fn run(command: &QueryCommand) -> Result<(), Failure> {
    match command {
        QueryCommand::Remote(command) => command.run().await,
        QueryCommand::Explain {
            name,
            database,
            json,
        } => explain(name, database, *json)
            .await
            .map_err(super::classify),
    }
}

async fn explain(name: &str, database: &DatabaseFlags, json: bool) -> anyhow::Result<()> {
    let settings = database.settings()?;
    let is_fatal = |problem: &rows::Problem| problem.section == "queries" && problem.name == name;
    let checked = Checked::plan(&settings, is_fatal)
        .await?
        .ok_or(ConfigError::NoDatabase)?;
    let Some(mut explanation) = checked.schema.explain(name) else {
        let names: Vec<_> = settings.rows()?.queries.into_keys().collect();
        let failure = Failure::no(format!("query `{name}` is not declared"));
        bail!(failure.fix(format!("declared queries: {}", names.join(", "))));
    };
    let missing = checked
        .schema
        .missing_indexes(name, &*checked.database)
        .await;
    explanation.warnings.extend(missing?);
    let mut output = Output::new(json);
    if json {
        return Ok(output.line(&explanation, &[])?);
    }
    let fields = serde_json::to_value(&explanation)?;
    for field in ["plan", "reason", "tables", "key", "reads", "sql", "gate"] {
        let text = plain(&fields[field]);
        if !text.is_empty() {
            output.line(&(), &[field, &text])?;
        }
    }
    for (label, lines) in [
        ("route", explanation.routes),
        ("warning", explanation.warnings),
    ] {
        for line in lines {
            output.line(&(), &[label, &line])?;
        }
    }
    Ok(())
}

fn plain(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join(", "),
        other => other.to_string(),
    }
}
