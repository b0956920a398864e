//! Counts the members of each user, so that a user arrives and leaves once however many
//! connections they have.
//!
//! ```text
//! ada opens a tab         ada: 1 connection, arrived
//! ada opens another       ada: 2 connections
//! ada closes both         ada: 0 connections
//! ```

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use super::Transition;
use crate::member::{Member, User};

/// The number of announced members with each actor.
#[derive(Default)]
pub(super) struct UserCounts(HashMap<Arc<str>, usize>);

impl UserCounts {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Applies `transitions`, and returns the users whose number of connections has changed.
    pub(super) fn apply(&mut self, transitions: &[Transition]) -> Vec<User> {
        let mut differences: BTreeMap<&Arc<str>, (isize, &Member)> = BTreeMap::new();
        for transition in transitions {
            for (member, step) in [(&transition.before, -1), (&transition.after, 1)] {
                if let Some(member) = member
                    && let Some(actor) = &member.actor
                {
                    differences.entry(actor).or_insert((0, member)).0 += step;
                }
            }
        }
        differences.retain(|_, (difference, _)| *difference != 0);
        let mut changed = Vec::new();
        for (actor, (difference, member)) in differences {
            let before = self.0.remove(actor).unwrap_or(0);
            let connections = before.saturating_add_signed(difference);
            if connections > 0 {
                self.0.insert(actor.clone(), connections);
            }
            changed.push(User {
                actor: actor.clone(),
                connections,
                has_arrived: before == 0,
                meta: member.meta.clone(),
            });
        }
        changed
    }

    /// The users of `members`, in the order of their first member.
    pub(super) fn of(&self, members: &[Arc<Member>]) -> Vec<User> {
        let mut seen = HashSet::new();
        let users = members.iter().filter_map(|member| {
            let actor = member.actor.as_ref().filter(|actor| seen.insert(*actor))?;
            Some(User {
                actor: actor.clone(),
                connections: self.0.get(actor).copied().unwrap_or(0),
                has_arrived: false,
                meta: member.meta.clone(),
            })
        });
        users.collect()
    }
}
