//! Sends the files of an import: small new ones in batches, and the others one by one.
//!
//! What a batch does not create is sent again alone, which yields its outcome. No more batches
//! are sent to a server that does not support them, or after many in a row got no response.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use client::{BatchError, Client, Entry};
use tokio::task::JoinSet;
use wire::DocPath;
use wire::batch::BATCH_DOCUMENTS_MAX;
use wire::limits::BODY_LEN_MAX;

use super::place::{Outcome, place, read_note};
use super::tally::Tally;
use super::unpublished::UNUSED;
use super::{ImportArgs, Item, UNDER_WAY_MAX};
use crate::failure::Failure;

/// A batch starts while fewer requests than this are in flight. The server works on each batch
/// with one thread, so it needs several to stay busy during a sync.
const BATCHES_IN_FLIGHT: usize = 8;

/// Consecutive batches with an unknown outcome that turn batching off. One lost connection can fail
/// all that are in flight.
const UNKNOWN_OUTCOMES_LIMIT: usize = 2 * BATCHES_IN_FLIGHT;

/// With its header, a larger file would not fit in a journal record.
const BATCHED_BYTES: usize = 8000;

/// The files that are read and have no outcome yet.
pub(super) struct Uploader<'a> {
    client: &'a Client,
    tally: &'a mut Tally,
    args: &'a ImportArgs,
    unused_attachments: BTreeSet<DocPath>,
    uses_batches: bool,
    unknown_outcomes: usize,
    batch: Vec<PendingFile>,
    singles: VecDeque<PendingFile>,
    requests: JoinSet<Result<Finished, Failure>>,
}

struct PendingFile {
    item: Item,
    body: Bytes,
    /// What the server has at the same path.
    known: Option<Entry>,
    /// The directory could be listed, so `known` is reliable.
    is_listed: bool,
    /// The document did not exist before a batch whose outcome is unknown.
    may_be_created: bool,
}

enum Finished {
    Batch(Vec<PendingFile>, Result<Vec<bool>, BatchError>),
    Single(DocPath, Outcome),
}

impl<'a> Uploader<'a> {
    pub(super) fn new(
        client: &'a Client,
        tally: &'a mut Tally,
        args: &'a ImportArgs,
        unused_attachments: BTreeSet<DocPath>,
    ) -> Self {
        Self {
            client,
            tally,
            args,
            unused_attachments,
            uses_batches: true,
            unknown_outcomes: 0,
            batch: Vec::new(),
            singles: VecDeque::new(),
            requests: JoinSet::new(),
        }
    }

    /// Reads a file and queues it. Waits while too many requests are in flight.
    pub(super) async fn add(
        &mut self,
        item: Item,
        known: Option<Entry>,
        is_listed: bool,
    ) -> Result<(), Failure> {
        let body = match read_note(&item.file) {
            Ok(body) => Bytes::from(body),
            Err(outcome) => return self.tally.count(item.path.as_str(), &outcome),
        };
        self.tally.check_front_matter_of(&item.file, &body);
        if let Some(mut reason) = self.reason_to_skip(&item, &body) {
            if known.is_some_and(|entry| !entry.is_archived) {
                reason += "; it is already on the server, and `tidings archive` removes it";
            }
            return self
                .tally
                .count(item.path.as_str(), &Outcome::Skipped(reason));
        }
        let file = PendingFile {
            item,
            body,
            known,
            is_listed,
            may_be_created: false,
        };
        if self.uses_batches && file.known.is_none() && file.body.len() <= BATCHED_BYTES {
            self.batch.push(file);
        } else {
            self.singles.push_back(file);
        }
        if self.batch.len() == BATCH_DOCUMENTS_MAX {
            self.send_batch().await?;
        }
        self.send_singles().await
    }

    fn reason_to_skip(&self, item: &Item, body: &[u8]) -> Option<String> {
        if self.unused_attachments.contains(&item.path) {
            Some(UNUSED.to_owned())
        } else {
            self.args.selection().reason_to_skip(&item.file, body)
        }
    }

    /// Sends the rest, and waits for every outcome.
    pub(super) async fn finish(mut self) -> Result<(), Failure> {
        self.send_batch().await?;
        self.send_singles().await?;
        while !self.requests.is_empty() {
            self.wait_for_fewer_than(self.requests.len()).await?;
            self.send_singles().await?;
        }
        Ok(())
    }

    async fn send_batch(&mut self) -> Result<(), Failure> {
        self.wait_for_fewer_than(BATCHES_IN_FLIGHT).await?;
        let (client, files) = (self.client.clone(), std::mem::take(&mut self.batch));
        if !self.uses_batches || files.len() < 2 {
            self.singles.extend(files);
            return Ok(());
        }
        self.requests.spawn(async move {
            let documents = files
                .iter()
                .map(|it| (it.item.path.clone(), it.body.clone()));
            let documents = Vec::from_iter(documents);
            let created = client.create_batch(&documents).await;
            Ok(Finished::Batch(files, created))
        });
        Ok(())
    }

    async fn send_singles(&mut self) -> Result<(), Failure> {
        while let Some(file) = self.singles.pop_front() {
            // Large files that shared a slow link would all miss their deadlines.
            let is_large = file.body.len() > BODY_LEN_MAX;
            self.wait_for_fewer_than(if is_large { 1 } else { UNDER_WAY_MAX })
                .await?;
            let (client, update) = (self.client.clone(), self.args.update);
            self.requests.spawn(async move {
                let known = file.known.as_ref();
                let outcome = match place(&client, &file.item, file.body, known, update).await? {
                    // The document was not listed before the batch, so the batch created it.
                    Outcome::Unchanged if file.may_be_created => Outcome::Created,
                    outcome => outcome,
                };
                Ok(Finished::Single(file.item.path, outcome))
            });
        }
        Ok(())
    }

    async fn wait_for_fewer_than(&mut self, count: usize) -> Result<(), Failure> {
        while self.requests.len() >= count
            && let Some(joined) = self.requests.join_next().await
        {
            match joined.map_err(|error| Failure::no(format!("import task failed: {error}")))?? {
                Finished::Single(path, outcome) => self.tally.count(path.as_str(), &outcome)?,
                Finished::Batch(mut files, Err(error)) => {
                    let is_unknown = error == BatchError::UnknownOutcome;
                    self.unknown_outcomes += usize::from(is_unknown);
                    self.uses_batches &= error != BatchError::Unsupported
                        && self.unknown_outcomes < UNKNOWN_OUTCOMES_LIMIT;
                    for file in &mut files {
                        file.may_be_created = is_unknown && file.is_listed;
                    }
                    self.singles.extend(files);
                }
                Finished::Batch(files, Ok(created)) => {
                    self.unknown_outcomes = 0;
                    for (file, is_created) in files.into_iter().zip(created) {
                        match is_created {
                            true => self
                                .tally
                                .count(file.item.path.as_str(), &Outcome::Created)?,
                            false => self.singles.push_back(file),
                        }
                    }
                }
            }
        }
        Ok(())
    }
}
