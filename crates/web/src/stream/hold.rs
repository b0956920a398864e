//! A held stream's place among the publications of its channels.

use std::sync::Arc;

use auth::{Caller, Denied};
use feed::{Outlet, Token};
use holds::{
    Channel, Dialect, Frame, Hub, Lost, Next, Receiver, StreamAction, Terms, Told, Variant, Watch,
};
use wire::{Cursor, DocPath, GapReason, PathError, sync};

use super::batch::{Batch, Item, Kind};
use super::plan::Since;
use super::reader::{Left, Rights};

/// A watch of held channels that is to begin.
#[derive(Debug)]
pub(crate) struct Holding {
    pub(crate) hub: Hub,
    pub(crate) channels: Arc<[Channel]>,
    pub(crate) telling: Telling,
    /// The id that the client came with, as it was.
    pub(crate) presented: Option<Box<str>>,
    pub(crate) since: Since,
    /// Counts it among those that a publication reaches.
    pub(crate) receiver: Receiver,
}

/// How publications are told.
#[derive(Clone, Debug)]
pub(crate) enum Telling {
    /// As events in JSON, to whoever has the right.
    Events(Arc<HoldRight>),
    /// On the terms of a stream that a back end has held.
    Held(Arc<Terms>),
}

/// Who follows held channels by a token of their own.
#[derive(Debug)]
pub(crate) struct HoldRight {
    pub(crate) caller: Caller,
    pub(crate) paths: Vec<DocPath>,
}

/// A place among the publications of some channels.
#[derive(Debug)]
pub(crate) struct Hold {
    watch: Watch,
    telling: Telling,
}

/// The place at which a watch of held channels begins.
#[derive(Debug)]
pub(crate) struct Begun {
    pub(crate) hold: Hold,
    pub(crate) cursor: Cursor,
    /// Why that is not where it was asked to begin.
    pub(crate) missed: Option<GapReason>,
}

/// The path by which tokens name a channel of held streams.
pub(crate) fn hold_path(channel: &str) -> Result<DocPath, PathError> {
    DocPath::parse(&format!("/.holds/{channel}"))
}

impl Holding {
    /// A place at the head.
    pub(crate) fn at_head(&self, outlet: &Arc<Outlet>) -> Hold {
        let following = self.hub.follow(&self.channels, holds::Since::Head, outlet);
        Hold {
            watch: following.watch,
            telling: self.telling.clone(),
        }
    }

    /// Begins where the client left off, as far as that can be had.
    pub(crate) fn begin(&self, outlet: &Arc<Outlet>) -> Begun {
        let since = self.since.for_holds();
        let following = self.hub.follow(&self.channels, since, outlet);
        Begun {
            hold: Hold {
                watch: following.watch,
                telling: self.telling.clone(),
            },
            cursor: following.cursor,
            missed: following.missed,
        }
    }

    /// True if whoever is at `head` has nothing to be told before what comes live.
    pub(crate) fn begins_at(&self, head: &Cursor) -> bool {
        match &self.since {
            Since::After(cursor) => cursor == head && self.hub.can_replay(),
            Since::Head => true,
            Since::Malformed => false,
        }
    }

    /// What is said first on a held stream that begins after `cursor`; nothing if it has to end,
    /// since it missed something and can't be told.
    pub(crate) fn words(
        &self,
        terms: &Terms,
        cursor: &Cursor,
        missed: Option<GapReason>,
    ) -> Option<Vec<u8>> {
        let Some(reason) = missed else {
            // A GRIP stream begins with its back end's words alone.
            let position = match terms.dialect {
                Dialect::Grip => None,
                Dialect::M0 if self.since == Since::Head => Some(first_position(cursor)),
                Dialect::M0 => terms.position(cursor),
            };
            return Some(position.unwrap_or_default());
        };
        match terms.gap(reason, self.presented.as_deref(), cursor) {
            Lost::End => None,
            Lost::Said(gap) => Some(gap),
        }
    }
}

impl Hold {
    /// A place of its own from after a position that was told live, and what was missed since.
    pub(super) fn resume(
        &self,
        from: &Cursor,
        outlet: &Arc<Outlet>,
    ) -> (Self, Option<(GapReason, Cursor)>) {
        let hub = self.watch.hub();
        let following = hub.resume(self.watch.channels(), from, outlet);
        let missed = following.missed.map(|reason| (reason, following.cursor));
        let hold = Self {
            watch: following.watch,
            telling: self.telling.clone(),
        };
        (hold, missed)
    }

    pub(super) fn tokens(&self) -> impl Iterator<Item = Token> {
        self.watch.tokens()
    }

    pub(crate) fn position(&self) -> Cursor {
        self.watch.position()
    }

    /// Adds to `batch` what is due, until it is full or nothing is.
    pub(super) fn read(&mut self, batch: &mut Batch) -> Left {
        while !batch.is_full() {
            let frame = match self.watch.next() {
                Next::Closed => return Left::Closed,
                Next::Frame(frame) => frame,
                Next::Gap { reason, cursor } => return Left::Gap(reason, cursor),
                Next::Idle => return Left::Idle,
            };
            let (kind, told) = match &self.telling {
                Telling::Events(_) => (Kind::Event, object(&frame)),
                Telling::Held(terms) => (Kind::Frame, terms.tell(&frame)),
            };
            match told {
                Told::End => return Left::Ended,
                Told::Nothing => {}
                Told::Said(bytes) => batch.push(Item {
                    kind,
                    cursor: frame.cursor().clone(),
                    json: bytes,
                    scope: self.place_of(frame.channel()),
                }),
            }
        }
        Left::More
    }

    /// May the watch go on? A held stream is its back end's to end.
    pub(super) fn recheck(&self, rights: Rights<'_>) -> Result<(), Denied> {
        let Telling::Events(right) = &self.telling else {
            return Ok(());
        };
        right.check(rights)
    }

    fn place_of(&self, channel: &Channel) -> usize {
        let found = self.watch.channels().iter().position(|own| own == channel);
        found.unwrap_or_default()
    }
}

impl HoldRight {
    pub(crate) fn check(&self, rights: Rights<'_>) -> Result<(), Denied> {
        let Rights { grants, time } = rights;
        let check = |path| grants.check_own(&self.caller, path, time);
        self.paths.iter().try_for_each(check)
    }
}

/// The first id of a client that has none. It is an empty named event because some clients, such as
/// npm's `eventsource`, ignore an id without a data line.
fn first_position(cursor: &Cursor) -> Vec<u8> {
    format!(
        ": \nevent: tidings-position\ndata:\nid: {}\n\n",
        cursor.event_id()
    )
    .into()
}

/// A publication as events of channels are told, its data as a text.
fn object(frame: &Frame) -> Told {
    let Some(item) = frame.item() else {
        return Told::Nothing;
    };
    let said = item.variants.iter().find_map(|variant| match variant {
        Variant::Event(event) => {
            let name = event.name.as_deref().unwrap_or("message");
            Some((name, event.data.to_string()))
        }
        Variant::Stream(StreamAction::Send { content, .. }) => {
            Some(("message", String::from_utf8_lossy(content).into_owned()))
        }
        _ => None,
    });
    let Some((name, data)) = said else {
        return Told::Nothing;
    };
    let data = serde_json::Value::String(data).to_string();
    let mut json = Vec::new();
    sync::event(name, &data, Some(frame.cursor()), None, &mut json);
    Told::Said(json.into())
}
