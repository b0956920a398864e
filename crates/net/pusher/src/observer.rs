//! The scopes `pusher:APP` and `pusher:APP/CHANNEL`, by which our own transports show the events of
//! an application. An observer is not a subscriber, so no count or webhook includes it.

use std::sync::Arc;

use bytes::Bytes;
use channels::{Event, Grant, Message, Next, Topic, Watch};
use feed::{Outlet, Token};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use source::{
    Access, Batch, Client, Code, Decision, Fault, Item, Kind, Opened, Principal, ReadStatus,
    Reader, Recheck, Replacement, ShareKey, Since, Source, SourceStatus, Start, SubscribeOptions,
    Subscription,
};
use wire::{Cursor, GapReason, is_channel_name};

use crate::frames::client::text_of;
use crate::frames::server::encode;
use crate::names::ChannelName;
use crate::pusher::Pusher;
use crate::topics::{self, Class};

/// One scope.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Selector {
    app_id: String,
    /// `None` selects all.
    channel: Option<ChannelName>,
}

#[derive(Clone, Debug)]
struct Observer {
    pusher: Pusher,
    principal: Principal,
    scopes: Vec<String>,
    selectors: Arc<[Selector]>,
}

#[derive(Debug)]
struct ObserverReader {
    watch: Watch,
    selectors: Arc<[Selector]>,
}

impl Source for Pusher {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        parse(scope).map(|_| scope.to_owned())
    }

    fn authorize(
        &self,
        scopes: &[&str],
        _: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let scopes = Vec::from_iter(scopes.iter().map(|scope| (*scope).to_owned()));
        source::ready(Observer::authorize(
            self,
            scopes,
            &client.principal,
            access,
        )?)
    }

    fn status(&self) -> SourceStatus {
        let stats = self.hub().stats();
        SourceStatus {
            name: "pusher",
            cursor: self.hub().head(),
            changes: stats.published,
            gaps: stats.gaps,
            details: json!({ "present": stats.present }),
        }
    }
}

/// The application's name, and the channel.
fn parse(scope: &str) -> Result<(&str, Option<ChannelName>), Fault> {
    let rest = scope.strip_prefix("pusher:").unwrap_or(scope);
    let (name, channel) = rest.split_once('/').unzip();
    let name = name.unwrap_or(rest);
    if !is_channel_name(name) {
        let detail = "expected pusher:APP or pusher:APP/CHANNEL, where [pusher.APP] is configured";
        return Err(Fault::detailed(Code::BadScope, detail));
    }
    let channel = channel.map(ChannelName::parse).transpose();
    let channel =
        channel.map_err(|rejection| Fault::detailed(Code::BadScope, rejection.message))?;
    Ok((name, channel))
}

impl Observer {
    fn authorize(
        pusher: &Pusher,
        scopes: Vec<String>,
        principal: &Principal,
        access: &Access,
    ) -> Result<Arc<dyn Subscription>, Fault> {
        Ok(Arc::new(Self {
            selectors: select(pusher, &scopes, principal, access)?.into(),
            pusher: pusher.clone(),
            principal: principal.clone(),
            scopes,
        }))
    }

    fn reader(&self, after: &Cursor, outlet: &Arc<Outlet>) -> Box<dyn Reader> {
        let hub = self.pusher.hub();
        let exact = self.selectors.iter().map(|selector| {
            let channel = selector.channel.as_ref()?;
            Some(topics::channel_topic(hub, &selector.app_id, channel))
        });
        // A wildcard covers all applications, so the reader filters.
        let wildcards = Class::CHANNELS
            .iter()
            .filter_map(|class| hub.wildcard(class.name()));
        let exact: Option<Vec<Topic>> = exact.collect();
        let topics = exact.unwrap_or_else(|| wildcards.collect());
        Box::new(ObserverReader {
            watch: hub.follow_all(&topics, after, outlet),
            selectors: self.selectors.clone(),
        })
    }
}

fn select(
    pusher: &Pusher,
    scopes: &[String],
    principal: &Principal,
    access: &Access,
) -> Result<Vec<Selector>, Fault> {
    let mut selectors = Vec::new();
    for scope in scopes {
        let (name, channel) = parse(scope)?;
        let app = pusher.granted_app(name, Grant::Read, principal, access)?;
        let app_id = app.config.id.clone();
        selectors.push(Selector { app_id, channel });
    }
    pusher.hub().check_available()?;
    Ok(selectors)
}

impl Subscription for Observer {
    fn share_key(&self) -> ShareKey {
        let scopes = self.scopes.iter().map(String::as_str);
        ShareKey::new(scopes, self.selectors.clone())
    }

    /// There is no history, so every cursor gets a gap.
    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let gap = match since {
            Since::Head => None,
            Since::After(_) => Some(GapReason::TooOld),
            Since::Malformed => Some(GapReason::Malformed),
        };
        let head = self.pusher.hub().head();
        (self.reader(&head, outlet), Start::new(since, head, gap))
    }

    fn resume(&self, after: &Cursor, outlet: &Arc<Outlet>) -> Opened {
        let start = Start::new(&Since::Head, after.clone(), None);
        (self.reader(after, outlet), start)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        match select(&self.pusher, &self.scopes, &self.principal, access) {
            Ok(selectors) if *selectors == *self.selectors => Recheck::Keep,
            // A reload has given the name to another application.
            Ok(_) => Recheck::End(Code::PolicyUndecided),
            Err(fault) => Recheck::End(fault.code),
        }
    }

    fn change_principal(&self, principal: &Principal, access: &Access) -> Replacement {
        Self::authorize(&self.pusher, self.scopes.clone(), principal, access).map(Some)
    }
}

impl ObserverReader {
    /// An item for the first scope that selects `event`.
    fn item(&self, event: &Event) -> Option<Item> {
        let (app_id, name) = topics::split(event.topic());
        let scope = self.selectors.iter().position(|selector| {
            let channel = selector.channel.as_ref();
            selector.app_id == app_id && channel.is_none_or(|channel| channel.as_str() == name)
        })?;
        Some(Item {
            kind: Kind::Event,
            cursor: event.cursor().clone(),
            data: describe(event.message()?)?,
            scope,
        })
    }
}

impl Reader for ObserverReader {
    fn read(&mut self, _: &Access, batch: &mut Batch) -> ReadStatus {
        while !batch.is_full() {
            match self.watch.next() {
                Next::Event(event) => _ = self.item(&event).map(|item| batch.push(item)),
                Next::Roster(_) => {}
                Next::Idle => return ReadStatus::Idle,
                Next::Gap { reason, cursor } => return ReadStatus::Gap(reason, cursor),
                Next::Closed | Next::Ended => return ReadStatus::Closed,
            }
        }
        ReadStatus::More
    }

    fn position(&self) -> Cursor {
        self.watch.position()
    }

    fn tokens(&self) -> Vec<Token> {
        self.watch.tokens()
    }
}

/// The event's frame with its time. A string that contains JSON is replaced by that, as pusher-js
/// does.
fn describe(message: &Message) -> Option<Bytes> {
    #[derive(Deserialize, Serialize)]
    struct Frame {
        event: String,
        channel: String,
        data: Box<RawValue>,
        #[serde(skip_serializing_if = "Option::is_none")]
        user_id: Option<String>,
        #[serde(default)]
        at: u64,
    }
    let mut frame: Frame = serde_json::from_str(message.data.as_str()).ok()?;
    // A payload has no line breaks, which would end a record.
    if let Ok(content) = channels::Payload::parse(text_of(&frame.data).as_bytes()) {
        frame.data = RawValue::from_string(content.as_str().to_owned()).ok()?;
    }
    frame.at = message.at_ms;
    Some(encode(&frame).into())
}
