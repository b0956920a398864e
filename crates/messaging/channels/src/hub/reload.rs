//! Replaces the declarations of a running hub.
//!
//! A topic keeps the declaration that it was made from. A reload *retires* the declarations that it
//! changes or removes. Their subscriptions end with a retryable error, so that clients subscribe
//! again from their cursors, under the new policy. Other channels keep their declarations.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};

use source::Fault;

use super::Hub;
use crate::cluster::Cluster;
use crate::declaration::{Declaration, Declarations, Phase};
use crate::event::{Content, DISCONNECT, Message};
use crate::topic::Topic;

/// A reload that has begun. Dropping it keeps the previous declarations.
#[derive(Debug)]
pub struct Reload {
    hub: Hub,
    outgoing: Vec<Arc<Declaration>>,
}

impl Hub {
    /// Begins to change or remove the channels `names`. Only one reload may be in progress.
    pub fn begin_reload(&self, names: &BTreeSet<String>) -> Reload {
        let current = self.declarations();
        let outgoing = Vec::from_iter(names.iter().filter_map(|name| current.get(name).cloned()));
        for declaration in &outgoing {
            declaration.set_phase(Phase::Reloading);
        }
        Reload {
            hub: self.clone(),
            outgoing,
        }
    }

    /// True if `channel` currently has the event `event`.
    pub fn declares(&self, channel: &str, event: &str) -> bool {
        let declarations = self.declarations();
        let declaration = declarations.get(channel);
        declaration.is_some_and(|declaration| declaration.event(event).is_some())
    }

    /// Makes the readers of `topic` notice the subscriptions that have ended.
    pub fn wake(&self, topic: &Topic) {
        self.timeline()
            .publish(topic, Content::Message(Message::internal(DISCONNECT)));
    }

    /// Records in the log which channels have a history from now on. Cancel-safe.
    pub async fn log_declarations(&self) -> Result<(), Fault> {
        if let Some(log) = &self.shared.log {
            self.reserve(log)
                .await
                .map_err(|error| self.fault(&error))?;
        }
        Ok(())
    }
}

impl Reload {
    /// Switches to `next`, and returns the topics to [`wake`](Hub::wake). A changed channel that
    /// `had_records` cannot be resumed from earlier, since it may now expose fewer columns.
    pub fn apply(mut self, next: Declarations, had_records: impl Fn(&str) -> bool) -> Vec<Topic> {
        let hub = &self.hub;
        let mut current = hub
            .shared
            .declarations
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        for declaration in self.outgoing.drain(..) {
            declaration.set_phase(Phase::Retired);
        }
        for channel in next.iter() {
            let is_resumable = current.get(channel.name()).is_some_and(|previous| {
                !previous.is_retired()
                    || previous.history().is_some() == channel.history().is_some()
                        && previous.needs_log() == channel.needs_log()
                        && previous.params().eq(channel.params())
                        && !had_records(channel.name())
            });
            if !is_resumable {
                hub.timeline().restart_history(channel.name());
            }
        }
        // Before a new subscription can replace the shared copy of a topic.
        let topics = hub.rooms().retired_topics();
        *current = Arc::new(next.keeping_unchanged(&current));
        drop(current);
        // This node has ignored the members of channels that it did not declare with presence.
        hub.cluster()
            .into_iter()
            .for_each(Cluster::request_snapshots);
        topics
    }
}

impl Drop for Reload {
    fn drop(&mut self) {
        for declaration in &self.outgoing {
            declaration.set_phase(Phase::Current);
        }
    }
}
