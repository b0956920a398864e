//! Beginning to follow channels, and going on where somebody left off.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use feed::{Merged, Outlet};
use wire::{Cursor, GapReason, Seq};

use super::{Following, Hub, Since, State};
use crate::channel::Channel;
use crate::frame::Frame;
use crate::watch::Watch;

impl Hub {
    /// Sets how many channels a back end may name for one hold, up to
    /// [`HOLD_CHANNELS_MAX`](crate::limits::HOLD_CHANNELS_MAX).
    pub fn set_channels_per_hold(&self, count: usize) {
        self.shared
            .channels_per_hold
            .store(count, Ordering::Relaxed);
    }

    /// How many channels a back end may name for one hold.
    pub fn channels_per_hold(&self) -> usize {
        self.shared.channels_per_hold.load(Ordering::Relaxed)
    }

    /// Follows `channels`, which are at least one, from where `since` says as far as that can be
    /// had: all that was missed, or a gap.
    pub fn follow(
        &self,
        channels: &[Channel],
        since: Since<'_>,
        outlet: &Arc<Outlet>,
    ) -> Following {
        self.follow_granted(channels, since, self.head().seq, outlet)
    }

    /// Follows `channels` for a hold that was granted at `granted`.
    fn follow_granted(
        &self,
        channels: &[Channel],
        since: Since<'_>,
        granted: Seq,
        outlet: &Arc<Outlet>,
    ) -> Following {
        let mut state = self.state();
        let scopes: Vec<_> = channels.iter().map(Channel::scope).collect();
        let merged = Merged::open_at_head(&self.shared.feed, &scopes, outlet);
        let head = self.shared.feed.head();
        let missed = match since {
            Since::Head => Ok(VecDeque::new()),
            Since::Malformed => Err(GapReason::Malformed),
            Since::After(cursor) => {
                let begins = channels.iter().map(|channel| (channel, cursor));
                self.missed(&state, channels, begins, &head)
            }
        };
        let (cursor, replay, missed) = match (missed, since) {
            (Ok(replay), Since::After(cursor)) => {
                state.stats.resumed += 1;
                let replay = replay.into_iter().map(|frame| frame.for_hold(granted));
                (cursor.clone(), replay.collect(), None)
            }
            (Ok(_), _) => (head, VecDeque::new(), None),
            (Err(reason), _) => {
                state.stats.gaps += 1;
                (head, VecDeque::new(), Some(reason))
            }
        };
        drop(state);
        Following {
            watch: Watch::new(
                self.clone(),
                channels.into(),
                merged,
                replay,
                cursor.clone(),
            ),
            cursor,
            missed,
        }
    }

    /// Follows each channel from after its own place, or from now on: all that was missed of all
    /// of them, or a gap. There is at least one.
    pub fn follow_each(
        &self,
        begins: &[(Channel, Option<Cursor>)],
        outlet: &Arc<Outlet>,
    ) -> Following {
        let channels: Arc<[Channel]> = begins.iter().map(|(channel, _)| channel.clone()).collect();
        let mut state = self.state();
        let scopes: Vec<_> = channels.iter().map(Channel::scope).collect();
        let merged = Merged::open_at_head(&self.shared.feed, &scopes, outlet);
        let cursor = self.shared.feed.head();
        let known = begins.iter().filter_map(|(channel, begin)| {
            let begin = begin.as_ref().filter(|begin| **begin != cursor)?;
            Some((channel, begin))
        });
        let missed = self.missed(&state, &channels, known.clone(), &cursor);
        let (told, replay, missed) = match missed {
            Ok(replay) => {
                let begins = known.map(|(_, begin)| begin);
                let first = begins.min_by_key(|begin| begin.seq).unwrap_or(&cursor);
                (first.clone(), replay, None)
            }
            Err(reason) => {
                state.stats.gaps += 1;
                (cursor.clone(), VecDeque::new(), Some(reason))
            }
        };
        drop(state);
        Following {
            watch: Watch::new(self.clone(), channels, merged, replay, told),
            cursor,
            missed,
        }
    }

    /// Follows `channels` from after a position that was told live.
    pub fn resume(
        &self,
        channels: &Arc<[Channel]>,
        from: &Cursor,
        outlet: &Arc<Outlet>,
    ) -> Following {
        let scopes = channels.iter().map(Channel::scope);
        let Ok(merged) = Merged::open(&self.shared.feed, scopes, Some(from), outlet) else {
            let mut following = self.follow_granted(channels, Since::After(from), from.seq, outlet);
            // It was here all the time, and slow.
            following.missed = following.missed.map(|_| GapReason::Lapped);
            return following;
        };
        let replay = VecDeque::new();
        Following {
            watch: Watch::new(self.clone(), channels.clone(), merged, replay, from.clone()),
            cursor: from.clone(),
            missed: None,
        }
    }

    /// The position right after the newest publication of `channel` that its publisher calls `id`,
    /// if that is still known: by itself, by the one that follows it, or by its back end.
    pub fn after_id(&self, channel: &Channel, id: &str) -> Option<Cursor> {
        let state = self.state();
        let found = state.history.find(channel, |frame| frame.id() == Some(id));
        if let Some(found) = found {
            return Some(found.cursor().clone());
        }
        let follows = |frame: &&Frame| frame.item().is_some_and(|item| item.follows(id));
        if let Some(follower) = state.history.find(channel, follows) {
            return Some(follower.before());
        }
        let (learned, cursor) = state.learned.get(channel)?;
        (**learned == *id).then(|| cursor.clone())
    }

    /// Notes that `id` was the last of `channel` for a back end that was asked after `cursor`, so
    /// that not every stream has to ask it. Of too many channels all are forgotten.
    pub(crate) fn learn(&self, channel: &Channel, id: &str, cursor: &Cursor) {
        let mut state = self.state();
        if state.learned.len() >= self.shared.limits.replay_channels {
            state.learned.clear();
        }
        let learned = (id.into(), cursor.clone());
        state.learned.insert(channel.clone(), learned);
    }

    /// True if something of `channel` is kept that its publisher gave an id.
    pub fn knows_ids(&self, channel: &Channel) -> bool {
        let state = self.state();
        let found = state.history.find(channel, |frame| frame.id().is_some());
        found.is_some()
    }

    /// What was published after each of `begins` up to `head`, for somebody who follows
    /// `channels`, or why that can't be said.
    fn missed<'a>(
        &self,
        state: &State,
        channels: &[Channel],
        begins: impl Iterator<Item = (&'a Channel, &'a Cursor)>,
        head: &Cursor,
    ) -> Result<VecDeque<Frame>, GapReason> {
        let mut all = Vec::new();
        for (channel, since) in begins {
            if since.epoch != head.epoch {
                return Err(GapReason::Epoch);
            }
            if since.seq > head.seq.max(state.applied) || state.skips.contains(since.seq) {
                return Err(GapReason::Ahead);
            }
            if self.shared.limits.replay_frames == 0 {
                return Err(GapReason::TooOld);
            }
            let missed = state.history.between(channel, since.seq, head.seq);
            all.extend(missed.ok_or(GapReason::TooOld)?);
        }
        if all.iter().any(|frame| frame.item().is_none()) {
            return Err(GapReason::Hole);
        }
        all.retain(|frame| !frame.is_repeat_on(channels));
        all.sort_unstable_by_key(|frame| frame.cursor().seq);
        Ok(all.into())
    }

    /// What a watch missed that the ring lapped, or why that can't be said.
    pub(crate) fn recover(
        &self,
        channels: &[Channel],
        since: &Cursor,
        head: &Cursor,
    ) -> Result<VecDeque<Frame>, GapReason> {
        let mut state = self.state();
        let begins = channels.iter().map(|channel| (channel, since));
        let missed = self.missed(&state, channels, begins, head);
        match &missed {
            Ok(_) => state.stats.recovered += 1,
            Err(_) => state.stats.gaps += 1,
        }
        missed
    }
}
