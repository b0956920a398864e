//! The reading side of a hold.

use std::collections::VecDeque;
use std::sync::Arc;

use feed::{Merged, Token};
use source::{Entry, Replay, Step};
use wire::{Cursor, GapReason};

use crate::channel::Channel;
use crate::frame::{Frame, Placed};
use crate::hub::Hub;

/// What a watch finds.
#[derive(Debug)]
pub enum Next {
    /// The hub was closed or is cut off from its cluster, and everything before was read.
    Closed,
    /// Something was published.
    Frame(Frame),
    /// Something was missed; the watch continues after `cursor`.
    Gap {
        /// Why.
        reason: GapReason,
        /// The position to continue from.
        cursor: Cursor,
    },
    /// Nothing more for now.
    Idle,
}

/// One hold's place among the publications of its channels.
#[derive(Debug)]
pub struct Watch {
    hub: Hub,
    channels: Arc<[Channel]>,
    frames: Replay<Placed, Frame>,
    /// The frame after a gap that was read to find the gap's end, and the gap's cursor.
    ahead: Option<Box<(Frame, Cursor)>>,
}

impl Watch {
    pub(crate) const fn new(
        hub: Hub,
        channels: Arc<[Channel]>,
        merged: Merged<Placed>,
        replay: VecDeque<Frame>,
        told: Cursor,
    ) -> Self {
        Self {
            hub,
            channels,
            frames: Replay::new(told, replay, merged),
            ahead: None,
        }
    }

    /// What it follows.
    pub const fn channels(&self) -> &Arc<[Channel]> {
        &self.channels
    }

    /// The hub that it is of.
    pub const fn hub(&self) -> &Hub {
        &self.hub
    }

    /// Its names in the outlet, which stay the same.
    pub fn tokens(&self) -> impl Iterator<Item = Token> {
        self.frames.tokens()
    }

    /// Everything up to here was told or does not concern it.
    pub fn position(&self) -> Cursor {
        match self.ahead.as_deref() {
            Some((_, gap)) => gap.clone(),
            None => self.frames.position(),
        }
    }

    /// The next thing to tell. After `Idle` the outlet names the watch again when there is more.
    // Not an iterator's `next`: that one's `None` means the end, and `Idle` doesn't.
    #[allow(clippy::should_implement_trait)]
    pub fn next(&mut self) -> Next {
        loop {
            return match self.step() {
                Step::Entry(frame) if frame.is_marker() => self.merge_gaps(frame.cursor().clone()),
                Step::Entry(frame) if frame.item().is_none() => Next::Gap {
                    reason: GapReason::Hole,
                    cursor: frame.cursor().clone(),
                },
                Step::Entry(frame) if !frame.is_repeat_on(&self.channels) => Next::Frame(frame),
                Step::Entry(_) | Step::Recovered => continue,
                Step::Gap(reason, cursor) => Next::Gap { reason, cursor },
                Step::Idle if self.hub.is_cut_off() => Next::Closed,
                Step::Idle => Next::Idle,
                Step::Closed => Next::Closed,
            };
        }
    }

    /// Reports the losses on all channels that directly follow the one at `cursor` as one gap, so
    /// that a burst of them does not make every client refetch for each.
    fn merge_gaps(&mut self, mut cursor: Cursor) -> Next {
        loop {
            match self.step() {
                Step::Entry(frame) if frame.is_marker() => cursor = frame.cursor().clone(),
                Step::Entry(frame) => {
                    self.ahead = Some(Box::new((frame, cursor.clone())));
                    break;
                }
                Step::Gap(reason, cursor) => return Next::Gap { reason, cursor },
                Step::Recovered | Step::Idle | Step::Closed => break,
            }
        }
        let reason = GapReason::Hole;
        Next::Gap { reason, cursor }
    }

    fn step(&mut self) -> Step<Frame> {
        let history = |after: &_, upto: &_| self.hub.recover(&self.channels, after, upto).ok();
        match self.ahead.take() {
            Some(ahead) => Step::Entry(ahead.0),
            None => self.frames.next(history),
        }
    }
}

impl Entry<Placed> for Frame {
    fn from_change(placed: &Placed) -> Option<Self> {
        placed.frame()
    }

    fn position(&self) -> &Cursor {
        self.cursor()
    }
}
