//! The halves of a commit that a clustered shard runs apart: deciding commands on one node, and
//! applying their records on every node.

use std::sync::mpsc;

use jiff::Timestamp;
use source::{Code, Fault};
use tokio::sync::oneshot;

use super::shard::Shard;
use super::writer::{Writer, committed};
use crate::model::{Command, Decision, Record, Transaction, decide};
use crate::output::Committed;

impl Shard {
    /// Runs `job` on the writer's thread, where the shard does not change under it. If the future
    /// is dropped, the job still runs.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Writer) -> T + Send + 'static,
    ) -> Result<T, Fault> {
        let (sender, result) = oneshot::channel();
        self.queue
            .run(Box::new(move |writer| drop(sender.send(job(writer)))))?;
        result.await.map_err(|_| Code::Internal.into())
    }

    /// Like [`run`](Self::run), but blocks.
    pub(super) fn run_blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Writer) -> T + Send + 'static,
    ) -> Result<T, Fault> {
        let (sender, result) = mpsc::sync_channel(1);
        self.queue
            .run(Box::new(move |writer| drop(sender.send(job(writer)))))?;
        result.recv().map_err(|_| Code::Internal.into())
    }
}

impl Writer {
    /// Decides `commands` in order, and changes nothing. Returns the record of each accepted one.
    pub(crate) fn propose<'c>(
        &self,
        commands: impl Iterator<Item = &'c Command>,
    ) -> Vec<Option<Vec<u8>>> {
        let (index, at_ms) = (&self.shard.index, Timestamp::now().as_millisecond());
        let mut transaction = Transaction::new(index, index.totals());
        let records = commands.map(|command| {
            let Ok(Decision::Commit(record)) = decide(command, &mut transaction, at_ms) else {
                return None;
            };
            transaction.apply(&record).ok()?;
            let mut payload = Vec::new();
            record.encode_into(&mut payload);
            Some(payload)
        });
        records.collect()
    }

    /// The result of `command`, unless it needs a record.
    pub(crate) fn result_without_commit(
        &self,
        command: &Command,
    ) -> Option<Result<Committed, Fault>> {
        let shard = &self.shard;
        let mut transaction = Transaction::new(&shard.index, shard.index.totals());
        let (written, is_replayed) = match decide(command, &mut transaction, 0) {
            Ok(Decision::Commit(_)) => return None,
            Ok(Decision::Replayed(written)) => (written, true),
            Ok(Decision::Unchanged(written)) => (written, false),
            Err(fault) => return Some(Err(fault)),
        };
        Some(Ok(committed(shard, &written, shard.head(), is_replayed)))
    }

    /// Commits records that continue the shard: all of them, or none.
    pub(crate) fn replicate(&mut self, payloads: &[&[u8]]) -> Result<Vec<Committed>, Fault> {
        self.make_room()?;
        let shard = self.shard.clone();
        let mut transaction = Transaction::new(&shard.index, shard.index.totals());
        let (mut records, mut results) = (Vec::new(), Vec::new());
        for payload in payloads {
            let record = Record::decode(payload).ok_or(Code::LogDamaged)?;
            let written = transaction.apply(&record)?;
            results.push(committed(&shard, &written, transaction.last(), false));
            records.push((transaction.last(), record));
        }
        for ((seq, _), payload) in records.iter().zip(payloads) {
            self.push(*seq, payload);
        }
        self.finish(transaction, &records)?;
        Ok(results)
    }
}
