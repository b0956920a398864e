//! What a socket follows, and how it is told what is published there.

use std::sync::Arc;

use bytes::Bytes;
use feed::Outlet;
use wire::websocket::{self, CloseCode};
use wire::{Cursor, GapReason};

use crate::channel::Channel;
use crate::filter::{self, LastIds};
use crate::frame::Frame;
use crate::hub::{Following as Begun, Hub, Receiver, Since};
use crate::item::{Meta, SocketAction, Variant, has_all};
use crate::watch::{Next, Watch};

/// The channels of one socket.
#[derive(Debug)]
pub(super) struct Following {
    hub: Hub,
    outlet: Arc<Outlet>,
    places: Vec<Place>,
    /// None while no channel is followed.
    watch: Option<(Watch, Receiver)>,
}

#[derive(Debug)]
struct Place {
    channel: Channel,
    filters: Vec<Box<str>>,
    /// The publisher's id of the last item.
    last_id: Option<Box<str>>,
    /// Where the socket began to follow it.
    from: Cursor,
}

/// What was published.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Told {
    /// The socket is to end.
    End(CloseCode, Box<str>),
    /// Something was missed; it goes on from there.
    Gap(GapReason, Cursor),
    /// The hub is closed.
    Leave,
    /// The back end wants to be asked.
    Refresh,
    /// What was to be said was, and it may be nothing.
    Said,
}

impl Following {
    pub(super) const fn new(hub: Hub, outlet: Arc<Outlet>) -> Self {
        Self {
            hub,
            outlet,
            places: Vec::new(),
            watch: None,
        }
    }

    /// Begins with `channels`. Gives what was missed since `since`.
    pub(super) fn begin(
        &mut self,
        channels: Vec<Channel>,
        since: Since<'_>,
    ) -> Option<(GapReason, Cursor)> {
        let begun = self.hub.follow(&channels, since, &self.outlet);
        let from = begun.cursor.clone();
        let place = |channel| Place {
            channel,
            filters: Vec::new(),
            last_id: None,
            from: from.clone(),
        };
        self.places = channels.into_iter().map(place).collect();
        self.take_up(begun)
    }

    /// Follows `channel` too, from now on. Gives what the others missed.
    pub(super) fn join(
        &mut self,
        channel: Channel,
        filters: Vec<Box<str>>,
    ) -> Option<(GapReason, Cursor)> {
        let known = self.places.iter_mut().find(|it| it.channel == channel);
        if let Some(place) = known {
            place.filters = filters;
            return None;
        }
        self.places.push(Place {
            channel,
            filters,
            last_id: None,
            from: self.hub.head(),
        });
        self.follow()
    }

    /// Follows `channel` no more. Gives what the others missed.
    pub(super) fn leave(&mut self, channel: &str) -> Option<(GapReason, Cursor)> {
        let before = self.places.len();
        self.places
            .retain(|place| place.channel.as_str() != channel);
        if self.places.len() == before {
            return None;
        }
        self.follow()
    }

    /// Follows nothing any more.
    pub(super) fn end(&mut self) {
        self.places.clear();
        self.watch = None;
    }

    /// Everything up to here was told, if anything is followed.
    pub(super) fn position(&self) -> Option<Cursor> {
        self.watch.as_ref().map(|(watch, _)| watch.position())
    }

    pub(super) fn reached_limit(&self) -> Option<usize> {
        let max = self.hub.channels_per_hold();
        (self.places.len() >= max).then_some(max)
    }

    pub(super) fn has(&self, channel: &Channel) -> bool {
        self.places.iter().any(|place| place.channel == *channel)
    }

    /// Reads one thing and appends what `session` is told to `out`. None if there is nothing.
    pub(super) fn read(&mut self, session: &Meta, out: &mut Vec<u8>) -> Option<Told> {
        let (watch, _) = self.watch.as_mut()?;
        Some(match watch.next() {
            Next::Closed => Told::Leave,
            Next::Frame(frame) => self.tell(&frame, session, out),
            Next::Gap { reason, cursor } => Told::Gap(reason, cursor),
            Next::Idle => return None,
        })
    }

    /// Follows all places anew, each from where it stands.
    fn follow(&mut self) -> Option<(GapReason, Cursor)> {
        let position = self.watch.as_ref().map(|(watch, _)| watch.position());
        self.watch = None;
        if self.places.is_empty() {
            return None;
        }
        let begin = |place: &Place| {
            let position = position
                .as_ref()
                .filter(|it| it.seq > place.from.seq || it.epoch != place.from.epoch);
            let begin = position.unwrap_or(&place.from).clone();
            (place.channel.clone(), Some(begin))
        };
        let begins: Vec<_> = self.places.iter().map(begin).collect();
        let begun = self.hub.follow_each(&begins, &self.outlet);
        self.take_up(begun)
    }

    fn take_up(&mut self, begun: Begun) -> Option<(GapReason, Cursor)> {
        let receiver = self.hub.receiver(begun.watch.channels().clone());
        self.watch = Some((begun.watch, receiver));
        let cursor = begun.cursor;
        begun.missed.map(|reason| (reason, cursor))
    }

    fn tell(&mut self, frame: &Frame, session: &Meta, out: &mut Vec<u8>) -> Told {
        let Some(item) = frame.item() else {
            return Told::Said;
        };
        let place = self
            .places
            .iter_mut()
            .find(|it| it.channel == *frame.channel());
        let Some(place) = place else {
            return Told::Said;
        };
        if item.id.is_some() && !item.is_unordered {
            place.last_id.clone_from(&item.id);
        }
        let filters = place.filters.clone();
        if !filter::lets_pass(&filters, &item.meta, session, self) {
            return Told::Said;
        }
        let render = |content: &Bytes| {
            let id = item.id.as_deref();
            filter::render(content, &filters, session, id, self)
        };
        let mut event = None;
        for variant in &item.variants {
            match variant {
                Variant::End(wanted) if has_all(session, wanted) => {
                    return Told::End(CloseCode::POLICY, "ended".into());
                }
                Variant::Event(said) => event = Some(said),
                Variant::Socket(action) => return act(action, render, out),
                _ => {}
            }
        }
        if let Some(event) = event {
            websocket::text(event.data.as_bytes(), out);
        }
        Told::Said
    }
}

/// Does what was published for sockets alone.
fn act(action: &SocketAction, render: impl Fn(&Bytes) -> Bytes, out: &mut Vec<u8>) -> Told {
    match action {
        SocketAction::Binary(bytes) => websocket::binary(&render(bytes), out),
        SocketAction::Close { code, reason } => {
            let code = CloseCode::new(*code).unwrap_or(CloseCode::NORMAL);
            return Told::End(code, reason.clone());
        }
        SocketAction::Ping(bytes) => websocket::ping(bytes, out),
        SocketAction::Pong(bytes) => websocket::pong(bytes, out),
        SocketAction::Refresh => return Told::Refresh,
        SocketAction::Text(bytes) => websocket::text(&render(bytes), out),
    }
    Told::Said
}

impl LastIds for Following {
    fn last_id(&self, channel: &str) -> Option<&str> {
        let place = self.places.iter().find(|it| it.channel.as_str() == channel);
        place?.last_id.as_deref()
    }

    fn follows(&self, channel: &str) -> bool {
        let mut places = self.places.iter();
        places.any(|place| place.channel.as_str() == channel)
    }
}
