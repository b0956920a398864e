//! `tidings sql` and `tidings uninstall`, which write directly to the database.

use std::io::{self, IsTerminal};
use std::path::PathBuf;

use clap::Args;
use serde_json::json;

use super::failure::Failure;
use super::output::Output;
use crate::engine::{self, DatabaseFlags};
use crate::stderr::say;

/// Arguments of `tidings sql`.
#[derive(Args, Debug)]
pub(crate) struct SqlArgs {
    /// Statements, separated by semicolons [default: stdin].
    #[arg(value_name = "STATEMENT", conflicts_with = "file")]
    statement: Option<String>,
    /// Read the statements from this file.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Create the SQLite file if it does not exist.
    #[arg(long)]
    create: bool,
    #[command(flatten)]
    database: DatabaseFlags,
    /// Print one JSON object.
    #[arg(long)]
    json: bool,
}

/// Arguments of `tidings uninstall`.
#[derive(Args, Debug)]
pub(crate) struct UninstallArgs {
    #[command(flatten)]
    database: DatabaseFlags,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: &SqlArgs) -> Result<(), Failure> {
    let script = match (&args.statement, &args.file) {
        (Some(statement), _) => statement.clone(),
        (None, Some(path)) => std::fs::read_to_string(path)
            .map_err(|error| Failure::usage(format!("{}: {error}", path.display())))?,
        (None, None) if io::stdin().is_terminal() => String::new(),
        (None, None) => io::read_to_string(io::stdin())?,
    };
    let script = script.trim_start_matches('\u{feff}');
    let Some(verb) = script.split_whitespace().next() else {
        return Err(Failure::usage("no SQL to run").fix("pass a statement, or --file FILE"));
    };
    let open = if args.create {
        engine::create
    } else {
        engine::open
    };
    let changed = open(&args.database.settings()?)?.execute(script).await?;
    if verb.eq_ignore_ascii_case("select") {
        say!("tidings: this command prints no rows; use `tidings query get --sql` in dev mode");
    }
    let text = format!(
        "{changed} row{} changed",
        if changed == 1 { "" } else { "s" }
    );
    Output::new(args.json).line(&json!({ "changed": changed }), &[&text])
}

pub(super) async fn uninstall(args: &UninstallArgs) -> Result<(), Failure> {
    let removed = engine::open(&args.database.settings()?)?
        .uninstall()
        .await?;
    if removed.is_empty() {
        say!("The database contains nothing that Tidings installed.");
    }
    let mut output = Output::new(args.json);
    removed
        .iter()
        .try_for_each(|it| output.line(&json!({ "removed": it }), &["removed", it]))
}
