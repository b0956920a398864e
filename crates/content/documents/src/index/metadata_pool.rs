//! Shares one allocation among documents with equal metadata.

use std::collections::HashSet;
use std::sync::Arc;

use crate::PublisherMetadata;

/// The pool is emptied at this size, so that unique metadata does not accumulate in it.
const LEN_MAX: usize = 256;

/// Recently seen metadata. Even a map of one entry takes 600 bytes, and most documents have the
/// same one.
#[derive(Debug, Default)]
pub(crate) struct MetadataPool(HashSet<Arc<PublisherMetadata>>);

impl MetadataPool {
    /// Replaces `metadata` with an equal value from the pool, or adds it.
    pub(crate) fn share(&mut self, metadata: &mut Arc<PublisherMetadata>) {
        if let Some(shared) = self.0.get(metadata) {
            *metadata = Arc::clone(shared);
            return;
        }
        if self.0.len() == LEN_MAX {
            self.0.clear();
        }
        self.0.insert(Arc::clone(metadata));
    }
}
