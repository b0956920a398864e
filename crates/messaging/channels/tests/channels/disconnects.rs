//! Which of a socket's subscriptions the disconnect of a user ends.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use auth::Authority;
use bytes::Bytes;
use channels::{
    Authorized, ChannelSource, Codec, Declaration, Declarations, Environment, Hub, Limits, Now,
    Outcome, Question, Target,
};
use feed::Outlet;
use jiff::Timestamp;
use source::{Access, Batch, BoxFuture, Client, Code, Principal, ReadStatus, Since};
use wire::Epoch;

use crate::support::{at, block_on, publish, scope};

static CODEC: Codec = Codec {
    event: |event| Bytes::from(event.message().unwrap().data.as_str().to_owned()),
    roster: |_, _| Bytes::new(),
};

#[derive(Debug)]
struct StoppedClock;

impl Environment for StoppedClock {
    fn now(&self) -> Now {
        at(0)
    }

    fn ask(&self, _: Question, _: Principal) -> BoxFuture<Outcome> {
        unreachable!("no channel has an authorisation endpoint")
    }

    fn forget_outcomes(&self) {}
}

/// Publishes 1 to `news`, disconnects the user from `account`, and publishes 2. Returns what the
/// socket's subscription to `news` then reads.
fn read_news_around_disconnect(account: channels::Builder) -> (Vec<Bytes>, ReadStatus) {
    let channels = [account, Declaration::named("news")];
    let channels = channels.map(|channel| channel.policy("true").events(["message"]));
    let declarations = Declarations::new(channels.map(|channel| channel.build().unwrap())).unwrap();
    let hub = Hub::new(declarations, Epoch::from_random([7; 6]), Limits::default());
    let source = ChannelSource {
        hub: hub.clone(),
        environment: Arc::new(StoppedClock),
    };
    let access = Access {
        grants: Authority::dev().current(),
        now: Timestamp::UNIX_EPOCH,
    };
    let mut client = Client::new("1", Principal::anonymous());
    let [_account, news] = ["account", "news"].map(|channel| {
        let request = Authorized {
            tenant: None,
            topic: hub.topic(&scope(channel)).unwrap(),
            client_id: "1".into(),
            user: Some("ada".into()),
            meta: None,
            is_registered: true,
        };
        let subscription = source.subscribe_authorized(request, &CODEC, &mut client, &access);
        subscription.unwrap()
    });
    let (mut reader, _start) = news.open(&Since::Head, &Outlet::new());

    publish(&hub, "news", 1);
    let target = Target::Channels(vec!["account".into()]);
    let count = block_on(hub.disconnect("ada", None, target, None, Timestamp::UNIX_EPOCH));
    assert_eq!(count.unwrap(), Some(1));
    publish(&hub, "news", 2);

    let mut events = Vec::new();
    loop {
        let mut batch = Batch::default();
        let status = reader.read(&access, &mut batch);
        events.extend(batch.iter().map(|item| item.data.clone()));
        if status != ReadStatus::More {
            return (events, status);
        }
    }
}

#[test]
fn a_disconnect_leaves_the_subscriptions_to_other_channels() {
    let (events, status) = read_news_around_disconnect(Declaration::named("account"));
    assert_eq!(events, ["1", "2"]);
    assert_eq!(status, ReadStatus::Idle);
}

#[test]
fn a_disconnected_socket_receives_no_later_event_on_any_channel() {
    let account = Declaration::named("account").disconnect_socket();
    let (events, status) = read_news_around_disconnect(account);
    assert_eq!(events, ["1"]);
    assert_eq!(status, ReadStatus::Denied(Code::Disconnected));
}
