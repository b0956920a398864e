//! Reading one version of a message, and recognising the writes that led to it.

use jiff::Timestamp;
use wire::{ContentHash, DocPath, Status};

use super::state::{Rejection, State, WRITE_ID};
use crate::exchange::AnswerError;
use crate::{Client, Document, Draft, Error, Which};

/// The versions in which a retry looks for its first write. Each costs a read.
const REPLAY_VERSIONS_MAX: u64 = 16;

/// The length of a ULID, for which every message has room in its metadata.
const WRITE_ID_LEN: usize = 26;

/// One version of a message.
pub(super) struct Stored {
    pub(super) document: Document,
    pub(super) version: u64,
    pub(super) modified: Timestamp,
    pub(super) is_archived: bool,
}

impl Stored {
    /// Returns the current version. Fails if the message is archived.
    pub(super) async fn fetch(client: &Client, path: &DocPath) -> Result<Self, Error> {
        Self::new(client, client.fetch(path, Which::Current).await?, false)
    }

    /// Returns the last version, also of an archived message.
    pub(super) async fn fetch_last(client: &Client, path: &DocPath) -> Result<Self, Error> {
        match Self::fetch(client, path).await {
            Err(error) if error.status() == Some(Status::Archived) => {
                Self::fetch_archived(client, path, client.versions(path, None).await?.current).await
            }
            result => result,
        }
    }

    /// Returns the version `last` of a message that is known to be archived.
    pub(super) async fn fetch_archived(
        client: &Client,
        path: &DocPath,
        last: u64,
    ) -> Result<Self, Error> {
        Self::new(
            client,
            client.fetch(path, Which::Version(last)).await?,
            true,
        )
    }

    /// Reads the state. An archived message is closed, even if no worker has closed it.
    pub(super) fn state(&self) -> Result<State, Rejection> {
        let mut state = State::decode(&self.document.metadata)?;
        state.is_closed |= self.is_archived;
        Ok(state)
    }

    /// Returns the next version, with the same text and another state.
    pub(super) fn with_state(&self, state: &State, write_id: &str) -> Draft {
        let mut metadata = self.document.metadata.clone();
        state.encode(write_id, &mut metadata);
        Draft {
            body: self.document.body.clone(),
            expected: Some(self.version),
            metadata,
        }
    }

    /// Returns the version that `write_id` wrote, if that is this one or a recent one before it.
    pub(super) async fn find_write(
        &self,
        client: &Client,
        path: &DocPath,
        write_id: &str,
    ) -> Result<Option<u64>, Error> {
        if self.document.metadata.get(WRITE_ID) == Some(write_id) {
            return Ok(Some(self.version));
        }
        // Version 1 is the sender's.
        let oldest = self.version.saturating_sub(REPLAY_VERSIONS_MAX - 1).max(2);
        for version in (oldest..self.version).rev() {
            let document = match client.fetch(path, Which::Version(version)).await {
                // A rule of retention has removed it.
                Err(error) if error.status() == Some(Status::NotFound) => break,
                result => result?,
            };
            if document.metadata.get(WRITE_ID) == Some(write_id) {
                return Ok(Some(version));
            }
        }
        Ok(None)
    }

    fn new(client: &Client, document: Document, is_archived: bool) -> Result<Self, Error> {
        let missing = |key| client.lie(AnswerError::Key(key));
        let modified = document
            .modified
            .as_ref()
            .and_then(|time| time.parse().ok());
        Ok(Self {
            version: document.version.ok_or_else(|| missing("version"))?,
            modified: modified.ok_or_else(|| missing("modified"))?,
            document,
            is_archived,
        })
    }
}

/// Returns a write ID that is the same for every retry of `request` with `key`.
pub(super) fn keyed_write_id(key: &str, request: &[u8]) -> String {
    let encoded = [format!("{}:{key}", key.len()).as_bytes(), request].concat();
    ContentHash::of(&encoded).hex()[..WRITE_ID_LEN].to_owned()
}
