//! What an application has been told about its channels, and how the truth differs from that.
//!
//! The record changes only when an event comes back from the log, so every node has the same one,
//! and so has a server after a crash. For `presence-room`:
//!
//! ```text
//! 0 s   ada subscribes      channel_occupied and member_added are due, and then recorded
//! 5 s   ada reloads         she is absent, but is back within the delay: nothing is due
//! 9 s   ada leaves          she is absent
//! 12 s                      member_removed and channel_vacated are due
//! ```

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use channels::Occupancy;

use super::WebhookEvent;

/// The channels that are reported as occupied.
#[derive(Debug, Default)]
pub(super) struct Reported(HashMap<String, Channel>);

#[derive(Debug, Default)]
struct Channel {
    subscribers: Absence,
    users: BTreeMap<Arc<str>, Absence>,
}

/// Since when something that was reported has been missing.
#[derive(Debug, Default)]
struct Absence(Option<Duration>);

/// The time of a comparison, and how long a departure waits.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub(super) now: Duration,
    pub(super) delay: Duration,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub(super) struct Difference {
    /// The events to publish now.
    pub(super) due: Vec<WebhookEvent>,
    /// True if a departure is waiting for its delay, or is among `due`.
    pub(super) has_absence: bool,
}

impl Absence {
    /// Records an observation, and returns true if the departure is due.
    fn observe(&mut self, is_present: bool, timing: Timing) -> bool {
        self.0 = (!is_present).then(|| self.0.unwrap_or(timing.now));
        self.0
            .is_some_and(|since| timing.now >= since + timing.delay)
    }
}

impl Reported {
    pub(super) fn channels(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub(super) fn record(&mut self, event: WebhookEvent) {
        match event {
            WebhookEvent::ChannelOccupied { channel } => _ = self.0.entry(channel).or_default(),
            WebhookEvent::ChannelVacated { channel } => _ = self.0.remove(&channel),
            WebhookEvent::MemberAdded { channel, user_id } => {
                let users = &mut self.0.entry(channel).or_default().users;
                users.insert(user_id, Absence::default());
            }
            WebhookEvent::MemberRemoved { channel, user_id } => {
                if let Some(channel) = self.0.get_mut(&channel) {
                    channel.users.remove(&user_id);
                }
            }
            WebhookEvent::CacheMiss { .. } | WebhookEvent::ClientEvent { .. } => {}
        }
    }

    pub(super) fn compare(&mut self, name: &str, actual: &Occupancy, timing: Timing) -> Difference {
        let channel = || name.to_owned();
        let is_occupied = actual.subscriptions > 0;
        let mut due = Vec::new();
        let reported = self.0.get_mut(name);
        if reported.is_none() && is_occupied {
            due.push(WebhookEvent::ChannelOccupied { channel: channel() });
        }
        for user_id in &actual.users {
            if reported
                .as_ref()
                .is_none_or(|known| !known.users.contains_key(user_id))
            {
                due.push(WebhookEvent::MemberAdded {
                    channel: channel(),
                    user_id: user_id.clone(),
                });
            }
        }
        let Some(reported) = reported else {
            let has_absence = false;
            return Difference { due, has_absence };
        };
        let mut has_absence = !is_occupied;
        for (user_id, absence) in &mut reported.users {
            let is_present = actual.users.contains(user_id);
            has_absence |= !is_present;
            if absence.observe(is_present, timing) {
                due.push(WebhookEvent::MemberRemoved {
                    channel: channel(),
                    user_id: user_id.clone(),
                });
            }
        }
        if reported.subscribers.observe(is_occupied, timing) {
            due.push(WebhookEvent::ChannelVacated { channel: channel() });
        }
        Difference { due, has_absence }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares at `second`, records what is due, and returns the events' names and users.
    fn step(reported: &mut Reported, second: u64, users: &[&str]) -> Vec<String> {
        let actual = Occupancy {
            subscriptions: users.len(),
            users: users.iter().map(|user| Arc::from(*user)).collect(),
        };
        let timing = Timing {
            now: Duration::from_secs(second),
            delay: Duration::from_secs(3),
        };
        let mut names = Vec::new();
        for event in reported.compare("presence-room", &actual, timing).due {
            let json = serde_json::json!(event);
            let words = ["name", "user_id"].map(|member| json[member].as_str());
            names.push(Vec::from_iter(words.into_iter().flatten()).join(" "));
            reported.record(event);
        }
        names
    }

    #[test]
    fn a_departure_is_reported_once_unless_the_user_returns_in_time() {
        let reported = &mut Reported::default();
        let steps: [(u64, &[&str], &[&str]); 8] = [
            (0, &["ada"], &["channel_occupied", "member_added ada"]),
            (5, &[], &[]),
            (7, &["ada", "bob"], &["member_added bob"]),
            (9, &["bob"], &[]),
            (10, &[], &[]),
            (12, &[], &["member_removed ada"]),
            (13, &[], &["member_removed bob", "channel_vacated"]),
            (20, &[], &[]),
        ];
        for (second, users, expected) in steps {
            assert_eq!(step(reported, second, users), expected, "at {second} s");
        }
    }
}
