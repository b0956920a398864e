//! `tidings backup`: copies the embedded stores into one file, whether or not a server is running.
//!
//! It takes no lock and needs nothing from the server. Each store is copied as of one moment during
//! the backup, so the file has every write that was acknowledged before the command started.

mod archive;
mod restore;
mod staging;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use bytesize::ByteSize;
use clap::Args;
use commands::stderr::{self, say};
use documents::{Backup, BackupEntry};
use events::EventLog;
use jiff::Timestamp;
use storage::{Disk, Mode};

use crate::config::{ConfigError, DatabaseUrl, FileFlags, Flag, Settings};
use archive::Writer;
pub(crate) use restore::{RestoreArgs, check_no_restore, restore};
pub(crate) use staging::restart_histories;

const PRIVATE_DIR: &str = ".tidings";
const TOKENS_FILE: &str = ".tidings/tokens.toml";
const PROTECTED_FILE: &str = ".tidings/closed.toml";
pub(crate) const IDEMPOTENCY_DIR: &str = ".tidings/idempotency";
const HOLDS_DIR: &str = ".tidings/holds";
pub(crate) const STREAMS_DIR: &str = ".tidings/streams";

/// The journals whose sequence numbers are cursors, and which need a new epoch after a restore.
pub(crate) const HISTORY_DIRS: [&str; 4] = [
    HOLDS_DIR,
    ".tidings/channels",
    STREAMS_DIR,
    ".tidings/pusher",
];

/// Arguments of `tidings backup`.
#[derive(Args, Debug)]
pub(crate) struct BackupArgs {
    /// The file to write. An earlier backup of that name is replaced.
    file: PathBuf,
    #[command(flatten)]
    stores: StoreFlags,
}

/// The flags that select the stores.
#[derive(Args, Debug)]
struct StoreFlags {
    #[command(flatten)]
    files: FileFlags,
    /// SQLite database, such as sqlite:app.db [default: database.url].
    #[arg(long, value_name = "URL")]
    database: Option<String>,
    /// Leave out the SQLite database.
    #[arg(long, conflicts_with = "database")]
    skip_database: bool,
}

impl StoreFlags {
    fn settings(&self) -> Result<Settings, ConfigError> {
        let flags = [Flag::database(self.database.as_deref())];
        let settings = Settings::load(&self.files, &flags, std::env::vars_os())?;
        settings.check_data_dir()?;
        Ok(settings)
    }
}

pub(crate) fn backup(args: &BackupArgs) -> anyhow::Result<()> {
    let settings = args.stores.settings()?;
    ensure!(
        !settings.bus.is_enabled(),
        "a node of a cluster has only caches; back up NATS, the bucket and Postgres with their own \
         tools, or pass the `--config` of the single server"
    );
    check_data_exists(&settings)?;
    let mut archive = Writer::create(&args.file)?;
    // Before the documents: the stored response of a write that is missing would hide its loss.
    let disk = Disk::open(&settings.data)?;
    copy_journal(&disk, IDEMPOTENCY_DIR, &mut archive)?;
    copy_webhooks(&settings, &mut archive)?;
    let documents = copy_documents(&settings, &mut archive).context("back up the documents")?;
    copy_events(&settings, &disk, &mut archive).context("back up the event log")?;
    for dir in HISTORY_DIRS {
        copy_journal(&disk, dir, &mut archive)?;
    }
    copy_credentials(&settings, &mut archive)?;
    let mut contents = format!("{} ({documents} documents)", settings.data.display());
    if let Some(path) = sqlite_path(&settings).filter(|_| !args.stores.skip_database) {
        let copy = tempfile::tempdir_in(archive::parent(&args.file))?;
        let (copy, timeout) = (
            copy.path().join("db"),
            settings.query_limits.database.timeout,
        );
        sqlite::backup(path, &copy, timeout).context("back up the database")?;
        archive.add_database(&copy, &path.metadata()?)?;
        contents += &format!(" and {}", path.display());
    }
    let size = ByteSize(archive.finish()?);
    say!("Backed up {contents} to {}: {size}.", args.file.display());
    for service in external_stores(&settings) {
        say!(
            "warning: the data in {service} is not included; back it up with that service's tools"
        );
    }
    Ok(())
}

/// Fails unless a server has used the data directory, and no restore is changing it.
pub(crate) fn check_data_exists(settings: &Settings) -> anyhow::Result<()> {
    ensure!(
        settings.private_dir().is_dir(),
        "{} is not a data directory; pass the server's `--data` or `--config`",
        settings.data.display()
    );
    check_no_restore(settings)
}

/// The configured database, if it is a SQLite file.
pub(crate) fn sqlite_path(settings: &Settings) -> Option<&Path> {
    match settings.database() {
        Ok(DatabaseUrl::Sqlite(path)) => Some(path),
        _ => None,
    }
}

fn external_stores(settings: &Settings) -> impl Iterator<Item = &'static str> {
    let is_postgres = matches!(settings.database(), Ok(DatabaseUrl::Postgres(_)));
    let is_mysql = matches!(settings.database(), Ok(DatabaseUrl::Mysql(_)));
    let is_set = |key| settings.configured.contains(key);
    [
        is_mysql.then_some("MySQL"),
        is_postgres.then_some("Postgres"),
        is_set("documents.store").then_some("the bucket"),
    ]
    .into_iter()
    .flatten()
}

fn copy_documents(settings: &Settings, archive: &mut Writer) -> anyhow::Result<usize> {
    let backup = Backup::take(&settings.data)?;
    let mut report = stderr::reporter("Copying documents");
    backup.copy(
        &mut |entry| match entry {
            BackupEntry::File(path, bytes, _) if path.starts_with(PRIVATE_DIR) => {
                archive.add_private(path, bytes)
            }
            BackupEntry::File(path, bytes, modified) => {
                archive.add_file(path, bytes, Mode::Public, modified)
            }
            BackupEntry::Link(path, target) => archive.add_link(path, target),
        },
        &mut |progress| report(progress.done as u64, progress.total as u64),
    )?;
    let is_foreign = |path: &&PathBuf| !path.to_string_lossy().ends_with(archive::PARTIAL_SUFFIX);
    let ignored: Vec<_> = backup.ignored().iter().filter(is_foreign).collect();
    if let Some(first) = ignored.first() {
        say!(
            "warning: files in the data directory that are not documents are left out: {}, such \
             as {}",
            ignored.len(),
            first.display()
        );
    }
    Ok(backup.document_count())
}

/// Leaves out the indexes, which a restore rebuilds.
fn copy_events(settings: &Settings, disk: &Disk, archive: &mut Writer) -> anyhow::Result<()> {
    let (root, dir) = (&settings.data, Path::new(EventLog::DIR));
    let layout = dir.join("layout.json");
    copy_file(&root.join(&layout), &layout, archive)?;
    let shards = (0..events::limits::SHARDS_MAX).map(|number| dir.join(number.to_string()));
    let (mut report, mut done) = (stderr::reporter("Copying events (MiB)"), 0);
    let shards: Vec<_> = shards.filter(|shard| root.join(shard).is_dir()).collect();
    let files = shards.iter().flat_map(|it| fs::read_dir(root.join(it)));
    let sizes = files.flatten().filter_map(|it| it.ok()?.metadata().ok());
    let total: u64 = sizes.map(|metadata| metadata.len()).sum();
    for shard in shards {
        journal::log::copy(disk, &shard, &mut |path, bytes| {
            done += bytes.len() as u64;
            report(done >> 20, total.max(done) >> 20);
            archive.add_private(path, bytes)
        })?;
        // After the segments, so that it has the epoch of each of their records.
        let epochs = shard.join("epochs.json");
        copy_file(&root.join(&epochs), &epochs, archive)?;
    }
    Ok(())
}

/// Comes before the sources, so that no cursor is ahead of its source's copy.
fn copy_webhooks(settings: &Settings, archive: &mut Writer) -> anyhow::Result<()> {
    let entries = match fs::read_dir(settings.data.join(webhooks::DIR)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.context("back up the webhooks")?,
    };
    for entry in entries {
        let path = Path::new(webhooks::DIR).join(entry?.file_name());
        // A file that is being written has an extension.
        if path.extension().is_none() {
            copy_file(&settings.data.join(&path), &path, archive)?;
        }
    }
    Ok(())
}

fn copy_journal(disk: &Disk, dir: &str, archive: &mut Writer) -> anyhow::Result<()> {
    let mut add = |path: &Path, bytes: &[u8]| archive.add_private(path, bytes);
    journal::copy(disk, Path::new(dir), &mut add).with_context(|| format!("back up {dir}"))
}

/// Copies the tokens before the protected paths, which `token add` writes first.
fn copy_credentials(settings: &Settings, archive: &mut Writer) -> anyhow::Result<()> {
    copy_file(&settings.tokens_path(), Path::new(TOKENS_FILE), archive)?;
    copy_file(&settings.closed_path(), Path::new(PROTECTED_FILE), archive)?;
    for name in ["cert.pem", "key.pem"] {
        let path = Path::new(PRIVATE_DIR).join(name);
        copy_file(&settings.data.join(&path), &path, archive)?;
    }
    Ok(())
}

/// Copies a file that is only ever replaced atomically, if it exists.
fn copy_file(source: &Path, name: &Path, archive: &mut Writer) -> anyhow::Result<()> {
    match fs::read(source) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        bytes => bytes.and_then(|bytes| archive.add_private(name, &bytes)),
    }
    .with_context(|| format!("back up {}", source.display()))
}

/// The time in a form that is valid in a file name.
fn file_name_time(time: Timestamp) -> String {
    time.strftime("%Y%m%dT%H%M%S%.3fZ").to_string()
}
