//! `tidings sql` and `tidings uninstall`, which write directly to the database.

use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;

use anyhow::bail;
use clap::Args;
use commands::stderr::say;
use commands::{Failure, Output};
use database::{ScriptError, ScriptPlace};
use serde_json::json;

use crate::config::Settings;
use crate::engine::{self, Checked, DatabaseFlags};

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
    /// Only stop capturing the tables that the configuration does not read.
    #[arg(long)]
    unused: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    json: bool,
}

pub(super) async fn run(args: &SqlArgs) -> anyhow::Result<()> {
    let source = match (&args.statement, &args.file) {
        (None, Some(path)) => path.display().to_string(),
        (None, None) => "stdin".to_owned(),
        (Some(_), _) => "SQL".to_owned(),
    };
    let script = match (&args.statement, &args.file) {
        (Some(statement), _) => statement.clone(),
        (None, Some(path)) => {
            let bytes = std::fs::read(path);
            decode(
                &source,
                &bytes.map_err(|error| Failure::usage(format!("{source}: {error}")))?,
            )?
        }
        (None, None) if io::stdin().is_terminal() => String::new(),
        (None, None) => {
            let mut bytes = Vec::new();
            io::stdin().read_to_end(&mut bytes)?;
            decode(&source, &bytes)?
        }
    };
    let script = script.trim_start_matches('\u{feff}');
    let Some(verb) = script.split_whitespace().next() else {
        bail!(Failure::usage("no SQL to run").fix("pass a statement, or --file FILE"));
    };
    let open = if args.create {
        engine::create
    } else {
        engine::open
    };
    let executed = open(&args.database.settings()?)?.execute(script).await;
    let changed = executed.map_err(|error| locate(&source, script, error))?;
    if verb.eq_ignore_ascii_case("select") {
        say!("tidings: this command prints no rows; use `tidings query get --sql` in dev mode");
    }
    let text = format!(
        "{changed} row{} changed",
        if changed == 1 { "" } else { "s" }
    );
    Ok(Output::new(args.json).line(&json!({ "changed": changed }), &[&text])?)
}

/// Refuses a file of which a database would run only a part.
fn decode(source: &str, bytes: &[u8]) -> Result<String, Failure> {
    let mut script = String::from_utf8_lossy(bytes).into_owned();
    if !script.contains('\n') {
        script = script.replace('\r', "\n");
    }
    let (offset, found) = match (bytes, str::from_utf8(bytes), script.find('\0')) {
        ([0xff, 0xfe, ..] | [0xfe, 0xff, ..], ..) => (0, "the file is UTF-16"),
        (_, Err(error), _) => (error.valid_up_to(), "invalid UTF-8"),
        (.., Some(offset)) => (offset, "a NUL character"),
        _ => return Ok(script),
    };
    let line = line_at(&script, offset);
    Err(Failure::usage(format!(
        "{source}:{line}: {found}; save the file as UTF-8"
    )))
}

/// Adds the line of the statement that failed.
fn locate(source: &str, script: &str, ScriptError { error, place }: ScriptError) -> anyhow::Error {
    let line = place.and_then(|place| match place {
        ScriptPlace::Offset(offset) => Some(line_at(script, offset)),
        ScriptPlace::Statement(index) => sql::statement_line(script, index),
    });
    match line {
        Some(line) => anyhow::Error::new(error).context(format!("{source}:{line}")),
        None => error.into(),
    }
}

fn line_at(script: &str, offset: usize) -> usize {
    script[..offset].matches('\n').count() + 1
}

async fn uninstall_unused(settings: &Settings) -> anyhow::Result<Vec<String>> {
    let database = engine::open(settings)?;
    let checked = Checked::open(settings).await?;
    let checked = checked.ok_or_else(|| Failure::usage("no database is configured"))?;
    let mut removed = Vec::new();
    for table in checked.schema.unused_tables(&*database).await? {
        database.uninstall_table(&table).await?;
        removed.push(format!("capture of {table}"));
    }
    Ok(removed)
}

pub(super) async fn uninstall(args: &UninstallArgs) -> anyhow::Result<()> {
    let settings = args.database.settings()?;
    let removed = if args.unused {
        uninstall_unused(&settings).await?
    } else {
        engine::open(&settings)?.uninstall().await?
    };
    if removed.is_empty() && args.unused {
        say!("Every captured table is in use.");
    } else if removed.is_empty() {
        say!("The database contains nothing that Tidings installed.");
    }
    let mut output = Output::new(args.json);
    for name in &removed {
        output.line(&json!({ "removed": name }), &["removed", name])?;
    }
    Ok(())
}
