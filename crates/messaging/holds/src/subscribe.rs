//! Hold channels as a source: `hold:` scopes, and the streams that a back end holds.

use std::sync::{Arc, Mutex, PoisonError};

use auth::Caller;
use feed::{Outlet, Token};
use serde_json::json;
use source::{
    Access, Batch, Client, Code, Decision, Fault, Item, Kind, Opened, Principal, ReadStatus,
    Reader, Recheck, Replacement, ShareKey, Since, Source, SourceStatus, Start, SubscribeOptions,
    Subscription,
};
use wire::{Cursor, DocPath, Scope, sync};

use crate::channel::Channel;
use crate::frame::Frame;
use crate::hub::{self, Following, Hub, Receiver};
use crate::item::{StreamAction, Variant};
use crate::terms::{Terms, Told};
use crate::watch::{Next, Watch};

/// The path by which tokens grant access to a hold channel.
pub fn token_path(channel: &Channel) -> Result<DocPath, Fault> {
    DocPath::parse(&format!("/.holds/{channel}")).map_err(|_| Code::NotPermitted.into())
}

impl Hub {
    /// A subscription that a back end has authorised. Its items are encoded according to `terms`.
    pub fn held(&self, channels: Arc<[Channel]>, terms: Arc<Terms>) -> Arc<dyn Subscription> {
        HoldSubscription::new(self, channels, Audience::Held(terms))
    }
}

impl Source for Hub {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        Ok(scope.parse::<Scope>()?.to_string())
    }

    fn authorize(
        &self,
        scopes: &[&str],
        _: SubscribeOptions<'_>,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let parse = |scope: &&str| Channel::new(scope.strip_prefix("hold:").unwrap_or(scope));
        let channels: Result<Arc<[Channel]>, _> = scopes.iter().map(parse).collect();
        let channels = channels.map_err(|it| Fault::detailed(Code::BadScope, it.to_string()))?;
        let audience = Audience::admit(&client.principal, &channels, access)?;
        let subscription: Arc<dyn Subscription> =
            HoldSubscription::new(self, channels.clone(), audience);
        let hub = self.clone();
        Ok(Box::pin(async move {
            hub.catch_up().await?;
            hub.check_not_finite(channels.iter()).map(|()| subscription)
        }))
    }

    fn status(&self) -> SourceStatus {
        let stats = self.stats();
        SourceStatus {
            name: "holds",
            cursor: self.head(),
            changes: stats.published,
            gaps: stats.gaps,
            details: json!({ "held": stats.held }),
        }
    }
}

/// Who authorised a subscription, which also selects its encoding.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Audience {
    /// A token that can read these paths. Items are JSON events.
    Token(Arc<(Caller, Vec<DocPath>)>),
    /// A back end, which also decides when the stream ends.
    Held(Arc<Terms>),
}

impl Audience {
    fn admit(principal: &Principal, channels: &[Channel], access: &Access) -> Result<Self, Fault> {
        let paths = channels.iter().map(token_path).collect::<Result<_, _>>()?;
        let audience = Self::Token(Arc::new((principal.caller.clone(), paths)));
        audience.check(access).map(|()| audience)
    }

    fn check(&self, access: &Access) -> Result<(), Fault> {
        if let Self::Token(token) = self {
            let (caller, paths) = &**token;
            for path in paths {
                access.grants.check_own(caller, path, access.now)?;
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
struct HoldSubscription {
    hub: Hub,
    channels: Arc<[Channel]>,
    audience: Audience,
    /// One for each open watch, so that publishers can count them.
    receivers: Mutex<Vec<Receiver>>,
}

impl HoldSubscription {
    fn new(hub: &Hub, channels: Arc<[Channel]>, audience: Audience) -> Arc<Self> {
        Arc::new(Self {
            hub: hub.clone(),
            channels,
            audience,
            receivers: Mutex::default(),
        })
    }

    fn opened(&self, following: Following, since: &Since) -> Opened {
        let (watch, audience) = (following.watch, self.audience.clone());
        let start = Start::new(since, following.cursor, following.missed);
        (Box::new(HoldReader { watch, audience }), start)
    }
}

impl Subscription for HoldSubscription {
    fn share_key(&self) -> ShareKey {
        let scopes = self.channels.iter().map(|it| format!("hold:{it}"));
        ShareKey::new(scopes, self.audience.clone())
    }

    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        self.opened(self.hub.follow(&self.channels, since.into(), outlet), since)
    }

    fn resume(&self, after: &Cursor, outlet: &Arc<Outlet>) -> Opened {
        self.opened(self.hub.resume(&self.channels, after, outlet), &Since::Head)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        self.audience.check(access).into()
    }

    fn is_stateless(&self) -> bool {
        true
    }

    fn set_watches(&self, count: usize) {
        let mut receivers = self
            .receivers
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        receivers.resize_with(count, || self.hub.receiver(self.channels.clone()));
    }

    fn reader_authorizes(&self) -> bool {
        true
    }

    fn change_principal(&self, principal: &Principal, access: &Access) -> Replacement {
        let audience = Audience::admit(principal, &self.channels, access)?;
        let is_other = audience != self.audience;
        Ok(is_other.then(|| Self::new(&self.hub, self.channels.clone(), audience) as _))
    }
}

#[derive(Debug)]
struct HoldReader {
    watch: Watch,
    audience: Audience,
}

impl Reader for HoldReader {
    fn read(&mut self, access: &Access, batch: &mut Batch) -> ReadStatus {
        if let Err(fault) = self.audience.check(access) {
            return ReadStatus::Denied(fault.code);
        }
        while !batch.is_full() {
            let frame = match self.watch.next() {
                Next::Closed if self.watch.hub().is_cut_off() => {
                    return ReadStatus::Denied(Code::BusUnavailable);
                }
                Next::Closed => return ReadStatus::Closed,
                Next::Frame(frame) => frame,
                Next::Gap { reason, cursor } => return ReadStatus::Gap(reason, cursor),
                Next::Idle => return ReadStatus::Idle,
            };
            let encoded = match &self.audience {
                Audience::Token(_) => to_json(&frame).map_or(Told::Nothing, Told::Said),
                Audience::Held(terms) => terms.tell(&frame),
            };
            let data = match encoded {
                Told::End => return ReadStatus::Ended(frame.cursor().clone()),
                Told::Nothing => continue,
                Told::Said(data) => data,
            };
            let mut channels = self.watch.channels().iter();
            batch.push(Item {
                kind: Kind::Event,
                cursor: frame.cursor().clone(),
                data,
                scope: channels.position(|it| it == frame.channel()).unwrap_or(0),
            });
        }
        ReadStatus::More
    }

    fn position(&self) -> Cursor {
        self.watch.position()
    }

    fn tokens(&self) -> Vec<Token> {
        self.watch.tokens().collect()
    }
}

impl<'a> From<&'a Since> for hub::Since<'a> {
    fn from(since: &'a Since) -> Self {
        match since {
            Since::After(cursor) => Self::After(cursor),
            Since::Head => Self::Head,
            Since::Malformed => Self::Malformed,
        }
    }
}

/// A publication as a channel event whose data is a string.
fn to_json(frame: &Frame) -> Option<bytes::Bytes> {
    let mut variants = frame.item()?.variants.iter();
    let (name, data) = variants.find_map(|variant| match variant {
        Variant::Event(event) => Some((event.name.as_deref(), event.data.to_string())),
        Variant::Stream(StreamAction::Send { content, .. }) => {
            Some((None, String::from_utf8_lossy(content).into_owned()))
        }
        _ => None,
    })?;
    let (name, data) = (name.unwrap_or("message"), json!(data).to_string());
    let mut json = Vec::new();
    sync::event(name, &data, Some(frame.cursor()), None, &mut json);
    Some(json.into())
}
