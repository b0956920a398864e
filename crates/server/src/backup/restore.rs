//! `tidings restore`: replaces the embedded stores with the contents of a backup.
//!
//! The backup is verified, unpacked into `.tidings/restoring` and opened there. Only then is the
//! existing data moved aside; it is never deleted. The data directory can be a mount point, so its
//! entries are moved one by one. A server refuses to start while `.tidings/restoring` exists, and
//! an interrupted restore is repeated from the beginning.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Args;
use commands::stderr::say;
use jiff::Timestamp;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use storage::{Disk, Storage};

use super::archive::{DATA_DIR, DATABASE_FILE, Verified, parent};
use super::{
    PRIVATE_DIR, PROTECTED_FILE, StoreFlags, TOKENS_FILE, file_name_time, sqlite_path, staging,
};
use crate::config::Settings;
use crate::holder::Holder;

const LOCK_FILE: &str = ".tidings/lock";
const STAGING_DIR: &str = ".tidings/restoring";
/// Followed by the time of the restore.
const REPLACED_PREFIX: &str = ".tidings/replaced-";
/// The files of a SQLite database. A leftover log would be applied to the restored file.
const DATABASE_SUFFIXES: [&str; 4] = ["", "-wal", "-shm", "-journal"];

/// Arguments of `tidings restore`.
#[derive(Args, Debug)]
pub(crate) struct RestoreArgs {
    /// A file that `tidings backup` wrote.
    file: PathBuf,
    #[command(flatten)]
    stores: StoreFlags,
    /// Move existing data aside instead of refusing to restore. Nothing is deleted.
    #[arg(long)]
    force: bool,
    /// Only verify the file.
    #[arg(long, conflicts_with = "force")]
    check: bool,
}

/// Fails if the data directory may be partly restored.
pub(crate) fn check_no_restore(settings: &Settings) -> anyhow::Result<()> {
    ensure!(
        !settings.data.join(STAGING_DIR).exists(),
        "a restore into {} is running or was interrupted; wait for it, or repeat `tidings restore`",
        settings.data.display()
    );
    Ok(())
}

pub(crate) fn restore(args: &RestoreArgs) -> anyhow::Result<()> {
    let mut archive = Verified::open(&args.file)?;
    if args.check {
        say!("The backup of {} is intact.", archive.created);
        return Ok(());
    }
    let settings = args.stores.settings()?;
    let target = Target::new(args, &settings, &archive)?;
    target.check(args.force)?;
    settings.create_private_dir()?;
    let disk = Disk::open(&settings.data)?;
    let _lock = disk.lock(Path::new(LOCK_FILE))?;
    let staged = settings.data.join(STAGING_DIR);
    let was_interrupted = staged.exists();
    let documents = stage(&mut archive, &staged, target.database).inspect_err(|_| {
        if !was_interrupted {
            let _ = fs::remove_dir_all(&staged);
        }
    })?;
    target
        .replace(&disk)
        .context("the restore is incomplete; correct the cause and repeat it with `--force`")?;
    commands::owner::warn_if_different(&settings.data);
    say!(
        "Restored the backup of {} to {} ({documents} documents){}.",
        archive.created,
        settings.data.display(),
        (target.database).map_or_else(String::new, |it| format!(" and {}", it.display()))
    );
    say!("Every store has a new epoch, so subscribers that missed changes receive a gap.");
    Ok(())
}

/// Unpacks and prepares the stores in `dir`. Returns the number of documents.
fn stage(archive: &mut Verified, dir: &Path, database: Option<&Path>) -> anyhow::Result<usize> {
    let data = dir.join(DATA_DIR);
    // `dir` itself stays, because it marks an earlier attempt that may have moved data.
    if data.exists() {
        fs::remove_dir_all(&data)?;
    }
    fs::create_dir_all(&data).with_context(|| format!("create {}", data.display()))?;
    for suffix in DATABASE_SUFFIXES {
        let _ = fs::remove_file(with_suffix(&dir.join(DATABASE_FILE), suffix));
    }
    archive.unpack(dir, database.is_some())?;
    if let Some(path) = database {
        sqlite::reset_history(&dir.join(DATABASE_FILE)).context("restore the database")?;
        let is_writable = fs::create_dir_all(parent(path))
            .and_then(|()| tempfile::tempfile_in(parent(path)).map(drop));
        is_writable.with_context(|| format!("create {}", path.display()))?;
    }
    let documents = staging::start_epochs(&data)?;
    sync_file_system(dir)?;
    Ok(documents)
}

/// Where a backup is restored to.
struct Target<'a> {
    settings: &'a Settings,
    database: Option<&'a Path>,
    /// Files that stay even if they are in the data directory, as canonical paths.
    kept: Vec<PathBuf>,
    /// Makes the names of replaced files unique.
    time: String,
}

impl<'a> Target<'a> {
    fn new(args: &RestoreArgs, settings: &'a Settings, archive: &Verified) -> anyhow::Result<Self> {
        let configured = sqlite_path(settings);
        let is_wanted = archive.has_database && !args.stores.skip_database;
        ensure!(
            configured.is_some() || !is_wanted,
            "the backup contains a SQLite database; choose its path with `--database sqlite:PATH`, \
             or pass `--skip-database`"
        );
        let named = [
            &settings.file,
            &settings.tokens,
            &settings.protected,
            &settings.certificate,
            &settings.certificate_key,
        ];
        let kept = (named.into_iter().flatten().cloned())
            .chain(configured.into_iter().flat_map(database_files))
            .chain([args.file.clone(), settings.data.join("lost+found")]);
        Ok(Self {
            settings,
            database: configured.filter(|_| is_wanted),
            kept: kept.filter_map(|path| path.canonicalize().ok()).collect(),
            time: file_name_time(Timestamp::now()),
        })
    }

    /// Fails if a server is running or, without `force`, if there is data. Changes nothing.
    fn check(&self, force: bool) -> anyhow::Result<()> {
        let data = &self.settings.data;
        documents::check_ancestors(data)?;
        let user = match Holder::of(&data.join(LOCK_FILE))? {
            Holder::Nobody => None,
            Holder::Process(pid) => Some(format!("process {pid}")),
            Holder::Unnamed => Some("another process".to_owned()),
        };
        if let Some(user) = user {
            bail!(
                "{} is in use by {user}; stop the server, or restore to another `--data` directory",
                data.display()
            );
        }
        ensure!(
            force || self.existing()?.is_empty(),
            "{} is not empty; choose another directory with `--data`, or move its contents aside \
             with `--force`",
            data.display()
        );
        if let Some(file) = self.database.into_iter().flat_map(database_files).next() {
            ensure!(
                force,
                "{} exists; choose another path with `--database`, keep it with \
                 `--skip-database`, or move it aside with `--force`",
                file.display()
            );
        }
        if let Some(path) = self.database.filter(|path| is_locked(path)) {
            bail!(
                "{} is in use; stop the programs that have it open, choose another path with \
                 `--database`, or keep it with `--skip-database`",
                path.display()
            );
        }
        let moved = self.existing()?.into_iter();
        for entry in moved.filter_map(|it| data.join(it).canonicalize().ok()) {
            if let Some(file) = self.kept.iter().find(|it| it.starts_with(&entry)) {
                bail!(
                    "{} would be moved aside with {}; move it out of the data directory first",
                    file.display(),
                    entry.display()
                );
            }
        }
        Ok(())
    }

    /// The entries of the data directory that a restore replaces.
    fn existing(&self) -> io::Result<Vec<PathBuf>> {
        let mut entries = entries(&self.settings.data)?;
        entries.retain(|entry| {
            let path = self.settings.data.join(entry).canonicalize();
            !path.is_ok_and(|path| self.kept.contains(&path))
        });
        Ok(entries)
    }

    fn replace(&self, disk: &Disk) -> anyhow::Result<()> {
        let data = &self.settings.data;
        let (existing, staged) = (self.existing()?, data.join(STAGING_DIR));
        if !existing.is_empty() {
            let aside = PathBuf::from(format!("{REPLACED_PREFIX}{}", self.time));
            fs::create_dir_all(data.join(&aside).join(PRIVATE_DIR))?;
            for entry in existing {
                let moved = disk.rename_new(&entry, &aside.join(&entry));
                moved.with_context(|| format!("move {} aside", entry.display()))?;
            }
            say!("Moved the previous data to {}.", data.join(aside).display());
        }
        for (name, configured) in [
            (PROTECTED_FILE, &self.settings.protected),
            (TOKENS_FILE, &self.settings.tokens),
        ] {
            if let Some(path) = configured {
                restore_configured(&staged.join(DATA_DIR).join(name), path)?;
            }
        }
        for entry in entries(&staged.join(DATA_DIR))? {
            let source = Path::new(STAGING_DIR).join(DATA_DIR).join(&entry);
            let is_configurable = [PROTECTED_FILE, TOKENS_FILE]
                .map(Path::new)
                .contains(&&*entry);
            match disk.rename_new(&source, &entry) {
                Err(_) if is_configurable && data.join(&entry).exists() => {}
                moved => moved.with_context(|| format!("move {} into place", entry.display()))?,
            }
        }
        if let Some(path) = self.database {
            self.replace_database(&staged.join(DATABASE_FILE), path)
                .with_context(|| format!("restore {}", path.display()))?;
        }
        sync_file_system(data)?;
        fs::remove_dir_all(staged)?;
        Ok(disk.sync_dir(Path::new(PRIVATE_DIR))?)
    }

    fn replace_database(&self, restored: &Path, path: &Path) -> io::Result<()> {
        // The application may open the file by the name that a link leads to.
        let path = &path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let copy = copy_beside(restored, path)?;
        let aside = with_suffix(path, format!(".replaced-{}", self.time));
        for suffix in DATABASE_SUFFIXES {
            match fs::rename(with_suffix(path, suffix), with_suffix(&aside, suffix)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                moved => moved?,
            }
        }
        if aside.exists() {
            say!("Moved the previous database to {}.", aside.display());
        }
        install(copy, path)
    }
}

/// True if another process has a lock on the SQLite database. In WAL mode, every connection does.
fn is_locked(database: &Path) -> bool {
    let file = File::options().write(true).open(database);
    let locked = file.map(|it| fcntl_lock(it, FlockOperation::NonBlockingLockExclusive));
    matches!(locked, Ok(Err(Errno::AGAIN | Errno::ACCESS)))
}

/// Writes a file that the configuration names, unless it exists: other nodes may share it.
fn restore_configured(restored: &Path, path: &Path) -> anyhow::Result<()> {
    let (Ok(bytes), name) = (fs::read(restored), path.display()) else {
        return Ok(());
    };
    if !path.exists() {
        let installed = copy_beside(restored, path).and_then(|copy| install(copy, path));
        installed.with_context(|| format!("restore {name}"))?;
    } else if fs::read(path).ok() != Some(bytes) {
        say!("warning: kept {name}, which differs from the backup's copy in .tidings");
    }
    Ok(())
}

/// The entries of the data directory `root` and of its private directory, relative to `root`,
/// except those that belong to a restore.
fn entries(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for dir in ["", PRIVATE_DIR].map(Path::new) {
        match fs::read_dir(root.join(dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            listed => {
                for entry in listed? {
                    found.push(dir.join(entry?.file_name()));
                }
            }
        }
    }
    let own = [PRIVATE_DIR, LOCK_FILE, STAGING_DIR].map(Path::new);
    found.retain(|it| !own.contains(&&**it) && !it.to_string_lossy().starts_with(REPLACED_PREFIX));
    Ok(found)
}

/// The files of the database at `path` that exist.
fn database_files(path: &Path) -> impl Iterator<Item = PathBuf> {
    let files = DATABASE_SUFFIXES.map(|suffix| with_suffix(path, suffix));
    files.into_iter().filter(|file| file.exists())
}

fn with_suffix(path: &Path, suffix: impl AsRef<OsStr>) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(suffix);
    name.into()
}

/// Copies `source` durably to a temporary file in the directory of `path`.
fn copy_beside(source: &Path, path: &Path) -> io::Result<tempfile::NamedTempFile> {
    fs::create_dir_all(parent(path))?;
    let copy = tempfile::NamedTempFile::new_in(parent(path))?;
    fs::copy(source, copy.path())?;
    copy.as_file().sync_all()?;
    Ok(copy)
}

fn install(copy: tempfile::NamedTempFile, path: &Path) -> io::Result<()> {
    copy.persist(path)?;
    File::open(parent(path))?.sync_all()
}

/// Much faster than syncing each of many small files.
fn sync_file_system(dir: &Path) -> io::Result<()> {
    let dir = File::open(dir)?;
    #[cfg(target_os = "linux")]
    rustix::fs::syncfs(&dir)?;
    #[cfg(not(target_os = "linux"))]
    rustix::fs::sync();
    dir.sync_all()
}
