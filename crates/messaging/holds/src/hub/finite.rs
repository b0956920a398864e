//! Finite streams share their names with the ordinary hold channels. Each name is one or the other.

use std::collections::BTreeMap;

use source::{Code, Fault};

use super::Hub;
use crate::channel::Channel;
use crate::finite::{Status, Streams};

/// A hold channel that has holds on this node, or is a finite stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChannelStatus {
    /// Its name.
    pub channel: Channel,
    /// The holds on this node.
    pub receivers: usize,
    /// Set if it is a finite stream.
    pub stream: Option<Status>,
}

impl Hub {
    /// Enables finite streams. Only the first call has an effect.
    pub fn set_finite(&self, streams: Streams) {
        self.shared.finite.get_or_init(|| streams);
    }

    /// The finite streams, unless their log could not be opened.
    pub fn finite(&self) -> Result<&Streams, Fault> {
        let detail = "finite streams are unavailable; the server's log has the cause";
        let streams = self.shared.finite.get();
        streams.ok_or_else(|| Fault::detailed(Code::Internal, detail))
    }

    /// True if any node has created `channel` as a finite stream. Cancel-safe.
    pub async fn is_finite(&self, channel: &Channel) -> Result<bool, Fault> {
        let Some(streams) = self.shared.finite.get() else {
            return Ok(false);
        };
        if streams.contains(channel) {
            return Ok(true);
        }
        streams.catch_up().await?;
        Ok(streams.contains(channel))
    }

    /// Fails if this node knows one of `channels` as a finite stream. An ordinary hold on it would
    /// receive nothing, and an ordinary publication would reach none of its readers.
    pub fn check_not_finite<'a>(
        &self,
        channels: impl IntoIterator<Item = &'a Channel>,
    ) -> Result<(), Fault> {
        let Some(streams) = self.shared.finite.get() else {
            return Ok(());
        };
        match channels
            .into_iter()
            .find(|channel| streams.contains(channel))
        {
            Some(channel) => Err(Fault::detailed(Code::FiniteStream, format!("`{channel}`"))),
            None => Ok(()),
        }
    }

    /// Fails if ordinary holds are open on `channel`, which would receive nothing more.
    pub fn check_can_become_finite(&self, channel: &Channel) -> Result<(), Fault> {
        // A finite stream's readers count as receivers too, so it is looked up second.
        if self.receivers(channel) == 0 || self.finite()?.contains(channel) {
            return Ok(());
        }
        let detail = format!("ordinary holds are open on `{channel}`; choose another name");
        Err(Fault::detailed(Code::NotFinite, detail))
    }

    /// The channels that have holds on this node, and the finite streams, ordered by name.
    pub fn overview(&self) -> Vec<ChannelStatus> {
        let streams = self.shared.finite.get().into_iter().flat_map(Streams::list);
        let mut channels: BTreeMap<Channel, Option<Status>> =
            streams.map(|(name, status)| (name, Some(status))).collect();
        let receivers = self.counts().clone();
        for channel in receivers.keys() {
            channels.entry(channel.clone()).or_default();
        }
        let describe = |(channel, stream)| ChannelStatus {
            receivers: receivers.get(&channel).copied().unwrap_or_default(),
            channel,
            stream,
        };
        channels.into_iter().map(describe).collect()
    }
}
