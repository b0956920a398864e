//! `tidings dev`: notices when the configuration file is saved, and keeps the types current.
//!
//! The file's contents are polled, which also works with editors that save by renaming, with
//! symbolic links, and with the shared folders of containers.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Args;
use commands::terminal::printable;
use database::CaptureMode;
use futures_util::FutureExt;
use rows::Rows;

use super::{FrontFlags, ServeArgs};
use crate::config::{DEFAULT_FILE, Flag, Settings};
use crate::{command, engine};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A failed reload is tried again, since the migration that it needs may run after the save.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Arguments of `tidings dev`.
#[derive(Args, Debug)]
pub(crate) struct DevArgs {
    /// Keep the output of `tidings types` in this file, such as src/queries.ts.
    #[arg(long, value_name = "FILE", value_parser = parse_types)]
    types: Option<PathBuf>,
    #[command(flatten)]
    serve: ServeArgs,
}

/// The file is overwritten, so a slip must not name the configuration or the database.
fn parse_types(text: &str) -> anyhow::Result<PathBuf> {
    let path = PathBuf::from(crate::config::value::path(text));
    let extension = path.extension().and_then(|extension| extension.to_str());
    ensure!(
        matches!(extension, Some("ts" | "mts" | "cts" | "tsx")),
        "expected a TypeScript file, such as src/queries.ts"
    );
    Ok(path)
}

/// Runs a development server until it is stopped.
pub(crate) fn run_dev(args: &DevArgs) -> anyhow::Result<()> {
    let mode = args.serve.dev.is_none().then_some("true");
    let flags = || vec![Flag::new("--dev", "serve.dev", mode)];
    let watcher = Watcher {
        types: args.types.clone(),
        contents: None,
    };
    super::run_with(&args.serve, &FrontFlags::default(), &flags, Some(watcher))
}

/// Keeps the server's keys out of the application's repository, where `tidings dev` usually runs.
pub(super) fn ignore_in_git(settings: &Settings) {
    let path = settings.private_dir().join(".gitignore");
    if settings.private_dir().is_dir()
        && !path.exists()
        && let Err(error) = std::fs::write(&path, "*\n")
    {
        tracing::warn!("cannot write {}: {error}", path.display());
    }
}

/// Chooses polling if Postgres cannot stream, and returns the lines that explain it.
pub(super) fn fall_back_to_polling(settings: &mut Settings) -> Option<String> {
    // The start reports a database that cannot be reached.
    let reasons = engine::block_on(engine::reasons_to_poll(settings)).ok()?;
    if reasons.is_empty() {
        return None;
    }
    settings.query_limits.database.capture = CaptureMode::Poll;
    let reasons = Vec::from_iter(reasons.iter().map(|reason| printable(reason)));
    Some(format!(
        "warning: results are {}, because logical replication is not available:\n  - {}\n\
         To stream, run the script from `tidings doctor --sql`, and start again.\n\
         `tidings serve` does not fall back: it needs that, or `database.capture = \"poll\"`.\n\n",
        settings.polling()?,
        reasons.join("\n  - ")
    ))
}

pub(super) struct Watcher {
    types: Option<PathBuf>,
    /// The configuration file, when it last caused a reload.
    contents: Option<Vec<u8>>,
}

impl Watcher {
    /// Keeps the types current until a reload is due. Cancel-safe.
    pub(super) async fn next(&mut self, running: &Settings, rows: Option<&Rows>, has_failed: bool) {
        let path = running
            .file
            .as_deref()
            .unwrap_or_else(|| Path::new(DEFAULT_FILE));
        let began = Instant::now();
        let mut replanned = rows.map(|rows| Box::pin(rows.replanned()));
        self.update_types(running, rows);
        let mut previous = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            if replanned
                .as_mut()
                .and_then(FutureExt::now_or_never)
                .is_some()
            {
                replanned = rows.map(|rows| Box::pin(rows.replanned()));
                self.update_types(running, rows);
            }
            let contents = path.is_file().then(|| std::fs::read(path).ok()).flatten();
            let is_due =
                contents != self.contents || has_failed && began.elapsed() >= RETRY_INTERVAL;
            // Two equal reads show that the editor has finished writing.
            if is_due && contents.is_some() && contents == previous {
                self.contents = contents;
                return;
            }
            previous = contents;
        }
    }

    fn update_types(&self, running: &Settings, rows: Option<&Rows>) {
        // There is no manifest before the database has been reached.
        if let Some(path) = &self.types
            && let Ok(manifest) = rows.map(Rows::manifest).transpose()
            && let Err(error) =
                command::typescript(manifest, running).and_then(|module| write(path, &module))
        {
            tracing::error!("cannot write the types to {}: {error:#}", path.display());
        }
    }
}

/// Leaves an unchanged file alone, so that a bundler does not reload the page.
fn write(path: &Path, module: &str) -> anyhow::Result<()> {
    if std::fs::read(path).is_ok_and(|bytes| bytes == module.as_bytes()) {
        return Ok(());
    }
    std::fs::create_dir_all(path.parent().context("it is not a file")?)?;
    let temporary = path.with_extension("tidings-tmp");
    std::fs::write(&temporary, module)?;
    std::fs::rename(&temporary, path)?;
    tracing::info!("wrote the types to {}", path.display());
    Ok(())
}
