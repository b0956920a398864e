//! What a back end of WebSocket-over-HTTP says: to the client, and about the socket.

use std::time::Duration;

use bytes::Bytes;
use wire::websocket::{self, CloseCode};
use wire::{Cursor, GapReason};

use super::control::Control;
use super::event::Event;
use super::speech::Speech;
use super::{Socket, Trouble};
use crate::channel::Channel;
use crate::instruction::{FILTERS, Fault};
use crate::item::meta_bytes;
use crate::keep_alive::KeepAlive;
use crate::limits::{CHANNEL_FILTERS_MAX, META_BYTES_MAX};

impl Socket {
    /// Does what a back end of WebSocket-over-HTTP says.
    pub(super) fn hear(&mut self, event: Event, now: Duration) -> Result<(), Trouble> {
        if self.is_over {
            return Ok(());
        }
        let prefix = match &self.speech {
            Speech::Grip(grip) => grip.prefix.clone(),
            Speech::M0(_) => None,
        };
        // A message without the prefix that was agreed on is for nobody.
        let cut = |content: Bytes| match &prefix {
            Some(prefix) if !content.starts_with(prefix.as_bytes()) => None,
            Some(prefix) => Some(content.slice(prefix.len()..)),
            None => Some(content),
        };
        match event {
            Event::Text(text) if prefix.is_some() && text.starts_with(b"c:") => {
                let control = serde_json::from_slice(&text[2..]);
                let control = control.map_err(|error| Trouble::Control(error.to_string()))?;
                return self.control(control, now);
            }
            Event::Text(text) => {
                if let Some(text) = cut(text) {
                    websocket::text(&text, &mut self.words);
                }
            }
            Event::Binary(bytes) => {
                if let Some(bytes) = cut(bytes) {
                    websocket::binary(&bytes, &mut self.words);
                }
            }
            Event::Ping(payload) => websocket::ping(&payload, &mut self.words),
            Event::Pong(payload) => websocket::pong(&payload, &mut self.words),
            Event::Close(code, reason) => {
                self.detach();
                self.say_close(code, &reason);
            }
            Event::Disconnect => {
                self.detach();
                self.say_close(CloseCode::LEAVING, "");
            }
            Event::Open => {}
        }
        Ok(())
    }

    fn control(&mut self, control: Control, now: Duration) -> Result<(), Trouble> {
        let refuse = |reason: &str| Trouble::Control(reason.to_owned());
        match control {
            Control::Detach => self.detach(),
            Control::FlushDelayed => self.flush_delayed(),
            Control::KeepAlive(said) => {
                self.keep_alive = said.read(KeepAlive::AFTER_DEFAULT).map_err(refuse)?;
                self.beaten = now;
            }
            Control::SendDelayed(said) => {
                self.flush_delayed();
                let said = said.read(KeepAlive::AFTER_MIN).map_err(refuse)?;
                self.delayed = said.map(|said| (now + said.after, said.content));
            }
            Control::Session {} => {}
            Control::SetMeta { name, value } => {
                match value {
                    Some(value) => _ = self.session.insert(name, value),
                    None => _ = self.session.remove(&name),
                }
                if meta_bytes(&self.session) > META_BYTES_MAX {
                    return Err(Trouble::Meta);
                }
            }
            Control::Subscribe { channel, filters } => {
                let channel = Channel::new(&channel).map_err(|error| refuse(&error.to_string()))?;
                let mut names = filters.iter().map(|filter| &**filter);
                if !names.all(|name| FILTERS.contains(&name)) {
                    return Err(refuse("unknown filter"));
                }
                let is_more = !self.following.has(&channel);
                if filters.len() > CHANNEL_FILTERS_MAX {
                    return Err(refuse(&Fault::Filters.to_string()));
                }
                if is_more && let Some(max) = self.following.reached_limit() {
                    return Err(refuse(&Fault::Many(max).to_string()));
                }
                let missed = self.following.join(channel, filters);
                self.miss(missed);
            }
            Control::Unsubscribe { channel } => {
                let missed = self.following.leave(&channel);
                self.miss(missed);
            }
        }
        Ok(())
    }

    fn miss(&mut self, missed: Option<(GapReason, Cursor)>) {
        if let Some((reason, cursor)) = missed {
            self.tell_gap(reason, None, &cursor);
        }
    }

    pub(super) fn flush_delayed(&mut self) {
        if let Some((_, message)) = self.delayed.take() {
            self.words.extend_from_slice(&message);
        }
    }
}
