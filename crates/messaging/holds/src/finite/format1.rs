//! Reads the entries of format 1, whose events were parsed, and stored with their IDs.

use std::collections::HashSet;

use serde::Deserialize;

use super::entry::{self, End, Key, Proxy, Settings};
use super::events::Events;
use super::stream::{self, Ending};
use crate::item::{Event, Meta};

#[derive(Deserialize)]
enum Operation {
    Create(Settings, Option<Key>),
    Publish(Option<Key>, Option<Key>, Vec<Part>),
    Disconnect(Meta, Option<Key>),
    Maintain(u64, Maintenance),
}

#[derive(Deserialize)]
struct Part(Option<Key>, Option<Event>, Option<End>);

#[derive(Deserialize)]
enum Maintenance {
    Fail,
    Expire,
    Copy(Box<Stream>),
}

#[derive(Deserialize)]
struct Stream {
    settings: Settings,
    producer: Option<Key>,
    is_proxied: bool,
    body: String,
    _event_ends: Vec<u32>,
    keys: HashSet<Key>,
    ending: Option<Ending>,
}

pub(super) fn decode(bytes: &[u8]) -> Option<entry::Entry> {
    let (ticket, name, operation) = postcard::from_bytes(bytes).ok()?;
    let operation = match operation {
        Operation::Create(settings, producer) => {
            let proxy = |producer| Proxy {
                producer,
                reconnect: None,
            };
            entry::Operation::Create(settings, producer.map(proxy))
        }
        Operation::Publish(producer, key, parts) => {
            let convert = |Part(id, event, end)| entry::Part::new(id, event.as_ref(), end);
            entry::Operation::Publish(entry::Publication {
                stream: None,
                producer,
                key,
                parts: parts.into_iter().map(convert).collect(),
            })
        }
        Operation::Disconnect(labels, key) => entry::Operation::Disconnect(labels, key),
        Operation::Maintain(seen, task) => entry::Operation::Maintain(seen, task.into()),
    };
    Some(entry::Entry {
        ticket,
        name,
        operation,
    })
}

impl From<Maintenance> for entry::Maintenance {
    fn from(task: Maintenance) -> Self {
        let old = match task {
            Maintenance::Fail => return Self::Fail,
            Maintenance::Expire => return Self::Expire,
            Maintenance::Copy(stream) => stream,
        };
        let mut events = Events::default();
        for block in old.body.split_inclusive("\n\n") {
            let lines = block.split_inclusive('\n');
            events.push(&String::from_iter(
                lines.filter(|line| !line.starts_with("id: ")),
            ));
        }
        Self::Copy(Box::new(stream::Stream {
            settings: old.settings,
            producer: old.producer,
            is_proxied: old.is_proxied,
            reconnect: None,
            events,
            keys: old.keys,
            ending: old.ending,
        }))
    }
}
