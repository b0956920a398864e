//! How a version gets to disk: the steps of a publish from the bytes to the acknowledgement.
//!
//! 1. The body is written to a temporary file; the link is made as a temporary one, so that
//!    whatever can fail for want of space fails before the commit.
//! 2. The file is moved to `versions/NAME/vN`, which nothing else may have; then it and that
//!    directory are synced. A record can therefore never name a version that a power cut takes
//!    away. Syncing after the move lets the file system make bytes and name durable in one go; what
//!    a power cut leaves of the file before that is proved by nothing.
//! 3. The commit: the right is asked again, the record gets its seq and is made durable.
//! 4. The link is moved.
//! 5. Index and feed, in the order of the commits.
//! 6. The link's directory is synced, for those who read the tree without us; then the writer is
//!    answered. Until then the record answers for the link.
//!
//! A small version is *logged*: its record holds the whole file, and the syncs of 2 and 6 are left
//! to [`crate::write_back`]. Its publish waits for the journal's sync alone. The file is
//! written in place, since no link leads to it yet.
//!
//! A failure before 3 leaves nothing; one after 3 takes the commit back and leaves nothing. A kill
//! before 3 leaves a file that nothing proves, which the next opening sets aside; after 3 the
//! record proves it, and the next opening moves the link and tells the change.

use std::io;
use std::path::{Path, PathBuf};

use storage::{Kind, Mode, Storage, UnixNanos};
use wire::{Cursor, DocPath, Seq};

use crate::commit::{Committed, Effect};
use crate::dirs::DirError;
use crate::draft::DraftOptions;
use crate::file_store::Parts;
use crate::index::{Collision, Description, Reservation, Standing, VersionEntry};
use crate::layout::{self, Hidden, LinkTarget, Place, VERSIONS_DIR};
use crate::record::{LoggedFile, WriteKind, WriteRecord};
use crate::temp::Temp;
use crate::undo::Undo;
use crate::version_file::{self, Composed};
use crate::write_back::LOGGED_BYTES_MAX;
use crate::{Change, Op, PublisherMetadata, StillAllowed, WriteError, retention};

/// How often a writer makes a directory again that a failing neighbour removed under its hands.
const ATTEMPTS_MAX: usize = 8;

/// A version that is to be made.
#[derive(Debug)]
pub(crate) struct Landing<'a> {
    pub(crate) op: Op,
    pub(crate) path: &'a DocPath,
    pub(crate) body: &'a [u8],
    pub(crate) metadata: &'a PublisherMetadata,
    /// The number of the new version.
    pub(crate) number: u64,
    /// Keep so many versions, the new one included.
    pub(crate) retention: Option<u64>,
    pub(crate) options: DraftOptions,
    /// A flat file bears the document's name and is what the body was read from.
    pub(crate) adopts_flat: bool,
    /// The current version and the document's standing.
    pub(crate) before: Option<(VersionEntry, Standing)>,
}

/// A version that was made.
#[derive(Debug)]
pub(crate) struct Landed {
    pub(crate) entry: VersionEntry,
    /// Where it was told.
    pub(crate) cursor: Cursor,
    /// Where the flat file lies that was adopted and that holds something else by now.
    pub(crate) kept: Option<PathBuf>,
}

impl Landing<'_> {
    /// The version that the link leads to so far.
    fn linked(&self) -> Option<u64> {
        match &self.before {
            Some((current, Standing::Archived | Standing::Live)) => Some(current.number),
            Some((_, Standing::Unlinked)) | None => None,
        }
    }

    fn kept_from(&self) -> u64 {
        retention::kept_from(self.number, self.retention)
    }

    pub(crate) fn compose(&self) -> Composed {
        let previous = self.before.as_ref().map(|(current, _)| current.file_hash);
        Composed::new(self.number, previous, self.metadata, self.body)
    }

    fn record(&self, composed: &Composed) -> WriteRecord {
        WriteRecord {
            change: Change {
                op: self.op,
                path: self.path.clone(),
                composed_path: self.path.composed(),
                version: self.number,
                hash: composed.content_hash,
                agent: self
                    .metadata
                    .get("agent")
                    .map(|agent| agent.as_str().into()),
            },
            file_hash: composed.file_hash,
            archived: false,
            kind: match self.adopts_flat {
                true => WriteKind::Import,
                false => WriteKind::Version,
            },
            kept_from: self.kept_from(),
            told: Seq::ZERO,
        }
    }
}

/// A version whose file is in place and that is not published yet. Dropping it undoes the write,
/// so its [`Committed`] must be dropped first.
#[derive(Debug)]
pub(crate) struct Staged<'a> {
    parts: &'a Parts,
    landing: Landing<'a>,
    place: Place,
    composed: Composed,
    description: Description,
    entry: VersionEntry,
    is_logged: bool,
    link: Temp,
    undo: Undo<'a>,
    _reservation: Reservation,
}

impl Staged<'_> {
    /// Returns what step 3 commits.
    pub(crate) fn record(&self) -> (WriteRecord, Option<LoggedFile<'_>>) {
        let logged = self.is_logged.then_some(LoggedFile {
            modified: self.entry.stamp.modified,
            bytes: &self.composed.bytes,
        });
        (self.landing.record(&self.composed), logged)
    }

    /// Moves the link (step 4), and returns the change to the index.
    pub(crate) fn move_link(&mut self, committed: &Committed<'_>) -> io::Result<Effect> {
        self.undo.moved_link(&self.place, self.landing.linked());
        self.link.move_over(&self.place.link())?;
        let (path, number) = (self.landing.path, self.entry.number);
        match self.is_logged {
            true => self.parts.write_back.push(committed.seq(), path, number),
            false => committed.owe(&self.place.dir),
        }
        Ok(Effect::Version(
            self.entry.clone(),
            self.description.clone(),
        ))
    }

    /// Keeps the files once the change is published.
    pub(crate) fn keep(&mut self) {
        self.undo.keep();
    }
}

impl Parts {
    /// Makes the version durable, readable and told. The caller holds the path's lock.
    pub(crate) fn land(
        &self,
        landing: Landing<'_>,
        still_allowed: StillAllowed<'_>,
    ) -> Result<Landed, WriteError> {
        let (path, body, kept_from) = (landing.path, landing.body, landing.kept_from());
        let composed = landing.compose();
        let is_logged = self.can_log(&landing, &composed);
        let mut staged = self.stage(landing, composed, is_logged)?;
        let (record, logged) = staged.record();
        let committed = self.committer.begin(record, logged, still_allowed)?;
        // From here on `committed` is dropped before `staged`: first the record is taken back.
        let flat = match staged.landing.adopts_flat {
            true => Some(self.move_flat(&staged.place, staged.entry.number, &mut staged.undo)?),
            false => None,
        };
        let effect = staged.move_link(&committed)?;
        let cursor = committed.tell(effect)?;
        staged.keep();
        if !is_logged && let Err(error) = self.committer.pay(&*self.storage, &staged.place.dir) {
            tracing::warn!(%path, %error, "directory sync failed after commit");
        }
        if kept_from > 1 {
            self.retain(path, &staged.place, kept_from);
        }
        self.after_writes(1);
        let kept = flat.filter(|flat| !self.drop_copy(flat, body));
        Ok(Landed {
            entry: staged.entry,
            cursor,
            kept,
        })
    }

    /// A write that deletes other files syncs its own first. That also keeps content with a
    /// retention limit out of the journal. A copy syncs its own too, to make its time durable.
    pub(crate) fn can_log(&self, landing: &Landing<'_>, composed: &Composed) -> bool {
        composed.bytes.len() <= LOGGED_BYTES_MAX
            && landing.retention.is_none()
            && landing.options.modified.is_none()
            && !landing.adopts_flat
            && self.write_back.has_room()
    }

    /// Writes the version's file (steps 1 and 2). The caller holds the path's lock.
    pub(crate) fn stage<'a>(
        &'a self,
        landing: Landing<'a>,
        composed: Composed,
        is_logged: bool,
    ) -> Result<Staged<'a>, WriteError> {
        let reservation = {
            let _no_pruning = self.dirs.exclude_pruning();
            self.index().reserve_with(landing.path, landing.options)?
        };
        let place = Place::of(landing.path);
        self.check_link(&place, &landing)?;
        let description =
            Description::of(landing.path, landing.metadata.clone().into(), landing.body);
        let mut undo = Undo::new(self);
        let link = self.temps.link(&place.link_text(landing.number))?;
        let file = if is_logged {
            let create = |to: &Path| self.storage.create_new(to, Mode::Public);
            let file = self.place_version(create, &place, &landing, is_logged, &mut undo)?;
            file.write_at(0, &composed.bytes)?;
            file
        } else {
            let (mut temp, file) = self.temps.write_unsynced(&composed.bytes, Mode::Public)?;
            self.place_version(|to| temp.place(to), &place, &landing, is_logged, &mut undo)?;
            file
        };
        if let Some(time) = landing.options.modified {
            let nanos = i64::try_from(time.as_nanosecond()).map_err(io::Error::other)?;
            file.set_modified(UnixNanos::new(nanos))?;
            file.sync_all()?;
        }
        let entry = composed.entry(&*file)?;
        if !is_logged {
            file.sync_data()?;
            self.storage.sync_dir(&place.versions())?;
        }
        Ok(Staged {
            parts: self,
            landing,
            place,
            composed,
            description,
            entry,
            is_logged,
            link,
            undo,
            _reservation: reservation,
        })
    }

    /// Moves the flat file out of the link's way.
    fn move_flat(
        &self,
        place: &Place,
        number: u64,
        undo: &mut Undo<'_>,
    ) -> Result<PathBuf, WriteError> {
        let to = hide(&*self.storage, &place.link(), place, number, Hidden::Flat)?;
        undo.moved_flat(place, &to);
        Ok(to)
    }

    /// Removes a file that holds nothing but `body`; false if it holds something else or stays.
    fn drop_copy(&self, file: &Path, body: &[u8]) -> bool {
        holds(&*self.storage, file, body) && self.storage.remove_file(file).is_ok()
    }

    /// Gives the version's name to a file with `claim`, which must fail if the name is taken.
    fn place_version<T>(
        &self,
        mut claim: impl FnMut(&Path) -> io::Result<T>,
        place: &Place,
        landing: &Landing<'_>,
        is_logged: bool,
        undo: &mut Undo<'_>,
    ) -> Result<T, WriteError> {
        let number = landing.number;
        let mut attempts = 0;
        loop {
            attempts += 1;
            self.ensure_dirs(place, landing, is_logged, undo)?;
            match claim(&place.version(number)) {
                Ok(claimed) => {
                    undo.placed_version(place, number);
                    return Ok(claimed);
                }
                Err(error) if attempts == ATTEMPTS_MAX => return Err(error.into()),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    set_aside(&*self.storage, place, number)?;
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn ensure_dirs(
        &self,
        place: &Place,
        landing: &Landing<'_>,
        is_logged: bool,
        undo: &mut Undo<'_>,
    ) -> Result<(), WriteError> {
        let mut made = Vec::new();
        let has_document = landing.before.is_some();
        let is_known = |dir: &Path| {
            has_document && dir.file_name() == Some(place.name.as_ref())
                || dir.ends_with(VERSIONS_DIR)
                || layout::path_of(dir).is_some_and(|path| self.index().is_directory(&path))
        };
        let result = if is_logged {
            let shared = self.dirs.ensure(&place.shelf(), &is_known, &mut made);
            shared.and_then(|()| self.dirs.create(&place.versions(), &is_known, &mut made))
        } else {
            self.dirs.ensure(&place.versions(), &is_known, &mut made)
        };
        let is_reused = !has_document && !made.contains(&place.versions());
        undo.made_dirs(made);
        let result = result.and_then(|()| match is_reused {
            true => Ok(self.delete_stale_sidecar(place)?),
            false => Ok(()),
        });
        result.map_err(|error| match error {
            DirError::Taken(dir) => self.collision(&dir),
            DirError::Io(error) if error.kind() == io::ErrorKind::NotADirectory => {
                self.collision(&place.dir)
            }
            DirError::Io(error) => error.into(),
        })
    }

    /// A removal that failed may have left a sidecar, which would archive a new document.
    fn delete_stale_sidecar(&self, place: &Place) -> io::Result<()> {
        match self.storage.remove_file(&place.sidecar()) {
            Ok(()) => self.storage.sync_dir(&place.versions()),
            Err(error) if is_absent(&error) => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn collision(&self, dir: &Path) -> WriteError {
        WriteError::Collision {
            path: layout::path_of(dir).unwrap_or_else(DocPath::root),
        }
    }

    /// Looks at what bears the document's name: its own link, nothing, or something in the way.
    fn check_link(&self, place: &Place, landing: &Landing<'_>) -> Result<(), WriteError> {
        let link = place.link();
        let path = landing.path;
        let kind = match self.storage.stat(&link) {
            Ok(stat) => stat.kind,
            Err(error) if is_absent(&error) => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        match kind {
            Kind::File if landing.adopts_flat => Ok(()),
            Kind::File => Err(WriteError::FlatFile { path: path.clone() }),
            Kind::Dir | Kind::Other => Err(WriteError::Collision { path: path.clone() }),
            Kind::Symlink => {
                let text = self.storage.read_link(&link)?;
                match place.parse_link(&text) {
                    LinkTarget::Version(_) => Ok(()),
                    LinkTarget::OldVersion(_) | LinkTarget::Foreign => {
                        Err(foreign_link(path, &text))
                    }
                }
            }
        }
    }

    /// Removes the versions below `kept_from`, oldest first. One that can't be removed stays, and
    /// so do those after it: what is left is always an unbroken tail.
    fn retain(&self, path: &DocPath, place: &Place, kept_from: u64) {
        let old: Vec<u64> = {
            let index = self.index();
            let document = index.document(path);
            document
                .into_iter()
                .flat_map(|document| document.versions())
                .map(|version| version.number)
                .take_while(|number| *number < kept_from)
                .collect()
        };
        let mut removed = Vec::new();
        for number in old {
            match self.storage.remove_file(&place.version(number)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    tracing::warn!(%path, number, %error, "cannot delete old version");
                    break;
                }
                Ok(()) | Err(_) => removed.push(number),
            }
        }
        if let Err(error) = self.storage.sync_dir(&place.versions()) {
            tracing::warn!(%path, %error, "sync failed; deleted versions may reappear on a crash");
        }
        let mut index = self.index_mut();
        for number in removed {
            index.remove_version(path, number, None);
        }
    }
}

/// Moves the flat file out of the link's way, as an import that was killed would have, and removes
/// it if `version` has its bytes.
pub(crate) fn adopt_flat(storage: &dyn Storage, place: &Place, number: u64) -> io::Result<()> {
    let flat = hide(storage, &place.link(), place, number, Hidden::Flat)?;
    let stored = version_file::read(storage, &place.version(number), number)?;
    if holds(storage, &flat, &stored.body) {
        storage.remove_file(&flat)?;
    }
    Ok(())
}

/// True if the file's bytes are these.
fn holds(storage: &dyn Storage, file: &Path, bytes: &[u8]) -> bool {
    let read = storage
        .open(file)
        .and_then(|file| file.read_all(bytes.len() as u64));
    read.is_ok_and(|read| read == bytes)
}

/// Gives what lies at a version's name a hidden one beside it, which it tells.
pub(crate) fn set_aside(storage: &dyn Storage, place: &Place, number: u64) -> io::Result<PathBuf> {
    let to = quarantine(storage, place, number)?;
    let from = place.version(number);
    tracing::warn!(from = %from.display(), to = %to.display(), "stray file quarantined");
    Ok(to)
}

/// Like [`set_aside`], but leaves logging to the caller.
pub(crate) fn quarantine(storage: &dyn Storage, place: &Place, number: u64) -> io::Result<PathBuf> {
    hide(
        storage,
        &place.version(number),
        place,
        number,
        Hidden::Aside,
    )
}

/// Moves a file to a hidden name beside the versions; it overwrites nothing.
fn hide(
    storage: &dyn Storage,
    from: &Path,
    place: &Place,
    number: u64,
    why: Hidden,
) -> io::Result<PathBuf> {
    const NAMES_MAX: u32 = 1000;
    for attempt in 0..NAMES_MAX {
        let to = place.hidden(number, why, attempt);
        match storage.rename_new(from, &to) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            result => return result.map(|()| to),
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Why a link that isn't ours refuses a write. Where the file system ignores case, it is the link
/// of the document whose name it takes for this one.
fn foreign_link(path: &DocPath, text: &Path) -> WriteError {
    let other = text
        .strip_prefix(VERSIONS_DIR)
        .ok()
        .and_then(|rest| rest.parent()?.to_str())
        .and_then(|name| path.parent()?.child(name).ok());
    match other {
        Some(path) => WriteError::Collision { path },
        None => WriteError::NotFound,
    }
}

/// True if the name, or a directory on the way to it, doesn't exist.
pub(crate) fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory
    )
}

impl From<Collision> for WriteError {
    fn from(collision: Collision) -> Self {
        let path = collision.path();
        match collision {
            Collision::OtherSpelling { .. } => Self::OtherSpelling { path },
            _ => Self::Collision { path },
        }
    }
}
