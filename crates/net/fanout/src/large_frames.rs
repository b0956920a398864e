//! Keeps one copy of a large frame that many slow clients have yet to read.
//!
//! A client that catches up has its own reader, and so its own encoding of a query's snapshot.
//! After a restart, all clients do that at once. Their frames differ only in the cursor near the
//! start, so the rest is compared with the frames that are still being sent.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use quota::{Account, Memory};

/// Smaller frames usually fit the socket's buffer.
pub(crate) const LARGE_FRAME_BYTES: usize = 256 << 10;

/// The cursors of a snapshot are within this many bytes of its start.
pub(crate) const CURSOR_BYTES_MAX: usize = 512;

/// The frames of one worker that are not completely sent.
#[derive(Debug, Default)]
pub(crate) struct LargeFrames(Vec<Weak<Vec<u8>>>);

struct Owner(Arc<Vec<u8>>);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl LargeFrames {
    /// Returns the existing copy of `bytes`, or makes one and charges it to `memory`.
    pub(crate) fn share(&mut self, bytes: &[u8], memory: &Memory) -> Bytes {
        self.0.retain(|frame| frame.strong_count() > 0);
        let existing = self
            .0
            .iter()
            .filter_map(Weak::upgrade)
            .find(|frame| **frame == bytes);
        let frame = existing.unwrap_or_else(|| {
            memory.charge_briefly(&Account::Server, bytes.len());
            let frame = Arc::new(bytes.to_vec());
            self.0.push(Arc::downgrade(&frame));
            frame
        });
        Bytes::from_owner(Owner(frame))
    }
}
