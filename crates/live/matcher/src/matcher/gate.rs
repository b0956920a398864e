//! Connects the callers whose gate is open to the result that they share.
//!
//! Each caller keeps an instance, which reads only the gate. While that is open, the instance is a
//! *follower*: its history takes the shared rows, so its cursors never stand for rows that the
//! caller was not granted. Its position stops while the gate or the shared result is stale:
//!
//! ```text
//! commit 11   removes Ann from the team, and adds an issue: both become stale
//!             the shared result is read: Bob receives the issue at 11, and Ann stays at 10
//!             Ann's gate is read: it is closed, so she receives an empty list at 11
//! ```

use std::collections::{BTreeSet, HashMap};

use super::instance::State;
use super::publish::Version;
use super::{Matcher, get, resume_id};
use crate::observer::Role;
use crate::routing::Id;

#[derive(Debug, Default)]
pub(super) struct Gates {
    /// Each shared instance with each of its followers.
    pairs: BTreeSet<(Id, Id)>,
    /// For each follower, the shared instance, and the position from which its gate is open.
    open: HashMap<Id, (Id, u64)>,
}

impl Gates {
    pub(super) fn followers(&self, shared: Id) -> impl Iterator<Item = Id> {
        self.pairs
            .range((shared, 0)..=(shared, Id::MAX))
            .map(|(_, follower)| *follower)
    }

    pub(super) fn shared(&self, follower: Id) -> Option<Id> {
        self.open.get(&follower).map(|(shared, _)| *shared)
    }

    pub(super) fn detach(&mut self, follower: Id) {
        if let Some((shared, _)) = self.open.remove(&follower) {
            self.pairs.remove(&(shared, follower));
        }
    }
}

impl Matcher {
    /// Notes that the gate of the instance `id` is open at the head.
    pub(super) fn follow(&mut self, id: Id) {
        let instance = &self.instances[&id];
        let query = instance.query.clone();
        let caller = instance.footprint.caller().clone();
        let gate = query.plan.gate.as_ref().expect("only a gate can be open");
        let inputs = gate.shared_inputs(&instance.inputs);
        // No declared name has a space.
        let identity = resume_id(&format!("shared {}", query.name), &inputs);
        if !self.ids.contains_key(&identity) {
            let observer = instance.output.observer.clone();
            self.insert(&query, inputs, identity, &caller, Role::Shared, observer);
        }
        let shared = self.ids[&identity];
        get(&mut self.instances, shared)
            .footprint
            .share_with(&caller);
        let seq = self.position();
        self.gates.pairs.insert((shared, id));
        self.gates.open.insert(id, (shared, seq));
        if self.limits.read_budget.is_some() && !self.is_budgeted(id) {
            self.hurry(shared, seq);
        }
        if self.instances[&shared].state == State::Idle {
            self.copy(
                shared,
                [id],
                Version {
                    seq,
                    is_stale: false,
                },
            );
        }
    }

    /// Publishes a shared result to the followers whose gate is open at its position.
    pub(super) fn publish_to_followers(&mut self, shared: Id, version: Version) {
        let is_open = |follower: &Id| {
            self.instances[follower].state == State::Idle
                && self.gates.open[follower].1 <= version.seq
        };
        self.copy(
            shared,
            Vec::from_iter(self.gates.followers(shared).filter(is_open)),
            version,
        );
        let instance = get(&mut self.instances, shared);
        instance.is_new = false;
        instance.is_grouped &= version.is_stale;
        if !version.is_stale {
            self.stale.remove(&shared);
        }
    }

    fn copy(&mut self, shared: Id, followers: impl IntoIterator<Item = Id>, version: Version) {
        let source = get(&mut self.instances, shared);
        let is_grouped = source.is_grouped;
        let contents = source
            .contents
            .take()
            .expect("a shared result keeps its rows between reads");
        for id in followers {
            let follower = get(&mut self.instances, id);
            follower.bytes = contents.rows.bytes;
            follower.is_grouped |= is_grouped;
            self.publish(id, Some(&contents.rows.records), version);
        }
        get(&mut self.instances, shared).contents = Some(contents);
    }
}
