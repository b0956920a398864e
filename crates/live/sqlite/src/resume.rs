//! A [`ResumeStore`] in a private SQLite file.

use std::fmt::Display;
use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use database::{Error, ResumeId, ResumeStore, Saved};
use mutex::lock;
use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags, OptionalExtension};

const FORMAT_VERSION: i64 = 1;

/// `closed` orders the closed entries, and is NULL for an open one. `state.bytes` is the size of
/// all data, plus 64 bytes of overhead for each entry.
const SCHEMA: &str = "
CREATE TABLE state (watermark INTEGER, bytes INTEGER);
INSERT INTO state VALUES (0, 0);
CREATE TABLE entries (id BLOB PRIMARY KEY, until INTEGER, closed INTEGER, data BLOB);
CREATE INDEX entries_closed ON entries (closed);
CREATE TRIGGER added AFTER INSERT ON entries
BEGIN UPDATE state SET bytes = bytes + length(new.data) + 64; END;
CREATE TRIGGER removed AFTER DELETE ON entries
BEGIN UPDATE state SET bytes = bytes - length(old.data) - 64; END;";

const CLOSE_ALL: &str = "UPDATE entries
    SET until = max(until, (SELECT watermark FROM state)),
        closed = (SELECT coalesce(max(closed), 0) + 1 FROM entries)
    WHERE closed IS NULL";

const INSERT: &str = "INSERT INTO entries VALUES
    (?1, ?2, CASE WHEN NOT ?3 THEN (SELECT coalesce(max(closed), 0) + 1 FROM entries) END, ?4)";

/// Open entries are evicted only when no closed ones remain.
const EVICT_ONE: &str = "DELETE FROM entries WHERE (SELECT bytes FROM state) > ?1
    AND rowid = coalesce(
        (SELECT rowid FROM entries WHERE closed > 0 ORDER BY closed LIMIT 1),
        (SELECT min(rowid) FROM entries))";

const LOAD: &str = "SELECT data, until, closed IS NULL FROM entries WHERE id = ?1";

/// Returns what [`LOAD`] would after [`CLOSE_ALL`].
const LOAD_AS_CLOSED: &str = "SELECT data, iif(closed IS NULL, max(until, watermark), until), 0
    FROM entries, state, pragma_user_version WHERE id = ?1 AND user_version = 1";

/// The file that lets subscribers resume after a restart.
#[derive(Debug)]
pub struct ResumeFile {
    path: PathBuf,
    bytes_max: i64,
    db: Mutex<State>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Closed,
    /// The file cannot be written, but still has what an earlier process stored.
    ReadOnly(Connection),
    Writable(Connection),
}

impl ResumeFile {
    /// Its name in the private directory.
    pub const NAME: &str = "resume.db";

    /// The size limit that the server uses.
    pub const BYTES_MAX: u64 = 256 << 20;

    /// Opens or creates a store for `bytes_max` of entries. A file that is corrupt, or has an
    /// unknown format version, is replaced. On a full disk it is only read, until a save succeeds.
    pub fn open(path: &Path, bytes_max: u64) -> Result<Self, Error> {
        let file = Self {
            path: path.to_owned(),
            bytes_max: bytes_max.try_into().unwrap_or(i64::MAX),
            db: Mutex::default(),
        };
        // Any other cause, such as a missing permission, will not pass by itself.
        if let Err(error) = private_file().create(true).truncate(false).open(path)
            && !matches!(
                error.kind(),
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded
            )
        {
            return Err(file.error(error));
        }
        if let Err(error) = file.with_connection(|_| Ok(())) {
            tracing::warn!(%error, "cannot store resume data; subscribers may get snapshots");
        }
        Ok(file)
    }

    /// Runs `job`. Any access can be the first to find corruption, and then retries on a new file.
    fn with_connection<T>(
        &self,
        job: impl Fn(&mut Connection) -> rusqlite::Result<T>,
    ) -> Result<T, Error> {
        let attempt = |slot: &mut State| match slot {
            State::Writable(db) => job(db),
            State::Closed | State::ReadOnly(_) => {
                let mut db = connect(&self.path)?;
                let result = job(&mut db);
                *slot = State::Writable(db);
                result
            }
        };
        let mut slot = lock(&self.db);
        if !matches!(*slot, State::Writable(_)) {
            *slot = State::Closed;
            self.create()?;
        }
        let mut result = attempt(&mut slot);
        if let Err(error) = &result
            && let Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase | ErrorCode::Unknown) =
                error.sqlite_error_code()
        {
            tracing::warn!(
                path = %self.path.display(), %error,
                "replacing the unreadable resume file; resuming subscribers will get snapshots"
            );
            *slot = State::Closed;
            // SQLite discards the WAL of an empty database.
            fs::remove_file(&self.path).map_err(|error| self.error(error))?;
            self.create()?;
            result = attempt(&mut slot);
        }
        result.map_err(|error| self.error(error))
    }

    fn create(&self) -> Result<(), Error> {
        match private_file().create_new(true).open(&self.path) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(self.error(error)),
            _ => Ok(()),
        }
    }

    fn error(&self, cause: impl Display) -> Error {
        Error::Unavailable(format!(
            "cannot use the resume file {}: {cause}",
            self.path.display()
        ))
    }
}

/// SQLite gives the WAL the same permissions as the main file.
fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

/// Needs no space: in exclusive mode, SQLite keeps the WAL's index in memory.
fn connect_to_read(path: &Path) -> rusqlite::Result<Connection> {
    let db = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_WRITE)?;
    db.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    db.execute_batch("PRAGMA locking_mode = EXCLUSIVE")?;
    Ok(db)
}

fn find(db: &Connection, sql: &str, id: &ResumeId) -> rusqlite::Result<Option<Saved>> {
    let found = db
        .prepare_cached(sql)?
        .query_row([id], |row| row.try_into())
        .optional()?;
    Ok(found.map(|(data, until, is_open)| Saved {
        data,
        until,
        is_open,
    }))
}

fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let mut db = Connection::open(path)?;
    db.execute_batch("PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL")?;
    db.pragma_update(None, "journal_size_limit", 8 << 20)?;
    let transaction = db.transaction()?;
    match transaction.query_row("PRAGMA user_version", [], |row| row.get(0))? {
        0 => {
            transaction.execute_batch(SCHEMA)?;
            transaction.pragma_update(None, "user_version", FORMAT_VERSION)?;
        }
        FORMAT_VERSION => transaction.execute_batch(CLOSE_ALL)?,
        version => {
            let code = rusqlite::ffi::Error::new(rusqlite::ffi::SQLITE_NOTADB);
            let message = format!("unknown format version {version}");
            return Err(rusqlite::Error::SqliteFailure(code, Some(message)));
        }
    }
    transaction.commit()?;
    Ok(db)
}

impl ResumeStore for ResumeFile {
    fn save(&self, entries: &[(ResumeId, Option<Saved>)], watermark: u64) -> Result<(), Error> {
        self.with_connection(|db| {
            let db = db.transaction()?;
            db.prepare_cached("UPDATE state SET watermark = ?1")?
                .execute([watermark])?;
            for (id, saved) in entries {
                db.prepare_cached("DELETE FROM entries WHERE id = ?1")?
                    .execute([id])?;
                if let Some(Saved {
                    data,
                    until,
                    is_open,
                }) = saved
                {
                    db.prepare_cached(INSERT)?
                        .execute((id, until, is_open, data))?;
                }
            }
            while db.prepare_cached(EVICT_ONE)?.execute([self.bytes_max])? > 0 {}
            db.commit()
        })
    }

    fn load(&self, id: &ResumeId) -> Result<Option<Saved>, Error> {
        let mut slot = lock(&self.db);
        if matches!(*slot, State::Closed) {
            let db = connect_to_read(&self.path).map_err(|error| self.error(error))?;
            *slot = State::ReadOnly(db);
        }
        if let State::ReadOnly(db) = &*slot {
            return find(db, LOAD_AS_CLOSED, id).map_err(|error| self.error(error));
        }
        drop(slot);
        self.with_connection(|db| find(db, LOAD, id))
    }
}
