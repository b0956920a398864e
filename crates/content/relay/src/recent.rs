//! What delivery needs to know about the changes in the ring, without I/O.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use documents::Change;
use documents::relay::INLINE_BYTES_MAX;
use wire::{ContentHash, DocPath};

use crate::reader::AGE_MAX;

/// The latest versions, for coalescing, and the small bodies of the last `len_max` changes.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    versions: HashMap<DocPath, u64>,
    version_order: VecDeque<(DocPath, u64)>,
    bodies: HashMap<ContentHash, (Arc<str>, Instant)>,
    body_order: VecDeque<(ContentHash, Instant)>,
    len_max: usize,
}

impl Recent {
    pub(crate) fn new(len_max: usize) -> Self {
        Self {
            len_max,
            ..Self::default()
        }
    }

    pub(crate) fn add_change(&mut self, change: &Change) {
        self.versions.insert(change.path.clone(), change.version);
        self.version_order
            .push_back((change.path.clone(), change.version));
        if self.version_order.len() > self.len_max
            && let Some((path, version)) = self.version_order.pop_front()
            && self.versions.get(&path) == Some(&version)
        {
            self.versions.remove(&path);
        }
    }

    /// Adds `bodies`, and removes the oldest ones at the limits of age and count.
    pub(crate) fn add_bodies(&mut self, bodies: Vec<String>, now: Instant) {
        for body in bodies.into_iter().filter(|it| it.len() <= INLINE_BYTES_MAX) {
            let hash = ContentHash::of(body.as_bytes());
            self.bodies.insert(hash, (body.into(), now));
            self.body_order.push_back((hash, now));
        }
        while let Some(&(hash, added)) = self.body_order.front()
            && (self.body_order.len() > self.len_max || now >= added + AGE_MAX)
        {
            self.body_order.pop_front();
            if self.bodies.get(&hash).is_some_and(|(_, at)| *at == added) {
                self.bodies.remove(&hash);
            }
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::new(self.len_max);
    }

    pub(crate) fn version(&self, path: &DocPath) -> Option<u64> {
        self.versions.get(path).copied()
    }

    pub(crate) fn body(&self, hash: &ContentHash) -> Option<Arc<str>> {
        self.bodies.get(hash).map(|(body, _)| body.clone())
    }
}
