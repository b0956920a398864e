//! Publishes the changes of an application's occupancy for its webhook.
//!
//! It compares states instead of forwarding changes, so a failed write or a failover delays an
//! event but does not lose it.

use std::collections::BTreeSet;
use std::time::Duration;

use channels::limits::BATCH_EVENTS_MAX;
use channels::{Event, Next, Watch};
use feed::Outlet;

use super::reported::{Reported, Timing};
use crate::names::ChannelName;
use crate::pusher::Pusher;
use crate::topics;

#[derive(Debug)]
pub(crate) struct Reporter {
    pusher: Pusher,
    app_id: String,
    /// The application's `webhook` topic.
    log: Watch,
    reported: Reported,
    /// The channels that may differ from what is reported. `None` while another node reports.
    unsettled: Option<BTreeSet<String>>,
}

impl Reporter {
    pub(crate) fn new(pusher: &Pusher, app_id: &str) -> Self {
        let topic = pusher.webhook_topic(app_id);
        let (retained, head) = pusher.hub().history(&topic, usize::MAX);
        let mut reporter = Self {
            log: pusher.hub().follow(&topic, &head, &Outlet::new()),
            pusher: pusher.clone(),
            app_id: app_id.to_owned(),
            reported: Reported::default(),
            unsettled: None,
        };
        retained.iter().for_each(|event| reporter.record(event));
        reporter
    }

    /// Notes that the occupancy of `channel` may have changed.
    pub(crate) fn mark_changed(&mut self, channel: &str) {
        if let Some(unsettled) = &mut self.unsettled {
            unsettled.insert(channel.to_owned());
        }
    }

    /// True if its last comparison has found nothing to report, or another node reports.
    pub(crate) fn is_settled(&self) -> bool {
        self.unsettled.as_ref().is_none_or(BTreeSet::is_empty)
    }

    /// Follows what another node reports.
    pub(crate) fn stand_by(&mut self) {
        self.unsettled = None;
        self.read_log();
    }

    /// Publishes up to one batch of events, and returns true if it did. Departures wait for
    /// `delay`. Cancelling it can cause a repeat.
    pub(crate) async fn report(&mut self, delay: Duration) -> bool {
        self.read_log();
        let hub = self.pusher.hub();
        let mut unsettled = self.unsettled.take().unwrap_or_else(|| self.all_channels());
        let now = self.pusher.now().elapsed;
        let mut due = Vec::new();
        unsettled.retain(|name| {
            if due.len() >= BATCH_EVENTS_MAX {
                return true;
            }
            let Ok(channel) = ChannelName::parse(name) else {
                return false;
            };
            let actual = hub.occupancy(&topics::channel_topic(hub, &self.app_id, &channel));
            let difference = self.reported.compare(name, &actual, Timing { now, delay });
            // The next comparison shows whether the events were stored.
            let is_unsettled = difference.has_absence || !difference.due.is_empty();
            due.extend(difference.due);
            is_unsettled
        });
        self.unsettled = Some(unsettled);
        let topic = self.log.topic();
        let events = due.iter().take(BATCH_EVENTS_MAX);
        let events = events.filter_map(|event| self.pusher.webhook_event(topic.clone(), event));
        let events = Vec::from_iter(events);
        // The broker logs a failure.
        !events.is_empty() && hub.publish_all(events, None).await.is_ok()
    }

    /// Those that are occupied, or are reported to be.
    fn all_channels(&self) -> BTreeSet<String> {
        let occupied = topics::listed_topics(self.pusher.hub(), &self.app_id);
        let names = occupied
            .iter()
            .map(|topic| topics::split(topic).1.to_owned());
        names.chain(self.reported.channels().cloned()).collect()
    }

    fn read_log(&mut self) {
        loop {
            match self.log.next() {
                Next::Event(event) => self.record(&event),
                // What was lost is reported again, if it still differs.
                Next::Gap { .. } | Next::Roster(_) => {}
                Next::Idle | Next::Closed | Next::Ended => return,
            }
        }
    }

    /// Skips the events of a later release.
    fn record(&mut self, event: &Event) {
        if let Some(message) = event.message()
            && let Ok(event) = serde_json::from_str(message.data.as_str())
        {
            self.reported.record(event);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use broker::{Broker, JournalBroker, JournalConfig};
    use channels::limits::BLOCK_LEN;
    use channels::{Backend, Hub, Limits, UserSettings};
    use prometheus_client::registry::Registry;
    use storage::Disk;
    use wire::Epoch;

    use super::*;

    /// In it, the users 1 and 2 join `presence-cache-r`, an event is triggered, and user 2 leaves.
    const LOG_FORMAT_1: &str = include_str!("../../testdata/log-format-1.ndjson");

    #[tokio::test]
    async fn a_log_of_format_1_has_the_cached_event_and_the_departures_to_report() {
        let root = tempfile::tempdir().unwrap();
        let storage = Arc::new(Disk::open(root.path()).unwrap());
        let config = JournalConfig {
            dir: "pusher".into(),
            bytes_max: 1 << 20,
            span: BLOCK_LEN,
        };
        let epoch = Epoch::from_random([7; 6]);
        let broker = Arc::new(JournalBroker::open(storage, config, epoch).unwrap());
        let backend = Backend {
            broker: broker.clone(),
            cluster: None,
        };
        let users = UserSettings::default();
        let hub = Hub::with_backend(crate::declarations(), Limits::default(), users, backend);
        hub.start().await.unwrap();
        for entry in LOG_FORMAT_1.lines() {
            broker.publish(entry.into(), None).await.unwrap();
        }
        let pusher = Pusher::new(hub, Vec::new(), &mut Registry::default());
        let data = |event: &Event| event.message().unwrap().data.as_str().to_owned();

        let channel = ChannelName::parse("presence-cache-r").unwrap();
        assert_eq!(
            data(&pusher.cached_event("1", &channel).unwrap()),
            r#"{"event":"A\\B","channel":"presence-cache-r","data":"{\"x\":1}"}"#
        );
        let mut reporter = Reporter::new(&pusher, "1");
        assert!(reporter.report(Duration::ZERO).await);
        assert!(!reporter.report(Duration::ZERO).await);
        let (last, _) = pusher.hub().history(&pusher.webhook_topic("1"), 3);
        let expected = [
            r#"{"name":"member_removed","channel":"presence-cache-r","user_id":"2"}"#,
            r#"{"name":"member_removed","channel":"presence-cache-r","user_id":"1"}"#,
            r#"{"name":"channel_vacated","channel":"presence-cache-r"}"#,
        ];
        assert_eq!(Vec::from_iter(last.iter().map(data)), expected);
    }
}
