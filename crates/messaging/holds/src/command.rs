//! A change to the holds, which runs on one node or goes through the cluster's log.

use std::time::Duration;

use crate::channel::Channel;
use crate::hub::{Hub, Outcome, PublishError};
use crate::item::Item;

/// A change to the holds.
#[derive(Clone, Debug)]
pub enum Command {
    /// Publishes the items in order.
    Publish(Vec<Item>),
    /// Publishes one item to each channel. A hold on several of them receives it once.
    PublishTo(Vec<Channel>, Box<Item>),
    /// Reports a gap on one channel.
    Gap(Channel),
    /// Reports a gap on every channel.
    GapAll,
}

impl Command {
    /// The channels to which it publishes.
    pub fn channels(&self) -> Vec<&Channel> {
        match self {
            Self::Publish(items) => items.iter().map(|item| &item.channel).collect(),
            Self::PublishTo(channels, _) => channels.iter().collect(),
            Self::Gap(_) | Self::GapAll => Vec::new(),
        }
    }
}

impl Hub {
    /// Runs `command` on this node, and returns the outcome of each item. Blocks on the disk if the
    /// hub is durable. A cluster uses [`submit`](crate::Hub::submit) instead.
    pub fn execute(&self, command: Command, now: Duration) -> Result<Vec<Outcome>, PublishError> {
        match command {
            Command::Publish(items) => self.publish(items, now),
            Command::PublishTo(channels, item) => self.publish_to(&channels, &item, now),
            Command::Gap(channel) => self.lose(&[channel], now).map(|()| Vec::new()),
            Command::GapAll => self.lose_all(now).map(|()| Vec::new()),
        }
    }
}
