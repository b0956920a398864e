//! Version files, with a cache of the most recent ones.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use documents::replica::FileId;
use wire::ContentHash;

use crate::format::file_name;
use crate::{Bucket, Error};

/// The size of the cache: 32 of the largest documents, or thousands of ordinary ones.
const CACHE_BYTES_MAX: usize = 32 << 20;

/// Reads and writes version files. They are immutable, so the cache is never stale.
#[derive(Debug)]
pub(crate) struct Files {
    bucket: Bucket,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    files: HashMap<ContentHash, Bytes>,
    /// Oldest first.
    order: VecDeque<ContentHash>,
    bytes: usize,
}

impl Files {
    pub(crate) fn new(bucket: Bucket) -> Self {
        Self {
            bucket,
            cache: Mutex::default(),
        }
    }

    pub(crate) fn cached(&self, file: &FileId) -> Option<Bytes> {
        self.cache().files.get(&file.hash).cloned()
    }

    /// Reads a file and verifies its hash.
    pub(crate) async fn get(&self, file: &FileId) -> Result<Bytes, Error> {
        if let Some(bytes) = self.cached(file) {
            return Ok(bytes);
        }
        let name = file_name(file);
        let (bytes, _) = self.bucket.require(&name).await?;
        if ContentHash::of(&bytes) != file.hash {
            return Err(Error::Damaged {
                name: name.to_string(),
                detail: "its content does not match its hash".to_owned(),
            });
        }
        self.cache().insert(file.hash, &bytes);
        Ok(bytes)
    }

    pub(crate) async fn put(&self, file: FileId, bytes: Bytes) -> Result<(), Error> {
        self.bucket.put(&file_name(&file), bytes.clone()).await?;
        self.cache().insert(file.hash, &bytes);
        Ok(())
    }

    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Cache {
    /// Copies `bytes`, which may be a slice of a much larger receive buffer.
    fn insert(&mut self, hash: ContentHash, bytes: &[u8]) {
        if self.files.contains_key(&hash) {
            return;
        }
        self.files.insert(hash, Bytes::copy_from_slice(bytes));
        self.order.push_back(hash);
        self.bytes += bytes.len();
        while self.bytes > CACHE_BYTES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.files.remove(&oldest).map_or(0, |file| file.len());
        }
    }
}
