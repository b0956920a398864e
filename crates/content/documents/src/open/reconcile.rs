//! One document: what should be there against what is there.
//!
//! The outcome is the document as it is served, what has to be mended on disk, what is taken back,
//! and whether the difference is one that watchers can't be told of change by change. Nothing is
//! mended here, so that an opening which is refused has touched nothing.
//!
//! **What proves a version.** Its file hash is the one that the journal or the checkpoint recorded,
//! or the version after it repeats that hash in its header. A file beyond the current version that
//! nothing proves is set aside: the original writes in place, so it may be half a file.
//!
//! **Which version is current.** The highest that the link leads to, that was committed, or that
//! follows one of these and is proved. A link that leads elsewhere is mended. A link that is
//! gone although the document was told of hides the document.

use std::collections::BTreeMap;
use std::io;

use jiff::Timestamp;
use storage::Storage;
use wire::{ContentHash, DocPath, Seq};

use super::known::{InFlight, Known};
use super::scan::{Found, FoundLink};
use crate::index::{Description, Document, Standing, VersionEntry};
use crate::layout::{self, Place};
use crate::record::WriteKind;
use crate::retention::{self, Retention};
use crate::version_file::{self, Stored};

/// What becomes of a document.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) document: Option<Document>,
    pub(crate) fixes: Vec<Fix>,
    /// Writes whose version never landed.
    pub(crate) taken_back: Vec<Seq>,
    /// What was changed behind the journal's back, in words.
    pub(crate) difference: Option<String>,
}

/// What has to be mended on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fix {
    AdoptFlat(u64),
    /// Deletes a version that the rules of retention do not keep.
    Expire(u64),
    MoveLink(u64),
    RemoveLink,
    RemoveVersion(u64),
    SetAside(u64),
    WriteSidecar(bool),
}

/// A version file as it was found.
#[derive(Debug)]
enum Loaded {
    /// Not read: the checkpoint knows this very file.
    Trusted(VersionEntry),
    Whole(Box<Stored>),
    /// It is no version file.
    Broken(VersionEntry),
    /// The disk refuses it.
    Unreadable(VersionEntry),
}

impl Loaded {
    fn entry(&self) -> &VersionEntry {
        match self {
            Self::Whole(stored) => &stored.entry,
            Self::Trusted(entry) | Self::Broken(entry) | Self::Unreadable(entry) => entry,
        }
    }

    fn is_whole(&self) -> bool {
        !matches!(self, Self::Broken(_))
    }

    fn is_unreadable(&self) -> bool {
        matches!(self, Self::Unreadable(_))
    }
}

/// One document's case.
struct Case<'a> {
    storage: &'a dyn Storage,
    path: &'a DocPath,
    found: &'a Found,
    /// What has the document's name, after [`Self::restore_copied_link`].
    link: FoundLink,
    /// `None` where nothing was recorded of it.
    known: Option<&'a Known>,
    /// There are no records at all: the tree is met for the first time, or an epoch is lost.
    is_first: bool,
    retention: &'a Retention,
    loaded: BTreeMap<u64, Loaded>,
    /// When its sidecar was written.
    archived_at: Option<Timestamp>,
    outcome: Outcome,
}

/// Decides over a document that was found.
pub(crate) fn found(
    storage: &dyn Storage,
    path: &DocPath,
    found: &Found,
    known: Option<&Known>,
    is_first: bool,
    retention: &Retention,
) -> io::Result<Outcome> {
    let mut case = Case {
        storage,
        path,
        found,
        link: found.link.clone(),
        known,
        is_first,
        retention,
        loaded: BTreeMap::new(),
        archived_at: None,
        outcome: Outcome::default(),
    };
    case.load()?;
    case.restore_copied_link();
    case.drop_leftovers();
    case.decide()?;
    Ok(case.outcome)
}

/// Decides over a document of which nothing is left on disk.
pub(crate) fn missing(known: &Known) -> Outcome {
    let mut outcome = Outcome::default();
    if known.versions.is_empty() {
        return outcome;
    }
    // Only a first version that never landed leaves nothing.
    let versions: Vec<&InFlight> = versions_in_flight(known).collect();
    if versions.len() == known.versions.len() {
        outcome.taken_back = known.in_flight.iter().map(|write| write.seq).collect();
    } else {
        outcome.difference = Some("was removed".into());
    }
    outcome
}

fn versions_in_flight(known: &Known) -> impl Iterator<Item = &InFlight> {
    known
        .in_flight
        .iter()
        .filter(|write| write.kind.makes_version())
}

impl Case<'_> {
    fn differs(&mut self, what: impl Into<String>) {
        self.outcome.difference.get_or_insert_with(|| what.into());
    }

    fn load(&mut self) -> io::Result<()> {
        for &number in &self.found.versions {
            let loaded = self.load_version(number)?;
            self.loaded.insert(number, loaded);
        }
        Ok(())
    }

    fn load_version(&self, number: u64) -> io::Result<Loaded> {
        let file = self.found.place.version(number);
        let stat = self.storage.stat(&file)?;
        let trusted = self
            .known
            .and_then(|known| known.versions.get(&number)?.entry.as_ref())
            .filter(|entry| entry.stamp == stat.stamp());
        if let Some(entry) = trusted {
            return Ok(Loaded::Trusted(entry.clone()));
        }
        let placeholder = |file_hash| VersionEntry {
            number,
            content_hash: ContentHash::from_bytes([0; 32]),
            file_hash,
            previous_hash: None,
            stamp: stat.stamp(),
            modified: version_file::timestamp(stat.modified),
        };
        Ok(match version_file::read(self.storage, &file, number) {
            Ok(stored) => Loaded::Whole(Box::new(stored)),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                Loaded::Broken(placeholder(ContentHash::from_bytes([0; 32])))
            }
            Err(error) => {
                tracing::error!(path = %self.path, number, %error, "cannot read version file");
                let recorded = self.known.and_then(|known| known.versions.get(&number));
                Loaded::Unreadable(recorded.map_or_else(
                    || placeholder(ContentHash::from_bytes([0; 32])),
                    |recorded| {
                        let entry = recorded.entry.clone();
                        entry.unwrap_or_else(|| placeholder(recorded.file_hash))
                    },
                ))
            }
        })
    }

    /// Repairs a link that a copy of the tree has changed. `cp -L`, `scp` and `zip` leave an exact
    /// copy of the version file; Git without symbolic links and some archivers leave the link's
    /// text; other tools make it absolute. Replacing any of these loses nothing.
    fn restore_copied_link(&mut self) {
        let place = &self.found.place;
        let mut versions = self
            .loaded
            .values()
            .filter(|version| !version.is_unreadable());
        let copied = match self.link {
            FoundLink::Flat => version_file::hash(self.storage, &place.link())
                .ok()
                .and_then(|hash| {
                    versions.find(|version| {
                        let text = place.link_text(version.entry().number);
                        let text_hash = ContentHash::of(text.as_os_str().as_encoded_bytes());
                        hash == version.entry().file_hash || hash == text_hash
                    })
                }),
            FoundLink::Other => self
                .storage
                .read_link(&place.link())
                .ok()
                .and_then(|target| {
                    let is_target =
                        |number| target.is_absolute() && target.ends_with(place.version(number));
                    versions.find(|version| is_target(version.entry().number))
                }),
            FoundLink::Missing | FoundLink::Version(_) => None,
        };
        if let Some(number) = copied.map(|version| version.entry().number) {
            self.link = FoundLink::Version(number);
            self.outcome.fixes.push(Fix::MoveLink(number));
        }
    }

    /// Versions that were taken back or that retention was removing are on their way out.
    fn drop_leftovers(&mut self) {
        let Some(known) = self.known else { return };
        let lowest = known.versions.keys().next().copied();
        let is_leftover = |number: u64, loaded: &Loaded| {
            let was_recorded = known.versions.contains_key(&number);
            let is_voided = known.voided.get(&number) == Some(&loaded.entry().file_hash);
            let is_retired = number < known.kept_from && lowest.is_some_and(|low| number < low);
            !was_recorded && (is_voided || is_retired)
        };
        let leftovers: Vec<u64> = self
            .loaded
            .iter()
            .filter(|(number, loaded)| is_leftover(**number, loaded))
            .map(|(number, _)| *number)
            .collect();
        for number in leftovers {
            self.loaded.remove(&number);
            self.outcome.fixes.push(Fix::RemoveVersion(number));
        }
    }

    fn decide(&mut self) -> io::Result<()> {
        self.take_back();
        let Some(current) = self.current() else {
            self.set_aside_beyond(0);
            self.drop_voided_link();
            if self.known.is_some_and(|known| !known.versions.is_empty())
                && self.outcome.taken_back.is_empty()
            {
                self.differs("has no intact version");
            }
            return Ok(());
        };
        self.set_aside_beyond(current);
        // Expired versions are not compared, so deleting them needs neither a record nor space.
        let kept_from = self.kept_from(current);
        let kept = self.loaded.split_off(&kept_from);
        let expired = std::mem::replace(&mut self.loaded, kept);
        self.compare_versions(kept_from, current);
        let standing = self.standing(current)?;
        self.outcome
            .fixes
            .extend(expired.into_keys().map(Fix::Expire));
        self.build(current, standing)
    }

    /// The oldest version that retention keeps. It keeps all if the current one cannot be read.
    fn kept_from(&self, current: u64) -> u64 {
        let is_readable = !self.loaded.get(&current).is_none_or(Loaded::is_unreadable);
        let kept = self.retention.versions_kept(self.path, None);
        retention::kept_from(current, kept.filter(|_| is_readable))
    }

    /// The link of a first version that was taken back leads to nothing.
    fn drop_voided_link(&mut self) {
        if let (Some(known), FoundLink::Version(number)) = (self.known, &self.link)
            && known.voided.contains_key(number)
        {
            self.outcome.fixes.push(Fix::RemoveLink);
        }
    }

    /// A committed version that isn't there, while the link leads to the one before or to nothing:
    /// a write that failed and could not say so.
    fn take_back(&mut self) {
        let Some(known) = self.known else { return };
        for write in versions_in_flight(known) {
            let is_there = self.proved_by_record(write.version);
            let is_linked = self.link == FoundLink::Version(write.version);
            if !is_there && !is_linked {
                self.outcome.taken_back.push(write.seq);
            }
        }
    }

    /// True if the version is there and its bytes are the recorded ones.
    fn proved_by_record(&self, number: u64) -> bool {
        let recorded = self.known.and_then(|known| known.versions.get(&number));
        let loaded = self.loaded.get(&number);
        match (recorded, loaded) {
            (Some(recorded), Some(loaded)) => {
                loaded.is_unreadable() || loaded.entry().file_hash == recorded.file_hash
            }
            (None, _) | (_, None) => false,
        }
    }

    /// True if the version after it repeats its hash.
    fn proved_by_chain(&self, number: u64) -> bool {
        let next = self.loaded.get(&(number + 1));
        let repeated = next.and_then(|next| next.entry().previous_hash);
        repeated.is_some() && repeated == self.loaded.get(&number).map(|it| it.entry().file_hash)
    }

    fn current(&self) -> Option<u64> {
        let whole = |number: &u64| self.loaded.get(number).is_some_and(Loaded::is_whole);
        let linked = match self.link {
            FoundLink::Version(number) => Some(number).filter(whole),
            FoundLink::Flat | FoundLink::Missing | FoundLink::Other => None,
        };
        let recorded = self
            .known
            .into_iter()
            .flat_map(|known| known.versions.keys().rev().copied())
            .find(|number| whole(number) && self.proved_by_record(*number));
        let is_loose = linked.is_none() && recorded.is_none();
        let is_dangling = matches!(self.link, FoundLink::Version(_));
        if is_loose && (is_dangling || self.is_first) {
            // Nothing says which one: the highest version that looks whole.
            return self
                .loaded
                .keys()
                .rev()
                .copied()
                .find(|number| whole(number) && self.says_its_number(*number));
        }
        let mut current = linked.max(recorded)?;
        while whole(&(current + 1))
            && (self.proved_by_record(current + 1) || self.proved_by_chain(current + 1))
        {
            current += 1;
        }
        Some(current)
    }

    fn says_its_number(&self, number: u64) -> bool {
        match self.loaded.get(&number) {
            Some(Loaded::Whole(stored)) => stored.number == Some(number),
            Some(Loaded::Trusted(_) | Loaded::Unreadable(_)) => true,
            Some(Loaded::Broken(_)) | None => false,
        }
    }

    fn set_aside_beyond(&mut self, current: u64) {
        let beyond = self.loaded.split_off(&(current + 1));
        for (number, _) in beyond {
            self.outcome.fixes.push(Fix::SetAside(number));
        }
    }

    fn compare_versions(&mut self, kept_from: u64, current: u64) {
        let Some(known) = self.known.filter(|known| !known.versions.is_empty()) else {
            if !self.is_first {
                self.differs("was added");
            }
            return;
        };
        for (&number, _) in known.versions.range(kept_from..) {
            let is_taken_back = versions_in_flight(known).any(|write| {
                write.version == number && self.outcome.taken_back.contains(&write.seq)
            });
            if is_taken_back {
                continue;
            }
            if !self.loaded.contains_key(&number) {
                self.differs(format!("version {number} was removed"));
            } else if !self.proved_by_record(number) {
                self.differs(format!("version {number} was edited"));
            }
        }
        let added = self
            .loaded
            .keys()
            .find(|number| **number <= current && !known.versions.contains_key(number));
        if let Some(number) = added {
            self.differs(format!("version {number} was added"));
        }
    }

    fn standing(&mut self, current: u64) -> io::Result<Standing> {
        let known = self.known;
        let was_told = known.is_some_and(|known| {
            !known.versions.is_empty() && versions_in_flight(known).next().is_none()
        });
        let has_link = matches!(self.link, FoundLink::Version(_));
        if known.is_some_and(|known| known.unlinked) && !has_link {
            return Ok(Standing::Unlinked);
        }
        if known.is_some_and(|known| known.unlinked) && has_link {
            self.differs("had its symbolic link restored");
        }
        if self.link == FoundLink::Flat && self.is_adopting(current) {
            self.outcome.fixes.push(Fix::AdoptFlat(current));
            return self.archived(current);
        }
        if self.is_taken() || !has_link && was_told {
            self.differs("had its symbolic link removed");
            return Ok(Standing::Unlinked);
        }
        if self.link != FoundLink::Version(current) {
            self.outcome.fixes.push(Fix::MoveLink(current));
        }
        self.archived(current)
    }

    /// True if an import was committed that was to put the link in the flat file's place.
    fn is_adopting(&self, current: u64) -> bool {
        self.known.is_some_and(|known| {
            let mut writes = known.in_flight.iter();
            writes.any(|write| write.kind == WriteKind::Import && write.version == current)
        })
    }

    fn is_taken(&self) -> bool {
        matches!(self.link, FoundLink::Flat | FoundLink::Other)
    }

    fn archived(&mut self, current: u64) -> io::Result<Standing> {
        let mut archived = self.archived_on_disk(current)?;
        if let Some(known) = self.known.filter(|known| !known.versions.is_empty())
            && known.archived != archived
        {
            if known.has_in_flight(WriteKind::State) {
                archived = known.archived;
                self.archived_at = Some(Timestamp::now());
                self.outcome.fixes.push(Fix::WriteSidecar(archived));
            } else {
                self.differs("had its archived state changed");
            }
        }
        Ok(match archived {
            true => Standing::Archived,
            false => Standing::Live,
        })
    }

    /// The sidecar counts; without one, the flag of the newest version.
    fn archived_on_disk(&mut self, current: u64) -> io::Result<bool> {
        if self.found.has_sidecar {
            let said = read_sidecar(self.storage, &self.found.place)?;
            if let Some((archived, modified)) = said {
                self.archived_at = Some(modified);
                return Ok(archived);
            }
        }
        Ok(match self.loaded.get(&current) {
            Some(Loaded::Whole(stored)) => stored.archived,
            Some(Loaded::Trusted(_)) if self.known.is_some_and(|known| known.archived) => {
                let file = self.found.place.version(current);
                version_file::read(self.storage, &file, current)?.archived
            }
            Some(Loaded::Trusted(_)) => false,
            Some(Loaded::Broken(_) | Loaded::Unreadable(_)) | None => false,
        })
    }

    fn build(&mut self, current: u64, standing: Standing) -> io::Result<()> {
        let description = self.description(current)?;
        let versions: Vec<VersionEntry> = self
            .loaded
            .values()
            .map(|loaded| loaded.entry().clone())
            .collect();
        self.outcome.document = Document::new(self.path.clone(), standing, description, versions);
        if let Some(document) = &mut self.outcome.document {
            // Without a sidecar, the flag is in the current version's file.
            let modified = document.current().modified;
            document.set_archived_at(Some(self.archived_at.unwrap_or(modified)));
        }
        Ok(())
    }

    fn description(&self, current: u64) -> io::Result<Description> {
        let remembered = self
            .known
            .and_then(|known| known.description.as_ref())
            .filter(|(number, _)| *number == current);
        let is_stale = self.known.is_some_and(|known| known.is_description_stale);
        let read = || {
            let file = self.found.place.version(current);
            let stored = version_file::read(self.storage, &file, current)?;
            Ok(Description::of(self.path, stored.metadata, &stored.body))
        };
        match (self.loaded.get(&current), remembered) {
            (Some(Loaded::Trusted(_)), Some((_, description))) if is_stale => {
                read().or_else(|_| Ok(description.clone()))
            }
            (Some(Loaded::Trusted(_) | Loaded::Unreadable(_)), Some((_, description))) => {
                Ok(description.clone())
            }
            (Some(Loaded::Whole(stored)), _) => {
                let metadata = stored.metadata.clone();
                Ok(Description::of(self.path, metadata, &stored.body))
            }
            (Some(Loaded::Trusted(_)), None) => read(),
            (Some(Loaded::Broken(_) | Loaded::Unreadable(_)) | None, _) => {
                Ok(Description::of(self.path, Default::default(), b""))
            }
        }
    }
}

/// Returns the state, and when it was written.
fn read_sidecar(storage: &dyn Storage, place: &Place) -> io::Result<Option<(bool, Timestamp)>> {
    /// `false` and a line feed, and room for a stray carriage return.
    const SIDECAR_LEN_MAX: u64 = 16;
    let file = storage.open(&place.sidecar())?;
    let modified = version_file::timestamp(file.stat()?.modified);
    let archived = layout::parse_sidecar(&file.read_all(SIDECAR_LEN_MAX)?);
    Ok(archived.map(|archived| (archived, modified)))
}
