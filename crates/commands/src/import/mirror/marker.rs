//! The metadata by which a mirror recognises its own versions.
//!
//! Each version that a mirror publishes has a marker, which names the mirror and the content. The
//! content is part of it because APPEND and editors copy metadata to their versions. A move copies
//! both, and adds a key of its own, which the mirror's versions never have.

use client::Document;
use wire::{ContentHash, Metadata};

/// The metadata key of the marker, whose value is `MIRROR:CONTENT:MOUNT_DEPTH`.
const KEY: &str = "import-source";

/// The metadata key that a move adds to the versions that it copies.
const MOVE_KEY: &str = "move-lineage";

/// The start of a hash. It guards against accidents, not forgery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ShortHash(u64);

impl From<ContentHash> for ShortHash {
    fn from(hash: ContentHash) -> Self {
        let start = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
        Self(u64::from_be_bytes(*start))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) mirror: ShortHash,
    /// The content of the file when the mirror wrote the marker.
    pub(super) content: ShortHash,
    /// See [`mount_depth`](super::folder::mount_depth).
    pub(super) mount_depth: usize,
}

impl Marker {
    /// The marker of `document`, which it may have inherited from an earlier version.
    pub(super) fn found_in(document: &Document) -> Option<Self> {
        let mut parts = document.metadata.get(KEY)?.split(':');
        let mut hash = || u64::from_str_radix(parts.next()?, 16).ok().map(ShortHash);
        Some(Self {
            mirror: hash()?,
            content: hash()?,
            mount_depth: parts.next()?.parse().ok()?,
        })
    }

    /// The marker of `document`, if a mirror published this content at this path.
    pub(super) fn valid_for(document: &Document) -> Option<Self> {
        let is_moved = document.metadata.get(MOVE_KEY).is_some();
        let marker = Self::found_in(document)?;
        (marker.content == document.content_hash.into() && !is_moved).then_some(marker)
    }

    /// Makes `metadata` that of a version with this marker.
    pub(super) fn add_to(self, metadata: &mut Metadata) {
        Self::remove_from(metadata);
        let (mirror, content) = (self.mirror.0, self.content.0);
        let value = format!("{mirror:016x}:{content:016x}:{}", self.mount_depth);
        metadata.set(KEY, value);
    }

    /// Makes `metadata` that of a version which neither a mirror nor a move wrote.
    pub(super) fn remove_from(metadata: &mut Metadata) {
        metadata.remove(KEY);
        metadata.remove(MOVE_KEY);
    }
}
