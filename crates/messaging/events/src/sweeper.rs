//! Runs the [`Sweep`]s of one shard: reads its journal, and submits their commands.

use std::sync::atomic::Ordering;
use std::sync::mpsc;

use source::{Code, Fault};

use crate::model::{Command, Scope, Sweep};
use crate::output::Committed;
use crate::store::{Reply, Shard};

/// Changes that a sweep passes before it submits their commands. They fit in the write queue.
const STEP_CHANGES: usize = 4_096;

/// How often removals are decided again because their aggregates changed meanwhile.
const ATTEMPTS_MAX: usize = 4;

type Outcome = Result<Committed, Fault>;

pub(crate) struct Sweeper<'a> {
    pub(crate) shard: &'a Shard,
    pub(crate) submit: &'a dyn Fn(Command, Reply) -> Result<(), Fault>,
}

impl Sweeper<'_> {
    /// Advances `sweep` up to the first record after `cutoff_ms`. After a failure, the next call
    /// continues with the same commands. Blocks.
    pub(crate) fn run(&self, sweep: &mut Sweep, cutoff_ms: i64) -> Result<(), Fault> {
        let head = self.shard.head();
        let mut is_done = false;
        loop {
            self.commit(sweep)?;
            if is_done || sweep.position() >= head {
                return Ok(());
            }
            if self.shard.queue.is_closed() {
                return Err(Code::Draining.into());
            }
            let mut changes = 0;
            let everything = [Scope::default()];
            self.shard
                .scan(&everything, sweep.position(), head, &mut |last, record| {
                    is_done = record.at_ms > cutoff_ms;
                    if !is_done {
                        sweep.pass(last, record, self.shard.state());
                        changes += record.entries.len();
                    }
                    Ok(!is_done && changes < STEP_CHANGES)
                })?;
        }
    }

    fn commit(&self, sweep: &mut Sweep) -> Result<(), Fault> {
        let mut result = Ok(());
        for _ in 0..ATTEMPTS_MAX {
            let results = self.execute_all(sweep.removals(self.shard.state())?)?;
            let count = results.iter().filter(|result| result.is_ok()).count();
            let removals = &self.shard.counters.retention_removals;
            removals.fetch_add(count as u64, Ordering::Relaxed);
            result = worst(results);
            if !result.as_ref().is_err_and(is_conflict) {
                break;
            }
        }
        result?;
        worst(self.execute_all(sweep.expiries()?)?)?;
        sweep.settle();
        Ok(())
    }

    /// Waits for the results of all `commands`.
    fn execute_all(&self, commands: Vec<Command>) -> Result<Vec<Outcome>, Fault> {
        let (sender, results) = mpsc::channel();
        let count = commands.len();
        for command in commands {
            let sender = sender.clone();
            (self.submit)(command, Box::new(move |result| drop(sender.send(result))))?;
        }
        drop(sender);
        let results = (0..count).map(|_| results.recv().map_err(|_| Code::Internal)?);
        Ok(results.collect())
    }
}

/// Returns a conflict only if there is no other failure.
fn worst(results: Vec<Outcome>) -> Result<(), Fault> {
    let faults = results.into_iter().filter_map(Result::err);
    faults.min_by_key(is_conflict).map_or(Ok(()), Err)
}

/// True if a client or another node has changed the aggregate first.
const fn is_conflict(fault: &Fault) -> bool {
    matches!(
        fault.code,
        Code::VersionConflict | Code::AggregateDeleted | Code::NotFound
    )
}
