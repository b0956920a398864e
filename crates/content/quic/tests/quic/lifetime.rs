//! The longest age of a connection.

use std::time::Duration;

use crate::world::{HEARTBEAT, World, advance, limits, rare_heartbeats, within};
use client::{Client, Draft, Notice, ServerAddress, Trust};
use quic::Limits;
use wire::{DocPath, Request, Target, Verb};

const AGED: &str = "tidings_mark_connections_aged_total";

fn client_of(world: &World) -> Client {
    let server = ServerAddress::new("127.0.0.1", world.addr.port());
    Client::builder(server).trust(Trust::Anyone).build()
}

#[tokio::test]
async fn nothing_is_lost_or_told_twice_over_ends_of_lifetime() {
    let short = Limits {
        lifetime: Duration::from_millis(50),
        ..limits()
    };
    let world = World::open(short).await;
    // The writer has a connection of its own, on which no goodbye is said.
    let (watcher, writer) = (client_of(&world), client_of(&world));
    let scope = Target::parse(b"/").unwrap().into();
    let mut watch = watcher.watch(&scope, None).await.unwrap();
    let path = DocPath::parse("/tea.md").unwrap();
    let mut told = Vec::new();
    let mut written = 0;
    while world.metric(AGED) < 20 || told.len() < written {
        if world.metric(AGED) < 20 {
            written += 1;
            let draft = Draft {
                body: format!("{written}").into(),
                ..Draft::default()
            };
            let done = within(writer.publish(&path, &draft)).await.unwrap();
            assert_eq!(done.version, written as u64);
        }
        // The time that the server names is for a crowd; this test has none.
        watch.reconnect_now();
        if let Notice::Change(change) = within(watch.next()).await.unwrap() {
            told.push(change.version);
        }
    }
    assert_eq!(told, (1..=written as u64).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_watch_is_told_when_to_come_back_and_what_is_under_way_is_finished() {
    let short = Limits {
        lifetime: HEARTBEAT / 4,
        request_timeout: HEARTBEAT,
        ..rare_heartbeats()
    };
    let world = World::open(short).await;
    let client = world.dial().await;
    let mut watch = client.watch("/").await;
    let (mut send, mut recv) = within(client.connection.open_bi()).await.unwrap();
    send.write_all(b"PUBLISH /a.md\n# Half").await.unwrap();
    // The server accepts streams in order, so it has the publish after this.
    client.get(Verb::Fetch, "/health").await;
    advance(HEARTBEAT / 2).await;
    let last = watch.last().await;
    assert_eq!(last.get("status"), Some("closing"));
    let millis: u64 = last.get("retry-after").unwrap().parse().unwrap();
    assert!((500..=501).contains(&millis), "{millis}");
    // Who comes back on the same connection is sent away again, and misses nothing.
    let since = last.get("cursor").unwrap();
    let again = Request::new(Verb::Watch, "/").with("since", since);
    let mut again = client.open_watch(again).await;
    assert_eq!(again.last().await.get("cursor"), Some(since));
    assert_eq!(client.connection.close_reason(), None);
    send.write_all(b" and whole").await.unwrap();
    send.finish().unwrap();
    let answer = wire::Response::decode(&crate::world::read(&mut recv).await).unwrap();
    assert_eq!(answer.status, wire::Status::Created);
    let closed = within(client.connection.closed()).await;
    assert!(closed.to_string().contains("lifetime reached"), "{closed}");
    assert_eq!(world.metric(AGED), 1);
}
