//! What the checkpoint and the journal say that the tree should hold.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use wire::{ContentHash, DocPath, Seq};

use crate::checkpoint::Checkpoint;
use crate::index::{Description, Document, Standing, VersionEntry};
use crate::record::{LoggedFile, Record, RecordError, WriteKind, WriteRecord};
use crate::{Change, DESCRIPTION_REVISION};

/// A document as it was last committed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
    pub(crate) archived: bool,
    /// Its link had been removed by hand.
    pub(crate) unlinked: bool,
    /// The versions that should be there.
    pub(crate) versions: BTreeMap<u64, KnownVersion>,
    /// The current version's, if the checkpoint has that version.
    pub(crate) description: Option<(u64, Description)>,
    /// The description follows other rules, so the body should be read again.
    pub(crate) is_description_stale: bool,
    /// Versions below this one were to be removed; finding one is no surprise.
    pub(crate) kept_from: u64,
    /// Versions that were taken back, with the hash of the file that may still be there.
    pub(crate) voided: HashMap<u64, ContentHash>,
    /// The writes that may not have been finished.
    pub(crate) in_flight: Vec<InFlight>,
}

/// A version that should be there.
#[derive(Clone, Debug)]
pub(crate) struct KnownVersion {
    /// The hash of its whole file: what proves it.
    pub(crate) file_hash: ContentHash,
    /// What the checkpoint says of its file; valid while the stamp is the same.
    pub(crate) entry: Option<VersionEntry>,
}

/// A committed write of which nobody may have been told.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InFlight {
    pub(crate) seq: Seq,
    pub(crate) kind: WriteKind,
    pub(crate) version: u64,
}

impl Known {
    /// True if a write of this kind may not have been finished.
    pub(crate) fn has_in_flight(&self, kind: WriteKind) -> bool {
        self.in_flight.iter().any(|write| write.kind == kind)
    }

    fn from_checkpoint(document: &Document, is_description_stale: bool) -> Self {
        let versions = document.versions().map(|entry| {
            let version = KnownVersion {
                file_hash: entry.file_hash,
                entry: Some(entry.clone()),
            };
            (entry.number, version)
        });
        let current = document.current().number;
        Self {
            archived: document.is_archived(),
            unlinked: document.standing() == Standing::Unlinked,
            versions: versions.collect(),
            description: Some((current, document.description().clone())),
            is_description_stale,
            ..Self::default()
        }
    }

    fn apply(&mut self, write: &WriteRecord, seq: Seq, is_told: bool) {
        let number = write.change.version;
        if write.kind == WriteKind::Removal {
            *self = Self::default();
            return;
        }
        self.archived = write.archived;
        if write.kind != WriteKind::State {
            self.unlinked = false;
            let version = KnownVersion {
                file_hash: write.file_hash,
                entry: None,
            };
            self.versions.insert(number, version);
        }
        if !is_told {
            self.in_flight.push(InFlight {
                seq,
                kind: write.kind,
                version: number,
            });
        }
    }
}

/// The expected state of the documents that have not been compared yet. A [`Known`] takes
/// kilobytes, so it is built for one document at a time.
#[derive(Debug)]
pub(crate) struct Expected<'a> {
    documents: HashMap<DocPath, Arc<Document>>,
    records: HashMap<&'a DocPath, Vec<&'a (Seq, WriteRecord)>>,
    replay: &'a Replay,
    checkpoint_seq: Seq,
    is_description_stale: bool,
}

impl Expected<'_> {
    /// Removes and returns what is recorded about `path`.
    pub(crate) fn take(&mut self, path: &DocPath) -> Option<Known> {
        let document = self.documents.remove(path);
        let mut known = document.map(|it| Known::from_checkpoint(&it, self.is_description_stale));
        for (seq, write) in self.records.remove(path).unwrap_or_default() {
            if self.replay.voided.contains(seq) {
                if write.kind.makes_version() {
                    let voided = &mut known.get_or_insert_default().voided;
                    voided.insert(write.change.version, write.file_hash);
                }
                continue;
            }
            if *seq > self.checkpoint_seq {
                let is_told = *seq <= self.replay.told;
                known.get_or_insert_default().apply(write, *seq, is_told);
            }
            if let Some(known) = &mut known {
                known.kept_from = known.kept_from.max(write.kept_from);
            }
        }
        let mut known = known?;
        known.versions = known.versions.split_off(&known.kept_from);
        Some(known)
    }

    /// The paths that have not been taken. A path may occur twice.
    pub(crate) fn remaining(&self) -> Vec<DocPath> {
        let recorded = self.records.keys().copied();
        self.documents.keys().chain(recorded).cloned().collect()
    }
}

/// The records of a journal, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    records: VecDeque<(Seq, WriteRecord)>,
    /// The writes whose record holds no version file.
    unlogged: Vec<(Seq, DocPath)>,
    voided: HashSet<Seq>,
    /// Everything up to here was told or taken back.
    told: Seq,
    fault: Option<(Seq, RecordError)>,
}

impl Replay {
    /// Takes the next record.
    pub(crate) fn take(&mut self, seq: Seq, payload: &[u8]) {
        match Record::decode(payload) {
            Ok(Record::Void(void)) => {
                self.voided.insert(void);
            }
            Ok(Record::Write(write)) => {
                self.told = self.told.max(write.told);
                if LoggedFile::of(payload).is_none() {
                    self.unlogged.push((seq, write.change.path.clone()));
                }
                self.records.push_back((seq, write));
            }
            Err(error) => {
                self.fault.get_or_insert((seq, error));
            }
        }
    }

    /// The first record that has no meaning.
    pub(crate) fn fault(&self) -> Option<(Seq, RecordError)> {
        self.fault
    }

    /// What the tree should hold: the checkpoint, whose documents are moved out of it, and the
    /// records after it.
    pub(crate) fn expected(&self, checkpoint: &mut Checkpoint) -> Expected<'_> {
        let documents = std::mem::take(&mut checkpoint.documents).into_iter();
        let mut records: HashMap<_, Vec<_>> = HashMap::new();
        for record @ (seq, write) in &self.records {
            if *seq > checkpoint.seq || write.kept_from > 0 || self.voided.contains(seq) {
                records.entry(&write.change.path).or_default().push(record);
            }
        }
        Expected {
            documents: documents.map(|it| (it.path().clone(), it)).collect(),
            records,
            replay: self,
            checkpoint_seq: checkpoint.seq,
            is_description_stale: checkpoint.description_revision != Some(DESCRIPTION_REVISION),
        }
    }

    /// The path and the last version of each removed document.
    pub(crate) fn removals(&self) -> impl Iterator<Item = (&DocPath, u64)> {
        let writes = self.writes_after(Seq::ZERO);
        let removals = writes.filter(|write| write.kind == WriteKind::Removal);
        removals.map(|write| (&write.change.path, write.change.version))
    }

    /// The removals whose files may remain: those after the checkpoint that no write has followed.
    pub(crate) fn unfinished_removals(&self, checkpoint: &Checkpoint) -> Vec<(DocPath, u64)> {
        let mut removals = BTreeMap::new();
        for WriteRecord { change, kind, .. } in self.writes_after(checkpoint.seq) {
            match kind {
                WriteKind::Removal => removals.insert(change.path.clone(), change.version),
                _ => removals.remove(&change.path),
            };
        }
        Vec::from_iter(removals)
    }

    fn writes_after(&self, start: Seq) -> impl Iterator<Item = &WriteRecord> {
        let records = self.records.iter();
        let valid = records.filter(move |(seq, _)| *seq > start && !self.voided.contains(seq));
        valid.map(|(_, write)| write)
    }

    /// The documents whose directories may owe a sync: those with a record after the checkpoint,
    /// other than a logged version.
    pub(crate) fn touched(&self, checkpoint: &Checkpoint) -> HashSet<DocPath> {
        self.unlogged
            .iter()
            .filter(|(seq, _)| *seq > checkpoint.seq)
            .map(|(_, path)| path.clone())
            .collect()
    }

    /// The changes that happened, oldest first, without those in `taken_back`.
    pub(crate) fn changes(
        self,
        taken_back: &HashSet<Seq>,
    ) -> impl DoubleEndedIterator<Item = (Seq, Change)> {
        let voided = self.voided;
        self.records
            .into_iter()
            .filter(move |(seq, _)| !voided.contains(seq) && !taken_back.contains(seq))
            .map(|(seq, write)| (seq, write.change))
    }
}
