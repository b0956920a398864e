//! Looks up the aggregates of a group on a second thread, while the writer decides its commands.
//!
//! A lookup in the tree takes longer than the rest of an append. The writer works from the front of
//! the group and the helper from the back, until they meet. The writer never waits for the helper:
//! it looks up whatever is not there yet.
//!
//! A result cannot be stale. Only the writer changes aggregates, and it reads the results before it
//! applies the group. Anything that the helper finds after that is never read.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::model::{Aggregate, Command, Lookup, Transaction};

/// The commands of one group, and the committed state of the first aggregate of each.
pub(super) struct Prefetch {
    commands: Vec<Command>,
    found: Box<[OnceLock<Aggregate>]>,
    /// How many commands the writer has taken.
    taken: AtomicUsize,
}

impl Prefetch {
    pub(super) fn new(commands: Vec<Command>) -> Self {
        Self {
            found: commands.iter().map(|_| OnceLock::new()).collect(),
            commands,
            taken: AtomicUsize::new(0),
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.commands.len()
    }

    /// The helper's part. A lookup that fails is left to the writer, which reports it.
    pub(super) fn run(&self, committed: &dyn Lookup) {
        for (at, command) in self.commands.iter().enumerate().rev() {
            if at < self.taken.load(Ordering::Relaxed) {
                return;
            }
            if let Some(Ok(aggregate)) = command.keys().next().map(|it| committed.aggregate(it)) {
                self.found[at].get_or_init(|| aggregate);
            }
        }
    }

    /// Returns the command `at`, and passes what was found for it to `transaction`.
    pub(super) fn take(&self, at: usize, transaction: &mut Transaction<'_>) -> &Command {
        self.taken.store(at + 1, Ordering::Relaxed);
        let command = &self.commands[at];
        if let Some((aggregate, key)) = self.found[at].get().zip(command.keys().next()) {
            transaction.preload(key, *aggregate);
        }
        command
    }
}
