//! A held stream that is told what no other is: by filters, by its back end's own ids, by links.
//!
//! A back end that numbers its items itself says with each hold what it was made after
//! (`prev-id`). What was published since is told from what is kept here. Where that can't be done,
//! or an item names another before it than the last that was told, the back end is asked at its
//! next link, and its answer goes on where the stream is and says how to hold it from there on.
//! Meanwhile nothing is read, so that nothing is lost. Without a link a gap is told, or the stream
//! ends where there is no way to say it (P3).
//!
//! A link that gives no answer is asked [`LINK_TRIES_MAX`] times. Then a stream that misses
//! something ends: its client comes back with the back end's own id. One that was only quiet goes
//! on.
//!
//! [`Session::step`] says what to do next; there is no socket, runtime or clock in here.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use feed::Outlet;
use wire::{Cursor, GapReason, Seq};

use crate::channel::Channel;
use crate::filter::{self, LastIds};
use crate::frame::Frame;
use crate::hub::{Hub, Receiver};
use crate::instruction::{Dialect, Hold, Joining, Link, Mode};
use crate::item::{StreamAction, Variant};
use crate::keep_alive::Rhythm;
use crate::limits::{LINK_PAUSE, LINK_TRIES_MAX};
use crate::tally::Tally;
use crate::terms::{Lost, Terms, Told};
use crate::watch::{Next, Watch};

/// A held stream that is told what no other is.
#[derive(Debug)]
pub struct Session {
    hub: Hub,
    outlet: Arc<Outlet>,
    terms: Terms,
    heartbeat: Duration,
    places: Places,
    next: Option<Link>,
    /// None while no channel is followed.
    watch: Option<(Watch, Receiver)>,
    /// Everything up to here was told; kept while nothing is read.
    position: Cursor,
    asking: Asking,
    /// The head of the hub when the hold was granted.
    granted: Cursor,
    /// The head of the hub when an out-of-order item last caused a link request. The response
    /// accounts for every item up to here.
    confirmed: Seq,
    /// `position` has moved past a gap that the link is expected to fill.
    has_gap: bool,
    words: VecDeque<Bytes>,
    tally: Tally,
    ending: Option<Ending>,
    /// When the back end was heard last.
    heard: Duration,
    /// When something was said last.
    spoke: Duration,
    /// When the last keep-alive was said.
    beaten: Duration,
}

/// How a session begins.
#[derive(Debug)]
pub struct Beginning {
    /// What its back end says first.
    pub words: Bytes,
    /// The stream is a `text/event-stream`.
    pub is_sse: bool,
    /// How long such a stream is silent at most if its back end doesn't say it.
    pub heartbeat: Duration,
    /// A position of ours that the client came with.
    pub since: Option<Cursor>,
}

/// What is to be done.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Ask the link, and give the answer to [`Session::answered`] or [`Session::failed`]. There
    /// may be steps before it comes.
    Ask(Question),
    /// End the stream.
    End(Ending),
    /// Write this.
    Say(Bytes),
    /// Nothing until then, until an answer comes, or until the outlet names something if
    /// `is_reading`.
    Wait {
        /// When to step again in any case.
        until: Option<Duration>,
        /// What is published is told.
        is_reading: bool,
    },
}

/// What a back end is asked for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Question {
    /// The link, relative to the URL of the first request.
    pub uri: Box<str>,
    /// The last items that were told, by channel.
    pub last_ids: Vec<(Channel, Box<str>)>,
}

/// Why a stream ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// Its back end wants it.
    Closed,
    /// The hub is closed.
    Leaving,
    /// Something was missed that can't be had or told: the client should come back.
    Lost,
}

#[derive(Debug)]
struct Places(Vec<Place>);

/// Where the stream stands on one channel.
#[derive(Debug)]
struct Place {
    channel: Channel,
    filters: Vec<Box<str>>,
    last_id: Option<Box<str>>,
    /// The next item has to follow the last.
    is_chained: bool,
    /// Where the stream began to follow it.
    from: Cursor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asking {
    No,
    Due { at: Duration, tries: u32, why: Why },
    Out { tries: u32, why: Why },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Why {
    /// Something is missing.
    Missed,
    /// There may be something.
    Quiet,
}

impl Session {
    /// Begins to hold a stream as `hold` says.
    pub fn begin(
        hub: &Hub,
        hold: Hold,
        beginning: Beginning,
        outlet: &Arc<Outlet>,
        now: Duration,
    ) -> Self {
        let Beginning {
            words,
            is_sse,
            heartbeat,
            since,
        } = beginning;
        let mut session = Self {
            hub: hub.clone(),
            outlet: outlet.clone(),
            terms: Terms {
                dialect: Dialect::Grip,
                is_sse,
                keep_alive: None,
                session: hold.session.clone(),
            },
            heartbeat,
            places: Places(Vec::new()),
            next: None,
            watch: None,
            position: hub.head(),
            asking: Asking::No,
            granted: hub.head(),
            confirmed: Seq::ZERO,
            has_gap: false,
            words: VecDeque::new(),
            tally: Tally::default(),
            ending: None,
            heard: now,
            spoke: now,
            beaten: now,
        };
        session.follow(hold, &words, since.as_ref(), false, now);
        session
    }

    /// What is to be done at `now`.
    pub fn step(&mut self, now: Duration) -> Step {
        loop {
            if let Some(words) = self.words.pop_front() {
                self.spoke = now;
                return Step::Say(words);
            }
            if let Some(ending) = self.ending {
                return Step::End(ending);
            }
            match self.asking {
                Asking::Due { at, tries, why } if at <= now => {
                    self.asking = Asking::Out { tries, why };
                    return Step::Ask(self.question());
                }
                Asking::No if self.quiet_until().is_some_and(|until| until <= now) => {
                    self.ask(Why::Quiet, now);
                    continue;
                }
                Asking::No => {
                    if self.read(now) {
                        continue;
                    }
                }
                Asking::Due { .. } | Asking::Out { .. } => {}
            }
            if self.beats_at().is_some_and(|at| at <= now)
                && let Some(beat) = self.terms.beat(&self.position)
            {
                (self.beaten, self.spoke) = (now, now);
                self.tally.beats += 1;
                return Step::Say(beat);
            }
            return self.wait();
        }
    }

    /// What was told since the last call.
    pub fn tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }

    /// The link was answered with `words`, and with `hold` if it said how to go on. Without that
    /// these are the last words.
    pub fn answered(&mut self, hold: Option<Hold>, words: &Bytes, now: Duration) {
        self.asking = Asking::No;
        self.heard = now;
        match hold {
            Some(hold) => self.follow(hold, words, None, true, now),
            None => {
                self.say(words.clone());
                self.ending = Some(Ending::Closed);
            }
        }
    }

    /// The link gave no answer that can be used. `jitter` keeps streams apart that ask at once.
    pub fn failed(&mut self, jitter: Duration, now: Duration) {
        let Asking::Out { tries, why } = self.asking else {
            return;
        };
        let tries = tries + 1;
        if tries < LINK_TRIES_MAX {
            let at = now + LINK_PAUSE * 2_u32.pow(tries - 1) + jitter;
            self.asking = Asking::Due { at, tries, why };
            return;
        }
        self.asking = Asking::No;
        self.heard = now;
        if why == Why::Missed {
            self.ending = Some(Ending::Lost);
        }
    }

    /// Reports a gap because the client's position could not be parsed.
    pub fn report_malformed_position(&mut self) {
        self.tell_gap(GapReason::Malformed);
    }

    /// The terms that the stream is spoken to on.
    pub const fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Where to begin on each channel of `hold`, and whether a `prev-id` among them is not known.
    fn begins(
        &self,
        hold: &Hold,
        since: Option<&Cursor>,
        was_asked: bool,
    ) -> (Vec<(Channel, Option<Cursor>)>, bool) {
        let mut is_unknown = false;
        let begin = |joining: &Joining| {
            let channel = &joining.channel;
            let begin = match joining.prev_id.as_deref() {
                Some(id) => match self.hub.after_id(channel, id) {
                    // Rewinding would repeat the items without an id that came after it.
                    Some(_) if self.is_at(channel, id) => Some(self.standing(channel)),
                    Some(cursor) => Some(cursor),
                    // Whatever the answer didn't have yet was published after it was asked for.
                    None if was_asked => {
                        let standing = self.standing(channel);
                        self.hub.learn(channel, id, &standing);
                        Some(standing)
                    }
                    // Nothing contradicts the back end. The next item must still follow `id`.
                    None if hold.next.is_none()
                        && self.hub.can_replay()
                        && !self.hub.knows_ids(channel) =>
                    {
                        since.cloned()
                    }
                    None => {
                        is_unknown = true;
                        None
                    }
                },
                None if self.places.get(channel).is_some() => Some(self.standing(channel)),
                None => since.cloned(),
            };
            (channel.clone(), begin)
        };
        let begins = hold.channels.iter().map(begin).collect();
        (begins, is_unknown)
    }

    /// True if `id` is the last one delivered on `channel` and nothing was skipped after it.
    fn is_at(&self, channel: &Channel, id: &str) -> bool {
        !self.has_gap && self.places.last_id(channel.as_str()) == Some(id)
    }

    /// Takes up an instruction. `was_asked` tells that it is as of after `position`.
    fn follow(
        &mut self,
        hold: Hold,
        words: &Bytes,
        since: Option<&Cursor>,
        was_asked: bool,
        now: Duration,
    ) {
        let (begins, is_unknown) = self.begins(&hold, since, was_asked);
        self.terms.keep_alive = hold.keep_alive;
        self.terms.session = hold.session;
        self.next = hold.next;
        let mut missed = is_unknown.then_some(GapReason::TooOld);
        self.watch = None;
        let mut head = self.hub.head();
        if !begins.is_empty() {
            let following = self.hub.follow_each(&begins, &self.outlet);
            missed = missed.or(following.missed);
            self.position = following.watch.position();
            head = following.cursor;
            let channels = following.watch.channels().clone();
            self.watch = Some((following.watch, self.hub.receiver(channels)));
        }
        let places = hold.channels.into_iter().zip(begins);
        let places = places.map(|(joining, (_, from))| Place {
            channel: joining.channel,
            filters: joining.filters,
            is_chained: joining.prev_id.is_some(),
            last_id: joining.prev_id,
            from: from.unwrap_or_else(|| head.clone()),
        });
        self.places = Places(places.collect());
        self.say(self.places.render(words, &self.terms));
        self.has_gap = missed.is_some();
        match (hold.mode, missed) {
            (Mode::Link, _) if self.next.is_none() => self.ending = Some(Ending::Closed),
            (Mode::Link, _) => {
                // A back end that has more and says nothing is not asked all the time.
                let pause = if words.is_empty() {
                    LINK_PAUSE
                } else {
                    Duration::ZERO
                };
                self.ask(Why::Missed, now + pause);
            }
            (_, Some(_)) if self.next.is_some() && !was_asked => self.ask(Why::Missed, now),
            (_, Some(reason)) => self.tell_gap(reason),
            (_, None) => {}
        }
    }

    /// Everything of `channel` up to here was told or was not to be.
    fn standing(&self, channel: &Channel) -> Cursor {
        match self.places.get(channel) {
            Some(place) if place.from.seq > self.position.seq => place.from.clone(),
            _ => self.position.clone(),
        }
    }

    fn ask(&mut self, why: Why, at: Duration) {
        self.asking = Asking::Due { at, tries: 0, why };
    }

    fn question(&self) -> Question {
        let last = |place: &Place| Some((place.channel.clone(), place.last_id.clone()?));
        Question {
            uri: self
                .next
                .as_ref()
                .map(|link| link.uri.clone())
                .unwrap_or_default(),
            last_ids: self.places.0.iter().filter_map(last).collect(),
        }
    }

    /// Reads one thing. False if there is nothing.
    fn read(&mut self, now: Duration) -> bool {
        let Some((watch, _)) = &mut self.watch else {
            return false;
        };
        let next = watch.next();
        self.position = watch.position();
        if self.position.epoch != self.granted.epoch {
            self.enter_epoch();
        }
        match next {
            Next::Closed => self.ending = Some(Ending::Leaving),
            Next::Frame(frame) => self.take(&frame, now),
            Next::Gap { reason, .. } if self.next.is_none() => self.tell_gap(reason),
            Next::Gap { .. } => {
                self.has_gap = true;
                self.ask(Why::Missed, now);
            }
            Next::Idle => return false,
        }
        true
    }

    /// Drops the positions of the previous epoch, which cannot be compared with the new ones.
    fn enter_epoch(&mut self) {
        self.granted = Cursor::new(self.position.epoch.clone(), Seq::ZERO);
        self.confirmed = Seq::ZERO;
        let is_old = |it: &&mut Place| it.from.epoch != self.granted.epoch;
        for channel in self.places.0.iter_mut().filter(is_old) {
            channel.from = self.granted.clone();
        }
    }

    fn take(&mut self, frame: &Frame, now: Duration) {
        let Some(item) = frame.item() else {
            return;
        };
        let Some(place) = self.places.get(frame.channel()) else {
            return;
        };
        let is_ordered = item.id.is_some() && !item.is_unordered;
        if is_ordered && place.last_id == item.id {
            return;
        }
        let follows = place.last_id.as_deref().is_none_or(|id| item.follows(id));
        let is_chained = place.is_chained && item.prev_id.is_some() && !item.is_unordered;
        if is_chained && !follows {
            if self.next.is_some() {
                return self.confirm_position(frame, now);
            }
            self.tell_gap(GapReason::Hole);
            if self.ending.is_some() {
                return;
            }
        }
        if let (true, Some(place)) = (is_ordered, self.places.get_mut(frame.channel())) {
            place.last_id.clone_from(&item.id);
            place.is_chained = true;
        }
        self.heard = now;
        // A close that follows the back end's `prev-id` is newer than the back end's response.
        let granted = if is_chained {
            Seq::ZERO
        } else {
            self.granted.seq
        };
        self.tell(&frame.clone().for_hold(granted), now);
    }

    /// Requests the link because `frame` is out of order, and reads the frame again afterwards. If
    /// it is still out of order, its publisher lags behind the back end and it is dropped. That
    /// loses nothing: the next link request starts from the same id.
    fn confirm_position(&mut self, frame: &Frame, now: Duration) {
        if frame.cursor().seq > self.confirmed {
            self.position = frame.before();
            self.confirmed = self.hub.head().seq;
            self.ask(Why::Missed, now);
        }
    }

    fn tell(&mut self, frame: &Frame, now: Duration) {
        let (Some(place), Some(item)) = (self.places.get(frame.channel()), frame.item()) else {
            return;
        };
        let session = &self.terms.session;
        if !filter::lets_pass(&place.filters, &item.meta, session, &self.places) {
            return;
        }
        let mut told = self.terms.tell(frame);
        for variant in &item.variants {
            match variant {
                Variant::Stream(StreamAction::Hint) if self.next.is_some() => {
                    return self.ask(Why::Quiet, now);
                }
                Variant::Stream(StreamAction::Send { content, filters })
                    if matches!(told, Told::Said(_)) =>
                {
                    let filters = filters.as_ref().unwrap_or(&place.filters);
                    let id = item.id.as_deref();
                    told = Told::Said(filter::render(content, filters, session, id, &self.places));
                }
                _ => {}
            }
        }
        match told {
            Told::End => self.ending = Some(Ending::Closed),
            Told::Nothing => {}
            Told::Said(words) => {
                self.tally.changes += u64::from(!words.is_empty());
                self.say(words);
            }
        }
    }

    fn tell_gap(&mut self, reason: GapReason) {
        self.has_gap = false;
        for place in &mut self.places.0 {
            place.is_chained = false;
        }
        match self.terms.gap(reason, None, &self.position) {
            Lost::End => self.ending = Some(Ending::Lost),
            Lost::Said(gap) => {
                self.tally.gaps.push(reason);
                self.say(gap.into());
            }
        }
    }

    fn say(&mut self, words: Bytes) {
        if !words.is_empty() {
            self.words.push_back(words);
        }
    }

    /// When the link is asked since nothing was heard.
    fn quiet_until(&self) -> Option<Duration> {
        self.next.as_ref().map(|link| self.heard + link.timeout)
    }

    fn beats_at(&self) -> Option<Duration> {
        match &self.terms.keep_alive {
            Some(keep_alive) if keep_alive.rhythm == Rhythm::Interval => {
                Some(self.beaten + keep_alive.after)
            }
            Some(keep_alive) => Some(self.spoke + keep_alive.after),
            None => self.terms.is_sse.then(|| self.spoke + self.heartbeat),
        }
    }

    fn wait(&self) -> Step {
        let asks_at = match self.asking {
            Asking::Due { at, .. } => Some(at),
            Asking::No => self.quiet_until(),
            Asking::Out { .. } => None,
        };
        Step::Wait {
            until: [asks_at, self.beats_at()].into_iter().flatten().min(),
            is_reading: self.asking == Asking::No,
        }
    }
}

impl Places {
    fn get(&self, channel: &Channel) -> Option<&Place> {
        self.0.iter().find(|place| place.channel == *channel)
    }

    fn get_mut(&mut self, channel: &Channel) -> Option<&mut Place> {
        self.0.iter_mut().find(|place| place.channel == *channel)
    }

    /// The words of an answer, which pass the filters of all its channels.
    fn render(&self, words: &Bytes, terms: &Terms) -> Bytes {
        let filters: Vec<_> = self
            .0
            .iter()
            .flat_map(|place| place.filters.iter().cloned())
            .collect();
        filter::render(words, &filters, &terms.session, None, self)
    }
}

impl LastIds for Places {
    fn last_id(&self, channel: &str) -> Option<&str> {
        let place = self
            .0
            .iter()
            .find(|place| place.channel.as_str() == channel);
        place?.last_id.as_deref()
    }

    fn follows(&self, channel: &str) -> bool {
        let mut places = self.0.iter();
        places.any(|place| place.channel.as_str() == channel)
    }
}
