//! Creates several small documents with one request.

use bytes::Bytes;
use wire::{DocPath, Status, Verb, batch};

use crate::client::Client;

impl Client {
    /// Tries to create up to [`batch::BATCH_DOCUMENTS_MAX`] small documents without metadata, and
    /// returns for each whether it was created. Existing documents are never changed.
    ///
    /// This is only an optimisation, and is not retried. [Publish](Self::publish) the remaining
    /// documents one by one, which also reports the reason for a failure. `None` means that the
    /// server or the transport did not accept the batch, or that the response was lost; any of
    /// the documents may then have been created.
    pub async fn create_batch(&self, documents: &[(DocPath, Bytes)]) -> Option<Vec<bool>> {
        if self.http().is_some() {
            return None;
        }
        let mut request = self.request(Verb::Publish, "/");
        request
            .metadata
            .set(batch::KEY, documents.len().to_string());
        request.body = batch::encode(documents);
        let response = self.send(&request, request.encode().ok()?).await;
        for (path, _) in documents {
            self.forget(path);
        }
        let response = response.ok()?;
        (response.status == Status::Ok && response.body.len() == documents.len())
            .then(|| response.body.iter().map(|byte| *byte == b'1').collect())
    }
}
