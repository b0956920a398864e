//! The database's files: which ones are open, and who else is using them.
//!
//! This module never opens the main file, because closing any descriptor of a file releases all of
//! the process's POSIX locks on it, including SQLite's.

use std::fs::{File, Metadata};
use std::ops::{Deref, DerefMut};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use database::Error;
use mutex::lock;
use rusqlite::Connection;
use rusqlite::config::DbConfig;
use rustix::process::{Flock, FlockType, fcntl_getlk};

use crate::connection::{cannot_open, connect};
use crate::error::Result;
use crate::wal::WalIndex;

/// The bytes of the `-shm` file that SQLite locks during reads, writes and checkpoints.
const WAL_LOCKS_START: u64 = 120;
const WAL_LOCKS_LENGTH: u64 = 8;

/// The device and inode, which change when a file is replaced.
type FileId = (u64, u64);

/// Opens connections, all to the same files.
///
/// The connections of a process share one mapping of the `-shm` file. If that file is removed, a
/// new connection would combine the old mapping with a new `-wal` file. So none is opened until
/// the old ones are closed.
///
/// SQLite itself removes both files when the last connection of any process closes. [`Files`] is
/// therefore valid only while one of ours is open, and they open and close under one lock.
#[derive(Debug)]
pub(crate) struct Connector {
    path: PathBuf,
    timeout: Duration,
    open: Arc<Mutex<Weak<Files>>>,
}

/// The files that some connections have open.
#[derive(Debug)]
pub(crate) struct Files {
    path: PathBuf,
    main_id: FileId,
    /// The `-wal` and `-shm` files.
    wal_paths: [PathBuf; 2],
    /// Set when they are first seen.
    wal_ids: OnceLock<[FileId; 2]>,
    /// Closed only after the connections.
    shm: OnceLock<Option<File>>,
}

/// A connection and its files.
#[derive(Debug)]
pub(crate) struct Handle {
    /// `None` only while it is dropped.
    parts: Option<(Connection, Arc<Files>)>,
    /// The connector's lock.
    open: Arc<Mutex<Weak<Files>>>,
}

impl Connector {
    pub(crate) fn new(path: PathBuf, timeout: Duration) -> Self {
        Self {
            path,
            timeout,
            open: Arc::default(),
        }
    }

    pub(crate) fn connect(&self) -> Result<Handle> {
        let mut open = lock(&self.open);
        let files = match open.upgrade() {
            Some(files) => files.check().map(|()| files)?,
            None => Arc::new(Files::at(&self.path)?),
        };
        *open = Arc::downgrade(&files);
        let connection = connect(&self.path, self.timeout)?;
        drop(open);
        let handle = Handle {
            parts: Some((connection, files)),
            open: Arc::clone(&self.open),
        };
        handle.files().share_with_group()?;
        handle.files().check()?;
        Ok(handle)
    }

    /// Returns `None` instead of waiting while a connection opens or closes.
    pub(crate) fn wal_index(&self) -> Option<WalIndex> {
        let open = self.open.try_lock().ok()?;
        let files = open.upgrade()?;
        files.wal_index()
    }
}

impl Files {
    fn at(path: &Path) -> Result<Self, Error> {
        let resolved = path
            .canonicalize()
            .map_err(|error| cannot_open(path, error))?;
        let sibling = |suffix: &str| {
            let mut name = resolved.clone().into_os_string();
            name.push(suffix);
            PathBuf::from(name)
        };
        Ok(Self {
            path: path.to_owned(),
            main_id: id(&metadata(path)?),
            wal_paths: ["-wal", "-shm"].map(sibling),
            wal_ids: OnceLock::new(),
            shm: OnceLock::new(),
        })
    }

    /// Fails if one of the files was removed or replaced.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let is_same_wal = match self.wal_paths.each_ref().map(|path| path.metadata()) {
            [Ok(wal), Ok(shm)] => {
                let ids = [id(&wal), id(&shm)];
                *self.wal_ids.get_or_init(|| ids) == ids
            }
            _ => self.wal_ids.get().is_none(),
        };
        if id(&metadata(&self.path)?) == self.main_id && is_same_wal {
            return Ok(());
        }
        Err(self.replaced())
    }

    pub(crate) fn replaced(&self) -> Error {
        let path = self.path.display();
        Error::Unavailable(format!("{path} was replaced or restored from a backup"))
    }

    /// True if another process is in a transaction, as far as the system reports.
    pub(crate) fn has_foreign_transaction(&self) -> bool {
        let locks = Flock {
            start: WAL_LOCKS_START,
            length: WAL_LOCKS_LENGTH,
            ..Flock::from(FlockType::WriteLock)
        };
        self.shm()
            .is_some_and(|shm| matches!(fcntl_getlk(shm, &locks), Ok(Some(_))))
    }

    /// Reads without a lock, so its values are only estimates.
    pub(crate) fn wal_index(&self) -> Option<WalIndex> {
        self.wal_ids.get()?;
        let mut index = WalIndex([0; _]);
        self.shm()?.read_exact_at(&mut index.0, 0).ok()?;
        Some(index)
    }

    fn shm(&self) -> Option<&File> {
        let open = || File::open(&self.wal_paths[1]).ok();
        self.shm.get_or_init(open).as_ref()
    }

    /// SQLite creates the `-wal` and `-shm` files with the database's mode, but with this process's
    /// group. An application that runs as another user needs the database's group.
    pub(crate) fn share_with_group(&self) -> Result<(), Error> {
        let main = metadata(&self.path)?;
        let user = rustix::process::geteuid().as_raw();
        let is_shared_by_group = main.mode() & 0o022 == 0o020;
        let needs_group = |file: Metadata| file.uid() == user && file.gid() != main.gid();
        for path in self.wal_paths.iter().filter(|_| is_shared_by_group) {
            if path.metadata().is_ok_and(needs_group) {
                std::os::unix::fs::chown(path, None, Some(main.gid())).map_err(|error| {
                    Error::Setup(format!(
                        "cannot give {} the database's group ({error}); run Tidings as a member of \
                         the group {}",
                        path.display(),
                        main.gid()
                    ))
                })?;
            }
        }
        Ok(())
    }
}

impl Handle {
    pub(crate) fn files(&self) -> &Arc<Files> {
        &self.parts.as_ref().expect("the handle is open").1
    }
}

impl Deref for Handle {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.parts.as_ref().expect("the handle is open").0
    }
}

impl DerefMut for Handle {
    fn deref_mut(&mut self) -> &mut Connection {
        &mut self.parts.as_mut().expect("the handle is open").0
    }
}

impl Drop for Handle {
    /// The last connection would copy its outdated log into a restored database.
    fn drop(&mut self) {
        if self.files().check().is_err() {
            let _ = self.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true);
        }
        let _open = lock(&self.open);
        self.parts = None;
    }
}

/// Fails if another program could have the database open under another name. It would have other
/// `-wal` and `-shm` files, and each program would overwrite the other's commits.
pub(crate) fn require_one_name(path: &Path) -> Result<(), Error> {
    let file = metadata(path)?;
    let problem = if !file.is_file() {
        return Ok(());
    } else if file.nlink() > 1 {
        "has several hard links; remove the others, or replace them with symbolic links"
    } else if is_mount_point(path) {
        "is mounted without its directory; mount the directory instead"
    } else {
        return Ok(());
    };
    Err(Error::Setup(format!(
        "{} {problem}. Programs that do not share its -wal and -shm files lose each other's \
         commits",
        path.display()
    )))
}

#[cfg(target_os = "linux")]
fn is_mount_point(path: &Path) -> bool {
    use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

    let status = statx(CWD, path, AtFlags::empty(), StatxFlags::empty());
    status.is_ok_and(|status| status.stx_attributes.contains(StatxAttributes::MOUNT_ROOT))
}

#[cfg(not(target_os = "linux"))]
const fn is_mount_point(_: &Path) -> bool {
    false
}

fn metadata(path: &Path) -> Result<Metadata, Error> {
    path.metadata().map_err(|error| cannot_open(path, error))
}

fn id(metadata: &Metadata) -> FileId {
    (metadata.dev(), metadata.ino())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closing_the_last_connection_is_not_a_replacement() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("app.db");
        let db = Connection::open(&path).unwrap();
        assert!(crate::install::try_enable_wal(&db, Duration::ZERO).unwrap());
        drop(db);
        let server = Connector::new(path.clone(), Duration::from_secs(30));
        let application = Connector::new(path, Duration::from_secs(30));
        std::thread::scope(|scope| {
            for connector in [&server, &server, &application] {
                scope.spawn(move || {
                    for _ in 0..300 {
                        connector.connect().unwrap();
                    }
                });
            }
        });
    }
}
