//! `PUBLISH /` with `batch`: creates several documents. See [`wire::batch`].

use wire::{Metadata, Status, batch};

use super::{Answer, Ask, Handler, bad_request, response};

impl Handler {
    pub(super) fn create_batch(&self, ask: &Ask, len: usize) -> Answer {
        let documents = batch::decode(ask.request.body.clone(), len);
        let documents = documents.ok_or_else(|| bad_request("malformed batch"))?;
        let created = self.service.create_batch(&ask.caller, documents);
        let created = created.ok_or_else(|| bad_request("this store does not support batches"))?;
        let flags = created.iter().map(|it| if *it { b'1' } else { b'0' });
        Ok(response(Status::Ok, Metadata::new(), Vec::from_iter(flags)))
    }
}
