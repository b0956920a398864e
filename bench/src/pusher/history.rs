//! What publishers and connections saw, and the model that it is checked against.
//!
//! A channel's events are numbered in the order of their triggers. An acknowledged event is *due*
//! on a connection if it was triggered after the subscription had succeeded, and the connection
//! has since received a later event or was open at a checkpoint.
//!
//! ```text
//! event 0   triggered before the subscription    not due
//! event 1   acknowledged, not received           missed, because event 3 arrived
//! event 2   its trigger failed                   not due
//! event 3   acknowledged, received
//! event 4   acknowledged, not received           missed only if no close precedes the checkpoint
//! ```

use std::ops::Range;

use anyhow::ensure;

pub(super) struct History {
    /// For each channel and event number, whether the trigger was acknowledged.
    channels: Vec<Vec<bool>>,
    connections: Vec<Connection>,
}

/// One WebSocket from its subscription on. A client that reconnects has a new one.
struct Connection {
    channel: usize,
    due: Range<usize>,
    /// How often each event number was received.
    copies: Vec<usize>,
    is_open: bool,
}

#[derive(Clone, Copy)]
pub(super) struct ConnectionId(usize);

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) acknowledged: usize,
    pub(super) unacknowledged: usize,
    /// This and the following are sums over the connections.
    pub(super) due: usize,
    pub(super) missed: usize,
    pub(super) repeated: usize,
}

impl History {
    pub(super) fn new(channels: usize) -> Self {
        Self {
            channels: vec![Vec::new(); channels],
            connections: Vec::new(),
        }
    }

    /// Returns the number of an event that is about to be triggered.
    pub(super) fn trigger(&mut self, channel: usize) -> usize {
        self.channels[channel].push(false);
        self.triggered(channel) - 1
    }

    pub(super) fn triggered(&self, channel: usize) -> usize {
        self.channels[channel].len()
    }

    pub(super) fn acknowledge(&mut self, channel: usize, number: usize) {
        self.channels[channel][number] = true;
    }

    pub(super) fn subscribe(&mut self, channel: usize) -> ConnectionId {
        let next = self.triggered(channel);
        self.connections.push(Connection {
            channel,
            due: next..next,
            copies: Vec::new(),
            is_open: true,
        });
        ConnectionId(self.connections.len() - 1)
    }

    pub(super) fn receive(&mut self, id: ConnectionId, number: usize) -> anyhow::Result<()> {
        let connection = &mut self.connections[id.0];
        let triggered = self.channels[connection.channel].len();
        ensure!(number < triggered, "event {number} was never triggered");
        connection.copies.resize(triggered, 0);
        connection.copies[number] += 1;
        connection.due.end = connection.due.end.max(number + 1);
        Ok(())
    }

    pub(super) fn close(&mut self, id: ConnectionId) {
        self.connections[id.0].is_open = false;
    }

    pub(super) fn open_connections(&self) -> usize {
        let connections = self.connections.iter();
        connections.filter(|connection| connection.is_open).count()
    }

    /// True if no open connection would have missed an event after a checkpoint.
    pub(super) fn is_delivered(&self) -> bool {
        self.connections.iter().all(|connection| {
            let events = &self.channels[connection.channel];
            let has = |number: usize| !events[number] || connection.has(number);
            !connection.is_open || (connection.due.start..events.len()).all(has)
        })
    }

    /// Makes the events so far due on every open connection, so that no later close excuses them.
    pub(super) fn checkpoint(&mut self) {
        for connection in &mut self.connections {
            if connection.is_open {
                connection.due.end = self.channels[connection.channel].len();
            }
        }
    }

    pub(super) fn counts(&self) -> Counts {
        let mut counts = Counts::default();
        for &is_acknowledged in self.channels.iter().flatten() {
            counts.acknowledged += usize::from(is_acknowledged);
            counts.unacknowledged += usize::from(!is_acknowledged);
        }
        for connection in &self.connections {
            let events = &self.channels[connection.channel];
            for number in connection.due.clone().filter(|&number| events[number]) {
                counts.due += 1;
                counts.missed += usize::from(!connection.has(number));
            }
            for copies in &connection.copies {
                counts.repeated += copies.saturating_sub(1);
            }
        }
        counts
    }
}

impl Connection {
    fn has(&self, number: usize) -> bool {
        self.copies.get(number).is_some_and(|&copies| copies > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The triggers of the module's example, on a connection that receives `received`.
    fn example(received: &[usize]) -> (History, ConnectionId) {
        let mut history = History::new(1);
        history.trigger(0);
        let id = history.subscribe(0);
        for _ in 1..=4 {
            history.trigger(0);
        }
        for number in [0, 1, 3, 4] {
            history.acknowledge(0, number);
        }
        for &number in received {
            history.receive(id, number).unwrap();
        }
        (history, id)
    }

    #[test]
    fn only_acknowledged_events_after_the_subscription_are_due() {
        let (mut history, _) = example(&[1, 3, 4]);
        assert!(history.is_delivered());
        history.checkpoint();
        let expected = Counts {
            acknowledged: 4,
            unacknowledged: 1,
            due: 3,
            ..Counts::default()
        };
        assert_eq!(history.counts(), expected);
    }

    #[test]
    fn a_close_excuses_the_last_events_but_not_a_hole() {
        let (mut history, id) = example(&[3]);
        history.close(id);
        history.checkpoint();
        assert_eq!(history.counts().missed, 1);
    }

    #[test]
    fn a_close_does_not_excuse_events_before_a_checkpoint() {
        let (mut history, id) = example(&[1]);
        assert!(!history.is_delivered());
        history.checkpoint();
        history.close(id);
        assert_eq!(history.counts().missed, 2);
    }

    #[test]
    fn an_unacknowledged_event_may_arrive_only_once() {
        let (history, _) = example(&[1, 2, 2, 3, 4]);
        assert_eq!(history.counts().repeated, 1);
    }
}
