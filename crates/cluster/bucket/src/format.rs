//! The names and contents of objects, and the hint message. See `docs/formats.md`.

use bytes::Bytes;
use documents::replica::{FileId, Record, Snapshot};
use object_store::path::Path;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use wire::{ContentHash, Epoch};

use crate::Error;

const FORMAT: u32 = 3;
/// Format 1 lacks the records of retention. There is no format 2.
const FORMATS: [u32; 2] = [1, FORMAT];
const HINT_FORMAT: u8 = 1;
pub(crate) const HINT_LEN: usize = 9;

/// A head with this many commits or bytes is full. This bounds the cost of a commit.
const SEGMENT_COMMITS_MAX: usize = 16;
const SEGMENT_BYTES_MAX: usize = 32 * 1024;

/// The newest segment of the log. A full head is copied to its [`segment_name`] and then replaced.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Head {
    /// The world id, which is the epoch of cursors.
    pub(crate) world: String,
    /// The sequence number in the first checkpoint of this log.
    pub(crate) base_seq: u64,
    /// A random id. A new log begins with each new world or migration.
    pub(crate) log: u64,
    pub(crate) segment: u64,
    /// Empty only before the first commit of the log.
    pub(crate) commits: Vec<Commit>,
}

impl Head {
    /// Returns true if the next commit begins a new segment. `len` is the stored size, so that all
    /// nodes agree.
    pub(crate) fn is_full(&self, len: usize) -> bool {
        self.commits.len() >= SEGMENT_COMMITS_MAX || len >= SEGMENT_BYTES_MAX
    }

    /// Returns the position after the last commit.
    pub(crate) fn end(&self) -> Position {
        Position {
            segment: self.segment,
            commits: self.commits.len(),
            receipt: self.commits.last().map(|commit| commit.receipt),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Commit {
    /// A random id, by which the writer recognises its commit after a lost response.
    pub(crate) receipt: u64,
    pub(crate) records: Vec<Record>,
}

/// A position between two commits of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) segment: u64,
    /// The commits of the segment that precede it, and the receipt of the last of them.
    pub(crate) commits: usize,
    pub(crate) receipt: Option<u64>,
}

impl Position {
    /// Returns a number that grows with every commit.
    pub(crate) const fn number(self) -> u64 {
        let start = self.segment.saturating_mul(SEGMENT_COMMITS_MAX as u64);
        start.saturating_add(self.commits as u64)
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) position: Position,
    pub(crate) state: Snapshot,
}

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    format: u32,
    content: T,
}

pub(crate) fn encode(content: &impl Serialize) -> Bytes {
    let envelope = Envelope {
        format: FORMAT,
        content,
    };
    let json = serde_json::to_vec(&envelope);
    json.expect("all keys are strings").into()
}

pub(crate) fn decode<T: DeserializeOwned>(name: &Path, bytes: &[u8]) -> Result<T, Error> {
    #[derive(Deserialize)]
    struct Version {
        format: u32,
    }
    let name = name.to_string();
    let detail = match serde_json::from_slice::<Envelope<T>>(bytes) {
        Ok(envelope) if FORMATS.contains(&envelope.format) => return Ok(envelope.content),
        result => result.err().map(|error| error.to_string()),
    };
    Err(match serde_json::from_slice(bytes) {
        Ok(Version { format }) if !FORMATS.contains(&format) => Error::Format { name, format },
        _ => Error::Damaged {
            name,
            detail: detail.unwrap_or_default(),
        },
    })
}

/// Encodes the hint that the log has reached commit `number`.
pub fn encode_hint(number: u64) -> [u8; HINT_LEN] {
    let mut hint = [HINT_FORMAT; HINT_LEN];
    hint[1..].copy_from_slice(&number.to_be_bytes());
    hint
}

/// Decodes a hint. Returns `None` for an unknown format.
pub fn decode_hint(bytes: &[u8]) -> Option<u64> {
    let number = bytes.strip_prefix(&[HINT_FORMAT])?.try_into();
    number.ok().map(u64::from_be_bytes)
}

pub(crate) fn head_name() -> Path {
    "head".into()
}

pub(crate) fn segments_prefix(log: u64) -> Path {
    format!("logs/{log:016x}/segments").into()
}

pub(crate) fn segment_name(log: u64, segment: u64) -> Path {
    format!("{}/{segment:020}", segments_prefix(log)).into()
}

pub(crate) fn checkpoints_prefix(log: u64) -> Path {
    format!("logs/{log:016x}/checkpoints").into()
}

/// Checkpoints are named after the segment in which replay continues, then the commit within it.
pub(crate) fn checkpoint_name(log: u64, position: Position) -> Path {
    let (segment, commits) = (position.segment, position.commits);
    format!("{}/{segment:020}-{commits:02}", checkpoints_prefix(log)).into()
}

pub(crate) fn files_prefix() -> Path {
    "versions".into()
}

/// The path is hashed because it may exceed the providers' limits on names.
pub(crate) fn file_name(file: &FileId) -> Path {
    let document = ContentHash::of(file.path.as_str().as_bytes()).hex();
    format!("versions/{document}/{}-{}", file.number, file.hash.hex()).into()
}

pub(crate) fn random() -> u64 {
    getrandom::u64().expect("the operating system provides random bytes")
}

pub(crate) fn random_epoch() -> Epoch {
    let [bytes @ .., _, _] = random().to_le_bytes();
    Epoch::from_random(bytes)
}
