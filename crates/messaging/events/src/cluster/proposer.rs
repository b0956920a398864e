//! Gets a node's commands stored, one round at a time: as the writer, or through it.
//!
//! The follower replies to the commands that were stored. The others are decided again on this
//! node, against the stored state alone, so that no rejection depends on a change that is not
//! durable. A command that this would accept stays for the next round.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bus::async_nats::Subject;
use bus::{AppendError, Error};
use mutex::lock;
use source::{Code, Fault};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::format::{Claim, Commit, Entry, Position, Ticket, pack};
use super::forward::{self, Forwarded, Inbox};
use super::replica::{Batch, RETRY_DELAY, Replica, WRITE_TIMEOUT, unavailable};
use crate::model::Command;
use crate::store::Writer;

/// How long a silent writer is waited for. It doubles while writers keep timing out, so that on a
/// slow cluster some group completes before the next claim.
const FORWARD_TIMEOUT_MIN: Duration = Duration::from_secs(2);
const FORWARD_TIMEOUT_MAX: Duration = Duration::from_secs(8);

/// A round with fewer commands is followed by the next without a wait.
const GATHER_COMMANDS_MIN: usize = 4;
const GATHER_TIME_MAX: Duration = Duration::from_millis(5);

pub(super) struct Proposer<'a> {
    replica: &'a Replica,
    inbox: &'a Inbox,
    /// An earlier attempt may have stored a pending command, or may still store it.
    is_in_doubt: bool,
    round: u64,
    forward_timeout: Duration,
    /// Why the last round failed.
    cause: Option<String>,
}

impl<'a> Proposer<'a> {
    pub(super) const fn new(replica: &'a Replica, inbox: &'a Inbox) -> Self {
        Self {
            replica,
            inbox,
            is_in_doubt: false,
            round: 0,
            forward_timeout: FORWARD_TIMEOUT_MIN,
            cause: None,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let (batch, deadline) = self.replica.batch();
            let forwarded = std::mem::take(&mut *lock(self.inbox));
            if batch.is_empty() && forwarded.is_empty() {
                self.replica.has_work.notified().await;
                continue;
            }
            let deadline = deadline.unwrap_or_else(|| Instant::now() + WRITE_TIMEOUT);
            let (began, served) = (Instant::now(), batch.len() + count(&forwarded));
            let senders: Vec<_> = forwarded.values().map(|sent| sent.reply.clone()).collect();
            let bus = &self.replica.bus;
            let suspended = self.replica.wait_for(|state| state.suspension.is_some());
            let round = bus.unless_stalled(Box::pin(self.round(&batch, forwarded)));
            let result = tokio::select! {
                biased;
                () = suspended => {
                    // The suspension has failed this node's commands. The senders take over.
                    self.decline(senders).await;
                    continue;
                }
                result = timeout_at(deadline, round), if began < deadline => result.ok(),
                () = std::future::ready(()), if began >= deadline => None,
            };
            let fault = match result {
                Some(Ok(())) => {
                    self.cause = None;
                    self.gather(served, began.elapsed()).await;
                    continue;
                }
                Some(Err(AppendError::Bus(Error::Unavailable(cause)))) => {
                    self.cause = Some(cause);
                    sleep(RETRY_DELAY).await;
                    continue;
                }
                Some(Err(AppendError::Bus(error @ Error::Full(_)))) => {
                    self.decline(senders).await;
                    Fault::detailed(Code::StorageFull, error.to_string())
                }
                Some(Err(error)) => unavailable(&error.to_string()),
                None => {
                    let cause = self.cause.as_deref().unwrap_or("timed out");
                    unavailable(&format!("{cause}; the write may have been applied"))
                }
            };
            let last = batch.last().map_or(0, |(number, _)| *number);
            self.replica.fail(last, &fault);
        }
    }

    /// Responds without an offset, so that the senders try for themselves before their timeout.
    async fn decline(&self, senders: Vec<Subject>) {
        for sender in senders {
            let _ = self.replica.bus.client().publish(sender, "".into()).await;
        }
    }

    /// Under load, most callers that were just `served` send their next command at once. Starting
    /// with the first of them would make the others wait for two rounds, so this waits for them,
    /// at most as long as the last round took.
    async fn gather(&self, served: usize, round: Duration) {
        if served < GATHER_COMMANDS_MIN {
            return;
        }
        let waiting = || self.replica.pending_len() + count(&lock(self.inbox));
        let expected = waiting() + served;
        let gathering = async {
            while waiting() < expected {
                self.replica.has_work.notified().await;
            }
        };
        let _ = timeout(round.min(GATHER_TIME_MAX), gathering).await;
    }

    async fn round(
        &mut self,
        batch: &Batch,
        mut forwarded: HashMap<u64, Forwarded>,
    ) -> Result<(), AppendError> {
        let replica = self.replica;
        let _turn = replica.appending.lock().await;
        if self.is_in_doubt || replica.applied().claim.is_none() && !batch.is_empty() {
            return self.claim().await;
        }
        let admitted = self.keep_headroom(batch).await?;
        let batch = admitted.as_ref().unwrap_or(batch);
        // A sender can be ahead of this node.
        let term = forwarded.values().map(|it| it.term).max();
        replica.wait_for_offset(term.unwrap_or(0)).await;
        let position = replica.applied();
        let decided_at = match position.claim {
            Some(Claim { node, term }) if node == replica.node => {
                forwarded.retain(|_, it| it.term == term);
                self.write(position, batch, forwarded).await?
            }
            Some(writer) if !batch.is_empty() => self.forward(writer, batch).await,
            _ => None,
        };
        if let Some(offset) = decided_at {
            replica.wait_for_offset(offset).await;
            self.is_in_doubt = false;
            self.settle(batch).await?;
        }
        Ok(())
    }

    /// While NATS or this node's disk has room only for removals and compaction, refuses the
    /// appends of `batch` and returns the rest. The retry of a stored append still gets its result.
    async fn keep_headroom(&self, batch: &Batch) -> Result<Option<Batch>, AppendError> {
        let replica = self.replica;
        let appends = batch.iter().filter(|(_, command)| command.has_events());
        let bytes = appends.map(|(_, command)| command.bytes() as u64).sum();
        if bytes == 0 {
            return Ok(None);
        }
        let nats_error = replica.log.headroom_error();
        let admitted = match &nats_error {
            Some(error) => Err(Fault::detailed(Code::StorageFull, error.to_string())),
            None => replica.shard.admit_append(bytes, Instant::now().into()),
        };
        let Err(fault) = admitted else {
            return Ok(None);
        };
        replica.catch_up().await.map_err(retryable)?;
        self.settle(batch).await?;
        let (appends, rest): (Batch, Batch) =
            (self.still_pending(batch).into_iter()).partition(|(_, command)| command.has_events());
        let refusals = appends.iter().map(|(number, _)| {
            if let Some(error) = &nats_error {
                replica.log.report_refusal(error);
            }
            (*number, Err(fault.clone()))
        });
        replica.resolve(refusals.collect());
        Ok(Some(rest))
    }

    fn still_pending(&self, batch: &Batch) -> Batch {
        let (mut pending, _) = self.replica.batch();
        let last = batch.last().map_or(0, |(number, _)| *number);
        pending.retain(|(number, _)| *number <= last);
        pending
    }

    /// Becomes the writer, which ends every earlier attempt of any node.
    async fn claim(&mut self) -> Result<(), AppendError> {
        let replica = self.replica;
        // A node that cannot apply its claim must not depose a writer that works.
        replica.catch_up().await.map_err(retryable)?;
        replica.claim().await?;
        self.is_in_doubt = false;
        Ok(())
    }

    /// Decides and stores the commands. Returns an offset at which their outcome can be read, or
    /// `None` if another node has claimed the shard.
    async fn write(
        &mut self,
        position: Position,
        own: &Batch,
        forwarded: HashMap<u64, Forwarded>,
    ) -> Result<Option<u64>, AppendError> {
        let replica = self.replica;
        let batches = forwarded.iter().map(|(node, it)| (*node, &it.batch));
        let batches = [(replica.node, own)].into_iter().chain(batches);
        let commands = batches.flat_map(|(node, batch)| {
            let commands = batch.iter().cloned();
            commands.map(move |(number, command)| (Ticket { node, number }, command))
        });
        let commands: Vec<_> = commands.collect();
        let job = move |writer: &mut Writer| group(writer, position, &commands);
        let offset = match replica.shard.run(job).await.map_err(retryable)? {
            None => {
                replica.catch_up().await.map_err(retryable)?;
                replica.applied().offset
            }
            Some(group) => {
                self.is_in_doubt = true;
                let fence = replica.cursor(position.offset);
                match replica.log.append(group.into(), Some(&fence)).await {
                    Ok(cursor) => cursor.seq.get(),
                    Err(AppendError::Conflict) => {
                        // The record after the fence settles it, but may never be stored.
                        let next = replica.wait_for_offset(position.offset + 1);
                        self.is_in_doubt = timeout(FORWARD_TIMEOUT_MIN, next).await.is_err();
                        return Ok(None);
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        for Forwarded { reply, .. } in forwarded.into_values() {
            // A sender that gets no response claims the shard.
            let _ = (replica.bus.client().publish(reply, pack(&offset).into())).await;
        }
        Ok(Some(offset))
    }

    /// Like [`write`](Self::write), on another node.
    async fn forward(&mut self, writer: Claim, batch: &Batch) -> Option<u64> {
        let (replica, began) = (self.replica, Instant::now());
        (self.is_in_doubt, self.round) = (true, self.round + 1);
        let sent = forward::send(replica, writer, self.round, batch, self.forward_timeout);
        let response = tokio::select! {
            response = sent => response,
            () = replica.wait_for(|it| it.applied.claim != Some(writer)) => {
                self.is_in_doubt = false;
                return None;
            }
        };
        self.forward_timeout = match began.elapsed() {
            elapsed if response.is_some() => (elapsed * 2).max(FORWARD_TIMEOUT_MIN),
            elapsed => (elapsed * 2).max(self.forward_timeout),
        }
        .min(FORWARD_TIMEOUT_MAX);
        response
    }

    /// Replies to the commands of `batch` that were not stored and that would not be now.
    async fn settle(&self, batch: &Batch) -> Result<(), AppendError> {
        let left = self.still_pending(batch);
        if left.is_empty() {
            return Ok(());
        }
        let job = move |writer: &mut Writer| {
            let results = left.iter().filter_map(|(number, command)| {
                Some((*number, writer.result_without_commit(command)?))
            });
            results.collect()
        };
        let results = self.replica.shard.run(job).await.map_err(retryable)?;
        self.replica.resolve(results);
        Ok(())
    }
}

fn count(forwarded: &HashMap<u64, Forwarded>) -> usize {
    forwarded.values().map(|it| it.batch.len()).sum()
}

/// The stream record of the accepted `commands`, if there are any. If the state is newer than
/// `position`, the fence rejects it.
fn group(
    writer: &Writer,
    position: Position,
    commands: &[(Ticket, Arc<Command>)],
) -> Option<Vec<u8>> {
    let records = writer.propose(commands.iter().map(|(_, command)| &**command));
    let commits = commands.iter().zip(&records);
    let commits = commits.filter_map(|((ticket, _), record)| {
        let (ticket, record) = (*ticket, record.as_deref()?);
        Some(Commit { ticket, record })
    });
    let (after, commits) = (position.tail, commits.collect::<Vec<_>>());
    (!commits.is_empty()).then(|| pack(&Entry::Group { after, commits }))
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn retryable(fault: Fault) -> AppendError {
    Error::unavailable(fault.detail.as_deref().unwrap_or(fault.code.as_str())).into()
}
