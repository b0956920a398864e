//! A scan of the mirrored folder. A file is read only if it may have changed since the last scan.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use unicode_normalization::UnicodeNormalization;
use wire::{ContentHash, DocPath};

use crate::import::unpublished::{Selection, Usage};
use crate::import::walk::{Rejection, walk};
use crate::source::read_file;

/// A file this recent can change again without a new timestamp: FAT counts in steps of 2 seconds.
const TIMESTAMP_STEP_SECONDS: i64 = 2;

/// The device and inode of a directory.
pub(super) type DirectoryId = (u64, u64);

/// A file's inode, length, and modification and status change times.
type Stamp = (u64, u64, [i64; 4]);

/// The state of the folder at one scan.
#[derive(Debug)]
pub(super) struct Folder {
    /// The canonical path of the folder.
    pub(super) root: PathBuf,
    /// The directory on the server.
    pub(super) prefix: DocPath,
    pub(super) notes: BTreeMap<DocPath, Note>,
    /// The attachments that are skipped, because no imported note uses them.
    pub(super) unused_attachments: BTreeSet<DocPath>,
    pub(super) refused: Vec<(PathBuf, Rejection)>,
    pub(super) others: Vec<PathBuf>,
    pub(super) hidden: usize,
    selection: Selection,
    /// Set if a scan has found notes in the directory that is now at `root`.
    populated: Option<DirectoryId>,
}

/// A Markdown file or an attachment.
#[derive(Clone, Debug)]
pub(super) struct Note {
    pub(super) file: PathBuf,
    /// `None` if the file cannot be read.
    pub(super) hash: Option<ContentHash>,
    /// Also true for a draft that is skipped, so that its document is archived.
    pub(super) is_empty: bool,
    usage: Usage,
    /// `None` if the file must be read again by the next scan.
    stamp: Option<Stamp>,
}

impl Folder {
    /// A folder that has not been scanned.
    pub(super) fn new(root: PathBuf, prefix: DocPath, selection: Selection) -> Self {
        Self {
            root,
            prefix,
            notes: BTreeMap::new(),
            unused_attachments: BTreeSet::new(),
            refused: Vec::new(),
            others: Vec::new(),
            hidden: 0,
            selection,
            populated: None,
        }
    }

    /// Scans the folder again. Blocks on the disk.
    pub(super) fn rescan(&self) -> Self {
        let before = directory_id(&self.root);
        let found = walk(&self.root, &self.prefix);
        let notes: BTreeMap<_, _> = found
            .items
            .into_iter()
            .map(|item| {
                let note = Note::read(item.file, self.notes.get(&item.path), self.selection);
                (item.path, note)
            })
            .collect();
        let id = directory_id(&self.root).filter(|after| before == Some(*after));
        let usages = Vec::from_iter(notes.iter().map(|(path, note)| (path, &note.usage)));
        Self {
            unused_attachments: self.selection.unused_attachments(&usages),
            populated: id.filter(|_| !notes.is_empty() || id == self.populated),
            notes,
            refused: found.refused,
            others: found.others,
            hidden: found.hidden,
            ..Self::new(self.root.clone(), self.prefix.clone(), self.selection)
        }
    }

    /// Returns false if the folder is missing, or looks like an empty mount point.
    pub(super) fn is_available(&self) -> bool {
        self.populated.is_some()
    }

    /// Returns true if the scan proves that the document `path` has no file with content.
    pub(super) fn lacks(&self, path: &DocPath) -> bool {
        if let Some(note) = self.notes.get(path) {
            return note.is_empty || self.unused_attachments.contains(path);
        }
        let composed = |file: &Path| PathBuf::from(String::from_iter(file.to_string_lossy().nfc()));
        let file = composed(&self.file_of(path));
        let is_unknown = |(refused, _): &(PathBuf, _)| file.starts_with(composed(refused));
        self.is_available() && !self.refused.iter().any(is_unknown)
    }

    /// The file that corresponds to the document `path`, whether or not it exists.
    pub(super) fn file_of(&self, path: &DocPath) -> PathBuf {
        if let Some(note) = self.notes.get(path) {
            return note.file.clone();
        }
        let mut file = self.root.clone();
        file.extend(path.segments().skip(self.prefix.segments().count()));
        file
    }
}

impl Note {
    fn read(file: PathBuf, previous: Option<&Self>, selection: Selection) -> Self {
        let settled = jiff::Timestamp::now().as_second() - TIMESTAMP_STEP_SECONDS;
        let metadata = fs::symlink_metadata(&file).ok();
        let stamp = metadata.filter(|it| it.ctime() < settled).map(|it| {
            let times = [it.mtime(), it.mtime_nsec(), it.ctime(), it.ctime_nsec()];
            (it.ino(), it.len(), times)
        });
        let is_same = |note: &&Self| stamp.is_some() && note.stamp == stamp && note.file == file;
        if let Some(note) = previous.filter(is_same) {
            return note.clone();
        }
        let body = read_file(&file).ok();
        let usage = selection.usage(&file, body.as_deref().unwrap_or_default());
        let is_empty = usage.is_skipped || body.as_ref().is_some_and(Vec::is_empty);
        Self {
            file,
            hash: body.as_deref().map(ContentHash::of),
            is_empty,
            usage,
            stamp: body.and(stamp),
        }
    }
}

/// Identifies the directory that is at `path` now.
pub(super) fn directory_id(path: &Path) -> Option<DirectoryId> {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.dev(), metadata.ino()))
}

/// The number of path components of the mount point of `file`, which need not exist. It changes
/// when that file system is unmounted and, unlike a device number, survives a reboot.
pub(super) fn mount_depth(file: &Path) -> usize {
    let directories = file.ancestors().skip(1);
    let mut devices = directories
        .filter_map(|dir| Some((dir, directory_id(dir)?.0)))
        .peekable();
    let own = devices.peek().map(|(_, device)| *device);
    let top = devices
        .take_while(|(_, device)| Some(*device) == own)
        .last();
    top.map_or(0, |(dir, _)| dir.components().count())
}
