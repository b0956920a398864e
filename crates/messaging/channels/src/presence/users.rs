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
use crate::payload::Payload;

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

    /// Takes the departures of the users whose members were all replaced by ones with another
    /// `meta`. Their new members remain in `transitions`, as joins.
    pub(super) fn split_returns(&self, transitions: &mut Vec<Transition>) -> Vec<Transition> {
        let mut sides: HashMap<Arc<str>, [Vec<Option<Payload>>; 2]> = HashMap::new();
        for Transition { before, after } in transitions.iter() {
            for (side, member) in [before, after].into_iter().enumerate() {
                if let Some(member) = member
                    && let Some(actor) = &member.actor
                {
                    sides.entry(actor.clone()).or_default()[side].push(member.meta.clone());
                }
            }
        }
        sides.retain(|actor, [before, after]| {
            let is_new = |meta| !before.contains(meta);
            self.0.get(actor) == Some(&before.len()) && after.iter().any(is_new)
        });
        let has_returned = |member: &mut Arc<Member>| {
            (member.actor.as_ref()).is_some_and(|actor| sides.contains_key(actor))
        };
        let departures = transitions.iter_mut().filter_map(|transition| {
            Some(Transition {
                before: Some(transition.before.take_if(has_returned)?),
                after: None,
            })
        });
        let departures = departures.collect();
        transitions.retain(|transition| transition.latest().is_some());
        departures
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
