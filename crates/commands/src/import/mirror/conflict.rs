//! Decides what happens to a document that somebody else has written. Does no I/O.
//!
//! The *base* is the content that the file and the document last had in common.
//!
//! ```text
//! step                        file    tea.md   the mirror
//!
//! the mirror publishes        A       v1 A
//! an agent appends            A       v2 AB    warns; or with --write-back, writes AB to the file
//! a person edits the file     AC      v2 AB    copies AB to tea.conflict-2-HASH.md
//!                             AC      v3 AC    and then publishes the file
//! ```
//!
//! In doubt, a text is copied: a needless copy is a nuisance, but a missing one is a lost edit.

use client::Document;
use wire::DocPath;
use wire::limits::NAME_LEN_MAX;

use super::marker::{Marker, ShortHash};

/// The digits of the content hash in the name of a conflict copy. With the version, they tell the
/// copy from one that an earlier server has left in the folder.
const NAME_DIGITS: usize = 6;

/// The options that say which side is brought up to date.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    pub(super) update: bool,
    pub(super) write_back: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Both have changed. The document's text becomes a conflict copy, and the file is published.
    CopyAndPublish,
    Publish,
    /// The document has never belonged to this mirror.
    Refuse,
    /// Only the document has changed, and the folder must not be written.
    Warn,
    WriteBack,
}

/// What the latest versions of a document tell about its file.
#[derive(Debug)]
pub(super) struct Ancestry {
    mirror: ShortHash,
    current: ShortHash,
    /// The current version is the file of another mirror.
    is_from_other_mirror: bool,
    base: Option<ShortHash>,
    /// The contents that the document has had since the mirror's last version.
    contents: Vec<ShortHash>,
    /// False if the whole history is known, and no mirror has written any of it.
    pub(super) may_be_mirrored: bool,
}

impl Ancestry {
    /// `base` is known if the mirror has handled the file since it started.
    pub(super) fn new(mirror: ShortHash, current: &Document, base: Option<ShortHash>) -> Self {
        let marker = Marker::valid_for(current);
        Self {
            mirror,
            current: current.content_hash.into(),
            is_from_other_mirror: marker.is_some_and(|marker| marker.mirror != mirror),
            base,
            contents: Vec::new(),
            may_be_mirrored: false,
        }
    }

    /// Adds a version, from the current one backwards. Returns true if older ones do not matter.
    pub(super) fn add(&mut self, version: &Document) -> bool {
        let is_own = |marker: &Marker| marker.mirror == self.mirror;
        let marker = Marker::found_in(version);
        let is_last = Marker::valid_for(version).filter(is_own).is_some();
        let inherited = marker.filter(is_own).map(|marker| marker.content);
        self.may_be_mirrored |= marker.is_some();
        self.base = self.base.or(inherited);
        self.contents.push(version.content_hash.into());
        is_last
    }

    pub(super) const fn has_base(&self) -> bool {
        self.base.is_some()
    }

    pub(super) fn decide(&self, file: ShortHash, policy: Policy) -> Action {
        let is_mirrored = self.has_base();
        // The file can have a later version than the base, if it was fetched or written back.
        let is_file_unedited = self.base == Some(file) || self.contents.contains(&file);
        if !is_mirrored && !policy.update {
            Action::Refuse
        } else if file == self.current || self.base == Some(self.current) {
            Action::Publish
        } else if is_file_unedited && policy.write_back {
            Action::WriteBack
        } else if is_file_unedited && !policy.update {
            Action::Warn
        } else if policy.update && self.is_from_other_mirror {
            // Two such mirrors replace each other's text for ever, and would copy it each time.
            Action::Publish
        } else if is_mirrored || self.may_be_mirrored {
            Action::CopyAndPublish
        } else {
            Action::Publish
        }
    }
}

/// The path of the conflict copy of `document`, which is the same in every attempt.
pub(super) fn copy_path(path: &DocPath, document: &Document) -> Option<DocPath> {
    let (stem, extension) = path.name().rsplit_once('.')?;
    let version = document.version?;
    let digits = &document.content_hash.hex()[..NAME_DIGITS];
    let suffix = format!(".conflict-{version}-{digits}.{extension}");
    let stem = &stem[..stem.floor_char_boundary(NAME_LEN_MAX.saturating_sub(suffix.len()))];
    path.parent()?.child(&format!("{stem}{suffix}")).ok()
}
