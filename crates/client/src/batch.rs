//! Creates several small documents with one request.

use bytes::Bytes;
use thiserror::Error;
use wire::{DocPath, Status, Verb, batch};

use crate::client::Client;

/// Why a batch failed as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum BatchError {
    /// Nothing was created, but a later batch may succeed.
    #[error("the batch was not sent or was rate-limited")]
    NotApplied,
    /// Any of the documents may have been created.
    #[error("the batch got no usable response")]
    UnknownOutcome,
    /// Nothing was created, and a later batch would fail too.
    #[error("the server or the transport does not support batches")]
    Unsupported,
}

impl Client {
    /// Tries to create up to [`batch::BATCH_DOCUMENTS_MAX`] small documents without metadata, and
    /// returns for each whether it was created. Existing documents are never changed.
    ///
    /// This is only an optimisation, and is not retried. [Publish](Self::publish) the remaining
    /// documents one by one, which also reports the reason for a failure.
    pub async fn create_batch(
        &self,
        documents: &[(DocPath, Bytes)],
    ) -> Result<Vec<bool>, BatchError> {
        if self.http().is_some() {
            return Err(BatchError::Unsupported);
        }
        let mut request = self.request(Verb::Publish, "/");
        request
            .metadata
            .set(batch::KEY, documents.len().to_string());
        request.body = batch::encode(documents);
        let encoded = request.encode().map_err(|_| BatchError::NotApplied)?;
        let response = self.send(&request, encoded).await;
        for (path, _) in documents {
            self.forget(path);
        }
        let response = response.map_err(|error| match error.is_unbegun() {
            true => BatchError::NotApplied,
            false => BatchError::UnknownOutcome,
        })?;
        match response.status {
            Status::Ok if response.body.len() == documents.len() => {
                Ok(response.body.iter().map(|byte| *byte == b'1').collect())
            }
            Status::Ok | Status::ServerError => Err(BatchError::UnknownOutcome),
            Status::Closing | Status::RateLimited => Err(BatchError::NotApplied),
            // Without the extension, the status depends on which check `PUBLISH /` fails first.
            _ => Err(BatchError::Unsupported),
        }
    }
}
