//! Restores the version files and links that only the journal held durably at a crash.
//!
//! Every logged version after the [write-back](crate::write_back) marker is written again, even if
//! its file looks intact: it may exist only in the page cache, or a failed sync may have marked it
//! clean. A file with other content is quarantined, because an edit cannot be distinguished from
//! the stale blocks of a power failure. A journal that cannot continue its epoch, such as a copy,
//! is used as far as it can be read. Every step can be repeated.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::io;
use std::path::Path;

use storage::{File, Kind, Mode, Storage, UnixNanos};
use wire::{DocPath, Seq};

use crate::OpenError;
use crate::dirs::Dirs;
use crate::landing::set_aside;
use crate::layout::{JOURNAL_DIR, LinkTarget, Place, SYNCED};
use crate::open::scan::unreadable;
use crate::record::{LoggedFile, Record, WriteKind};
use crate::temp::Temps;
use crate::write_back::SYNCFS_VERSIONS_MIN;

/// A committed version whose file may not be on disk.
#[derive(Debug)]
pub(crate) struct Version {
    pub(crate) seq: Seq,
    pub(crate) place: Place,
    pub(crate) number: u64,
    pub(crate) modified: UnixNanos,
    pub(crate) bytes: Vec<u8>,
}

/// Writes the unsynced versions again and makes them durable. Adds the names of quarantined files
/// to `quarantined`.
pub(crate) fn restore(
    storage: &dyn Storage,
    temps: &Temps,
    dirs: &Dirs,
    quarantined: &mut Vec<String>,
) -> Result<(), OpenError> {
    let versions = unsynced(storage)?;
    let mut write_all = |finish: fn(&dyn File) -> io::Result<()>| {
        versions.iter().try_for_each(|version| {
            let file = version.write(storage, temps, dirs, quarantined);
            let result = file.and_then(|file| finish(&*file));
            result.map_err(|source| unreadable(&version.place.versions(), source))
        })
    };
    if versions.len() >= SYNCFS_VERSIONS_MIN {
        write_all(|_| Ok(()))?;
        if storage.sync_file_system().unwrap_or(false) {
            return Ok(());
        }
    }
    // A failed `syncfs` may have marked the files clean, so they are written once more.
    write_all(|file| file.sync_all())?;
    let places = versions.iter().map(|version| &version.place);
    let changed = places.flat_map(|place| [place.versions(), place.shelf(), place.dir.clone()]);
    BTreeSet::from_iter(changed).iter().try_for_each(|dir| {
        storage
            .sync_dir(dir)
            .map_err(|source| unreadable(dir, source))
    })
}

/// Reads the logged versions after the marker, newest first, except those that were later rolled
/// back, deleted by retention or edited.
pub(crate) fn unsynced(storage: &dyn Storage) -> Result<Vec<Version>, journal::OpenError> {
    let synced = read_marker(storage).unwrap_or(Seq::ZERO);
    let mut writes = BTreeMap::new();
    journal::read(storage, Path::new(JOURNAL_DIR), &mut |record| {
        if record.seq <= synced {
            return;
        }
        match Record::decode(record.payload) {
            Ok(Record::Write(write)) => {
                let file = LoggedFile::of(record.payload);
                let file = file.map(|file| (file.modified, file.bytes.to_vec()));
                writes.insert(record.seq, (write, file));
            }
            Ok(Record::Void(seq)) => drop(writes.remove(&seq)),
            Err(_) => {}
        }
    })?;
    let mut kept_from: HashMap<DocPath, u64> = HashMap::new();
    let mut edited = HashSet::new();
    let mut versions = Vec::new();
    for (seq, (write, file)) in writes.into_iter().rev() {
        let (path, number) = (write.change.path, write.change.version);
        let lowest = kept_from.entry(path.clone()).or_default();
        *lowest = write.kept_from.max(*lowest);
        if write.kind == WriteKind::Edit {
            edited.insert((path, number));
        } else if let Some((modified, bytes)) = file
            && number >= *lowest
            && !edited.contains(&(path.clone(), number))
        {
            versions.push(Version {
                seq,
                place: Place::of(&path),
                number,
                modified,
                bytes,
            });
        }
    }
    Ok(versions)
}

fn read_marker(storage: &dyn Storage) -> Option<Seq> {
    /// Twenty digits and a line feed.
    const LEN_MAX: u64 = 21;
    let file = storage.open(Path::new(SYNCED)).ok()?;
    let text = String::from_utf8(file.read_all(LEN_MAX).ok()?).ok()?;
    text.strip_suffix('\n')?.parse().ok().map(Seq::new)
}

impl Version {
    /// Writes the file and the link, and syncs neither.
    fn write(
        &self,
        storage: &dyn Storage,
        temps: &Temps,
        dirs: &Dirs,
        quarantined: &mut Vec<String>,
    ) -> io::Result<Box<dyn File>> {
        let Self { place, number, .. } = self;
        dirs.sync_existing(&place.shelf())?;
        if let Err(error) = storage.create_dir(&place.versions())
            && error.kind() != io::ErrorKind::AlreadyExists
        {
            return Err(error);
        }
        let path = place.version(*number);
        let file = match storage.open_write(&path) {
            Ok(file) if self.is_remnant(&*file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                storage.create_new(&path, Mode::Public)?
            }
            Ok(_) | Err(_) => {
                quarantined.push(set_aside(storage, place, *number)?.display().to_string());
                storage.create_new(&path, Mode::Public)?
            }
        };
        file.write_at(0, &self.bytes)?;
        if let Err(error) = file.set_modified(self.modified) {
            tracing::warn!(path = %path.display(), %error, "cannot restore the modification time");
        }
        if self.is_link_behind(storage)? {
            temps
                .link(&place.link_text(*number))?
                .replace(&place.link())?;
        }
        Ok(file)
    }

    /// Returns true if `file` holds nothing but parts of this version and zeros.
    fn is_remnant(&self, file: &dyn File) -> bool {
        file.read_all(self.bytes.len() as u64).is_ok_and(|found| {
            let mut pairs = found.iter().zip(&self.bytes);
            pairs.all(|(found, logged)| found == logged || *found == 0)
        })
    }

    /// Anything else in the link's place is an external change, which the scan reports.
    fn is_link_behind(&self, storage: &dyn Storage) -> io::Result<bool> {
        let link = self.place.link();
        match storage.stat(&link) {
            Ok(stat) if stat.kind == Kind::Symlink => {
                let target = self.place.parse_link(&storage.read_link(&link)?);
                Ok(matches!(target, LinkTarget::Version(linked) if linked < self.number))
            }
            Ok(_) => Ok(false),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            Err(error) => Err(error),
        }
    }
}
