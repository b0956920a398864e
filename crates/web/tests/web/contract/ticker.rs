//! A complete source in its simplest form: `ticker:NAME` scopes over one feed.
//!
//! Subscribers need read permission on `/.tickers/NAME`. Nothing outside this file knows it.

use std::sync::Arc;

use auth::Caller;
use feed::{Feed, Merged, Next, Outlet, Scope, Token};
use serde_json::json;
use source::*;
use wire::{Cursor, DocPath};

/// A ticker's scope and a value.
#[derive(Debug)]
pub(super) struct Tick(pub(super) &'static str, pub(super) String);

impl feed::Change for Tick {
    fn name(&self) -> &str {
        self.0
    }
}

#[derive(Debug)]
pub(super) struct Tickers(pub(super) Feed<Tick>);

impl Source for Tickers {
    fn canonical(&self, scope: &str) -> Result<String, Fault> {
        Ok(scope.to_owned())
    }

    fn authorize(
        &self,
        scopes: &[&str],
        _: SubscribeOptions,
        client: &mut Client,
        access: &Access,
    ) -> Decision<Arc<dyn Subscription>> {
        let [scope] = *scopes else {
            return Err(Code::ManyFeeds.into());
        };
        let ticker = Ticker(
            self.0.clone(),
            scope.into(),
            client.principal.caller.clone(),
        );
        ticker.check(access)?;
        ready(Arc::new(ticker))
    }

    fn status(&self) -> SourceStatus {
        SourceStatus {
            name: "tickers",
            cursor: self.0.head(),
            changes: self.0.stats().published,
            gaps: feed_gaps(&self.0.stats()),
            details: json!({}),
        }
    }
}

#[derive(Debug)]
struct Ticker(Feed<Tick>, String, Caller);

impl Ticker {
    fn check(&self, access: &Access) -> Result<(), Fault> {
        let path = DocPath::parse(&self.1.replacen("ticker:", "/.tickers/", 1));
        let path = path.map_err(|_| Code::BadScope)?;
        Ok(access.grants.check_own(&self.2, &path, access.now)?)
    }
}

impl Subscription for Ticker {
    fn share_key(&self) -> ShareKey {
        ShareKey::new([&*self.1], ())
    }

    fn open(&self, since: &Since, outlet: &Arc<Outlet>) -> Opened {
        let scope = Scope::Exact(self.1.as_str().into());
        let (ticks, start) = open_feed(&self.0, &[scope], since, outlet);
        (Box::new(Ticks(ticks)), start)
    }

    fn reauthorize(&self, access: &Access) -> Recheck {
        self.check(access).into()
    }

    fn change_principal(&self, new: &Principal, _: &Access) -> Replacement {
        let ticker = Self(self.0.clone(), self.1.clone(), new.caller.clone());
        Ok(Some(Arc::new(ticker)))
    }
}

#[derive(Debug)]
struct Ticks(Merged<Tick>);

impl Reader for Ticks {
    fn read(&mut self, _: &Access, batch: &mut Batch) -> ReadStatus {
        while !batch.is_full() {
            let slot = match self.0.next() {
                Next::Change(slot) => slot,
                Next::Gap { reason, head } => return ReadStatus::Gap(reason, head),
                Next::Idle => return ReadStatus::Idle,
                Next::Closed => return ReadStatus::Closed,
            };
            let json = json!({ "cursor": slot.cursor(), "data": slot.change().1 });
            batch.push(Item {
                kind: Kind::Event,
                cursor: slot.cursor(),
                data: json.to_string().into(),
                scope: 0,
            });
        }
        ReadStatus::More
    }

    fn position(&self) -> Cursor {
        self.0.position()
    }

    fn tokens(&self) -> Vec<Token> {
        self.0.tokens().collect()
    }
}
