//! A consistent copy of a data directory's documents, taken while a server may be writing.
//!
//! The links are read first, which takes a while and sees each at a different time. The journal's
//! newer records are then applied on top, which gives the state of all documents at one commit.
//! Version files are immutable, so they can be read afterwards. The exception is a document whose
//! version is deleted by retention before it is read: the copy has a newer version of it.
//!
//! The copy has the checkpoint but no journal, so opening it always starts a new epoch.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use journal::Inspected;
use source::retention::Survey;
use storage::{Disk, Storage};
use wire::{Epoch, Seq};

use crate::index::Removed;
use crate::layout::{self, CHECKPOINT, JOURNAL_DIR, LinkTarget, OWN_DIR, Place, VERSIONS_DIR};
use crate::open::scan::{self, Names};
use crate::record::{Record, WriteKind, WriteRecord};
use crate::retention::Stored;
use crate::{OpenError, Progress, Retention, checkpoint, redo, version_file};

/// How often a read is repeated because the server deleted a file that it needed.
const ATTEMPTS_MAX: usize = 16;

/// A file or link of a [`Backup`]. Paths are relative to the data directory.
#[derive(Clone, Copy, Debug)]
pub enum BackupEntry<'a> {
    /// A regular file, its contents and its modification time.
    File(&'a Path, &'a [u8], Timestamp),
    /// A symbolic link and its target.
    Link(&'a Path, &'a Path),
}

type Visit<'a> = &'a mut dyn FnMut(BackupEntry<'_>) -> io::Result<()>;

/// The state of every document at one commit. Its methods block on the disk, and change nothing.
#[derive(Debug)]
pub struct Backup {
    disk: Disk,
    checkpoint: Option<File>,
    documents: BTreeMap<PathBuf, Document>,
    /// Version files that a power failure left only in the journal, by directory and number.
    logged: HashMap<PathBuf, BTreeMap<u64, File>>,
    ignored: Vec<PathBuf>,
}

#[derive(Debug)]
struct Document {
    place: Place,
    /// The last version to copy.
    version: u64,
    is_linked: bool,
    /// `None` if the last version's header decides.
    archived: Option<bool>,
}

#[derive(Clone, Debug)]
struct File {
    bytes: Vec<u8>,
    modified: Timestamp,
}

/// The journal's writes that were not rolled back.
#[derive(Default)]
struct Writes {
    records: BTreeMap<Seq, WriteRecord>,
    /// The epoch and the first record, if the journal is usable.
    start: Option<(Epoch, Seq)>,
}

impl Backup {
    /// Captures the data directory `root`, including every write that was acknowledged before.
    pub fn take(root: &Path) -> Result<Self, OpenError> {
        for _ in 0..ATTEMPTS_MAX {
            let disk = Disk::open(root)?;
            let mut backup = Self {
                checkpoint: read(&disk, Path::new(CHECKPOINT))?,
                disk,
                documents: BTreeMap::new(),
                logged: HashMap::new(),
                ignored: Vec::new(),
            };
            if backup.capture()? {
                return Ok(backup);
            }
        }
        let message = "the journal was truncated during every attempt; retry under a lighter load";
        Err(io::Error::other(message).into())
    }

    /// The number of documents, including archived and hidden ones.
    pub fn document_count(&self) -> usize {
        self.documents.len()
    }

    /// The files and links that belong to no document, and are not copied.
    pub fn ignored(&self) -> &[PathBuf] {
        &self.ignored
    }

    /// What `retention` would do to these documents at `now`.
    pub fn survey(&self, retention: &Retention, now: Timestamp) -> Result<Survey, OpenError> {
        let mut survey = Survey::new();
        for (link, document) in &self.documents {
            let Some(path) = layout::path_of(link) else {
                continue;
            };
            let sidecar = match document.archived {
                Some(true) => read(&self.disk, &document.place.sidecar())?,
                Some(false) | None => None,
            };
            let stored = Stored {
                path: &path,
                numbers: version_numbers(&self.list(&document.place.versions())?),
                archived_at: sidecar.map(|file| file.modified),
            };
            retention.count(&mut survey, &stored, now);
        }
        Ok(survey)
    }

    /// Passes every file and link of the copy to `visit`.
    pub fn copy(
        &self,
        visit: Visit<'_>,
        progress: &mut dyn FnMut(Progress),
    ) -> Result<(), OpenError> {
        if let Some(file) = &self.checkpoint {
            visit(file.entry(Path::new(CHECKPOINT)))?;
        }
        let total = self.documents.len();
        for (done, document) in self.documents.values().enumerate() {
            progress(Progress { done, total });
            self.copy_document(document, visit)?;
        }
        Ok(())
    }

    /// Returns false if the server deleted journal records that are needed.
    fn capture(&mut self) -> Result<bool, OpenError> {
        let checkpoint = checkpoint::read(&self.disk)?;
        let Some(before) = Writes::read(&self.disk)? else {
            return Ok(false);
        };
        let mut unsynced = match redo::unsynced(&self.disk) {
            Err(error) if is_missing(&error.source) => return Ok(false),
            unsynced => unsynced?,
        };
        let first_unsynced = unsynced.last().map(|version| version.seq);
        self.walk()?;
        let Some(after) = Writes::read(&self.disk)? else {
            return Ok(false);
        };
        // Every write up to this one had moved its link before the walk.
        let mut settled = Seq::ZERO;
        if let Some((epoch, oldest)) = &after.start {
            if before.start.is_some_and(|start| start.0 == *epoch) {
                let published = before.records.values().map(|write| write.told);
                settled = published.max().unwrap_or(settled);
            }
            if let Some(checkpoint) = checkpoint.as_ref().filter(|it| it.epoch == *epoch) {
                settled = settled.max(checkpoint.seq);
            }
            if *oldest > settled.next() {
                return Ok(false);
            }
        }
        if let Some(first) = first_unsynced {
            // A power failure may have moved these links back.
            settled = settled.min(Seq::new(first.get() - 1));
        }
        let mut committed = HashMap::new();
        for document in checkpoint.iter().flat_map(|it| &it.documents) {
            committed.insert(Place::of(document.path()).link(), document.current().number);
        }
        match after.start {
            // A write that was rolled back meanwhile has left its version number to another.
            Some(_) => unsynced.retain(|version| after.records.contains_key(&version.seq)),
            None => self.add_logged(&unsynced),
        }
        self.keep_lost(unsynced)?;
        self.apply(after.records, settled, &mut committed);
        self.documents.retain(|link, document| {
            let version = committed.get(link).copied();
            // A link can have been moved back by hand.
            document.version = document.version.max(version.unwrap_or(0));
            let is_uncommitted = !document.is_linked && document.version == 1 && version.is_none();
            !is_uncommitted || checkpoint.is_none()
        });
        Ok(true)
    }

    /// Applies the journal, whose writes up to `settled` the walk has seen. Updates the last
    /// `committed` version of each link.
    fn apply(
        &mut self,
        records: BTreeMap<Seq, WriteRecord>,
        settled: Seq,
        committed: &mut HashMap<PathBuf, u64>,
    ) {
        let mut removed = Removed::default();
        let mut gone = HashSet::new();
        for (seq, write) in records {
            let (place, version) = (Place::of(&write.change.path), write.change.version);
            if write.kind == WriteKind::Removal {
                removed.insert(&write.change.path, version);
                gone.insert(place.link());
                continue;
            }
            gone.remove(&place.link());
            committed.insert(place.link(), version);
            if seq > settled {
                let document = Document {
                    place,
                    version,
                    is_linked: true,
                    archived: Some(write.archived),
                };
                self.documents.insert(document.place.link(), document);
            }
        }
        self.documents.retain(|link, _| !gone.contains(link));
        // The copy has no journal, so its checkpoint must keep the numbers used.
        if let Some(file) = &mut self.checkpoint {
            checkpoint::add_removed(&mut file.bytes, &removed);
        }
    }

    /// Adds the documents that recovery would restore from the readable part of a corrupt journal.
    fn add_logged(&mut self, unsynced: &[redo::Version]) {
        for redo::Version { place, number, .. } in unsynced {
            let document = self
                .documents
                .entry(place.link())
                .or_insert_with(|| Document {
                    place: place.clone(),
                    version: *number,
                    is_linked: true,
                    archived: None,
                });
            (document.version, document.is_linked) = (document.version.max(*number), true);
        }
    }

    /// Keeps the logged versions whose files are missing or damaged, as recovery would.
    fn keep_lost(&mut self, unsynced: Vec<redo::Version>) -> Result<(), OpenError> {
        for version in unsynced {
            let found = read(&self.disk, &version.place.version(version.number))?;
            if found.is_none_or(|found| found.bytes != version.bytes) {
                let file = File {
                    bytes: version.bytes,
                    modified: version_file::timestamp(version.modified),
                };
                let files = self.logged.entry(version.place.versions()).or_default();
                files.insert(version.number, file);
            }
        }
        Ok(())
    }

    fn read_version(&self, place: &Place, number: u64) -> Result<Option<File>, OpenError> {
        let logged = self.logged.get(&place.versions());
        match logged.and_then(|files| files.get(&number)) {
            Some(file) => Ok(Some(file.clone())),
            None => read(&self.disk, &place.version(number)),
        }
    }

    fn walk(&mut self) -> Result<(), OpenError> {
        let mut pending = vec![PathBuf::new()];
        while let Some(dir) = pending.pop() {
            if dir.ends_with(OWN_DIR) || scan::is_lost_and_found(&self.disk, &dir) {
                continue;
            }
            let names = self.list(&dir)?;
            pending.extend(names.dirs.iter().map(|name| dir.join(name)));
            let newest = version_numbers(&names).first().copied();
            let others = match place_of(&dir).zip(newest) {
                Some((place, newest)) => {
                    let linked = self.linked_version(&place);
                    let sidecar = read(&self.disk, &place.sidecar())?;
                    let document = Document {
                        version: linked.unwrap_or(newest),
                        is_linked: linked.is_some(),
                        archived: sidecar.and_then(|it| layout::parse_sidecar(&it.bytes)),
                        place,
                    };
                    self.documents.insert(document.place.link(), document);
                    &[][..]
                }
                None => &names.files,
            };
            let others = others.iter().chain(&names.links);
            self.ignored.extend(others.map(|name| dir.join(name)));
        }
        // Includes documents that were created after their `versions` directory was listed.
        let has_versions = |link: &PathBuf| {
            let name = link.file_name().unwrap_or_default();
            let versions = link.with_file_name(VERSIONS_DIR).join(name);
            self.documents.contains_key(link) || self.disk.stat(&versions).is_ok()
        };
        self.ignored.retain(|path| !has_versions(path));
        Ok(())
    }

    fn copy_document(&self, document: &Document, visit: Visit<'_>) -> Result<(), OpenError> {
        let Document { place, .. } = document;
        let Some((names, current, file)) = self.read_current(document)? else {
            return Ok(());
        };
        visit(file.entry(&place.version(current)))?;
        // Retention deletes the oldest first, so this order leaves no hole in the history.
        for number in version_numbers(&names).into_iter().filter(|n| *n < current) {
            match self.read_version(place, number)? {
                Some(file) => visit(file.entry(&place.version(number)))?,
                None => break,
            }
        }
        let is_other = |name: &&String| {
            layout::parse_version_name(name).is_none() && !layout::is_sidecar(name)
        };
        let others = names.files.iter().filter(is_other);
        let mut others: Vec<_> = others.map(|name| place.versions().join(name)).collect();
        if document.is_linked {
            let target = place.link_text(current);
            visit(BackupEntry::Link(&place.link(), &target))?;
        } else if (self.disk.stat(&place.link())).is_ok_and(|it| it.kind == storage::Kind::File) {
            others.push(place.link());
        }
        for path in others {
            if let Some(file) = read(&self.disk, &path)? {
                visit(file.entry(&path))?;
            }
        }
        // A newer version proves that the document was unarchived.
        if let Some(archived) = document.archived.filter(|_| current <= document.version) {
            let (path, text) = (place.sidecar(), layout::sidecar_text(archived));
            // Retention counts from the sidecar's time. If that is unknown, a later one is safe.
            let modified = match read(&self.disk, &path)? {
                Some(sidecar) if sidecar.bytes == text => sidecar.modified,
                _ if archived => Timestamp::now(),
                _ => file.modified,
            };
            visit(BackupEntry::File(&path, text, modified))?;
        }
        Ok(())
    }

    /// Lists a document's files, and reads the captured version or, if that is gone, the current.
    fn read_current(&self, document: &Document) -> Result<Option<(Names, u64, File)>, OpenError> {
        let Document { place, version, .. } = document;
        for _ in 0..ATTEMPTS_MAX {
            let linked = self.linked_version(place);
            let mut names = self.list(&place.versions())?;
            // If the captured version is gone, retention has deleted the logged ones too.
            if let Some(logged) = self.logged.get(&place.versions())
                && (logged.contains_key(version) || version_numbers(&names).contains(version))
            {
                let files = logged.keys().map(|number| layout::version_name(*number));
                names.files.extend(files);
            }
            let numbers = version_numbers(&names);
            let mut candidates = [Some(*version), linked, numbers.first().copied()].into_iter();
            match candidates.find_map(|number| number.filter(|it| numbers.contains(it))) {
                Some(number) => {
                    if let Some(file) = self.read_version(place, number)? {
                        return Ok(Some((names, number, file)));
                    }
                }
                None if linked == self.linked_version(place) => return Ok(None),
                None => {}
            }
        }
        let cause = io::Error::other("each version was deleted before it could be read");
        Err(scan::unreadable(&place.link(), cause))
    }

    fn linked_version(&self, place: &Place) -> Option<u64> {
        match place.parse_link(&self.disk.read_link(&place.link()).ok()?) {
            LinkTarget::Version(number) => Some(number),
            LinkTarget::OldVersion(_) | LinkTarget::Foreign => None,
        }
    }

    /// A failed write removes the directories that it created.
    fn list(&self, dir: &Path) -> Result<Names, OpenError> {
        match scan::read_names(&self.disk, dir) {
            Err(OpenError::Unreadable { source, .. }) if is_missing(&source) => {
                Ok(Names::default())
            }
            names => names,
        }
    }
}

impl Writes {
    /// Returns `None` if a segment was deleted during the read.
    fn read(storage: &dyn Storage) -> Result<Option<Self>, OpenError> {
        let mut records = BTreeMap::new();
        let state = journal::read(storage, Path::new(JOURNAL_DIR), &mut |record| {
            match Record::decode(record.payload) {
                Ok(Record::Write(write)) => records.insert(record.seq, write),
                Ok(Record::Void(seq)) => records.remove(&seq),
                Err(_) => None,
            };
        });
        match state {
            Ok(Inspected::Sound { epoch, oldest, .. }) => Ok(Some(Self {
                records,
                start: Some((epoch, oldest)),
            })),
            Ok(Inspected::Absent | Inspected::Unusable(_)) => Ok(Some(Self::default())),
            Err(error) if is_missing(&error.source) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }
}

impl File {
    fn entry<'a>(&'a self, path: &'a Path) -> BackupEntry<'a> {
        BackupEntry::File(path, &self.bytes, self.modified)
    }
}

/// Returns `None` if the file does not exist.
fn read(storage: &dyn Storage, path: &Path) -> Result<Option<File>, OpenError> {
    let file = storage.open(path).and_then(|file| {
        Ok(File {
            bytes: file.read_all(u32::MAX.into())?,
            modified: version_file::timestamp(file.stat()?.modified),
        })
    });
    match file {
        Ok(file) => Ok(Some(file)),
        Err(error) if is_missing(&error) => Ok(None),
        Err(error) => Err(scan::unreadable(path, error)),
    }
}

fn is_missing(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound
}

/// The document whose versions would be in `dir`.
fn place_of(dir: &Path) -> Option<Place> {
    let shared = dir.parent().filter(|it| it.ends_with(VERSIONS_DIR))?;
    Some(Place {
        dir: shared.parent()?.to_owned(),
        name: dir.file_name()?.to_str()?.to_owned(),
    })
}

/// In descending order.
fn version_numbers(names: &Names) -> Vec<u64> {
    let names = names.files.iter();
    let mut numbers: Vec<_> = names
        .filter_map(|name| layout::parse_version_name(name))
        .collect();
    numbers.sort_unstable_by(|a, b| b.cmp(a));
    numbers.dedup();
    numbers
}
