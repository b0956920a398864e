//! Watches of one connection that share scope and caller: told together, each by its own promise.

use std::sync::Arc;

use crate::world::{Client, Watch, World, limits, within};
use tokio::task::JoinSet;
use wire::{Request, Verb};

/// A connection whose streams hold few events that were not read.
async fn dial_narrow(world: &World) -> Client {
    let mut transport = quinn::TransportConfig::default();
    transport.stream_receive_window(2_048u32.into());
    world.dial_with(transport).await
}

/// Reads the events of versions `from` to `to` of one document: each once, in order.
async fn read_versions(watch: &mut Watch, from: u64, to: u64) {
    for version in from..=to {
        let event = watch.event().await;
        assert_eq!(event.get("version"), Some(version.to_string().as_str()));
    }
}

/// Waits until the feed has `count` places that are followed.
async fn followed(world: &World, count: usize) {
    within(async {
        while world.store.feed().stats().subscriptions != count {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

// P12: who doesn't read goes its own way, and comes back.
#[tokio::test]
async fn a_member_that_is_blocked_departs_and_returns_without_loss_or_repeat() {
    let world = World::open(limits()).await;
    let client = dial_narrow(&world).await;
    let mut read = client.watch("/").await;
    let mut unread = client.watch("/").await;
    followed(&world, 1).await;
    for number in 1..=100 {
        world.publish("/a.md", &number.to_string()).await;
        read_versions(&mut read, number, number).await;
    }
    followed(&world, 2).await;
    read_versions(&mut unread, 1, 100).await;
    followed(&world, 1).await;
    world.publish("/a.md", "after").await;
    for watch in [&mut read, &mut unread] {
        read_versions(watch, 101, 101).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_come_go_and_block_under_a_flood_are_told_everything_once() {
    const WRITES: u64 = 300;
    let world = Arc::new(World::open(limits()).await);
    let client = Arc::new(dial_narrow(&world).await);
    let mut reading = JoinSet::new();
    for _ in 0..20 {
        let mut watch = client.watch("/").await;
        reading.spawn(async move { read_versions(&mut watch, 1, WRITES).await });
    }
    world.publish("/a.md", "first").await;
    let mut watch = client.watch("/a.md").await;
    for number in 2..=WRITES {
        world.publish("/a.md", &number.to_string()).await;
        if number % 10 == 0 {
            // One more resumes from here, and is ahead of the others or behind them.
            let event = watch.event().await;
            let since = event.get("cursor").unwrap();
            let told: u64 = event.get("version").unwrap().parse().unwrap();
            let resume = Request::new(Verb::Watch, "/").with("since", since);
            let mut watch = client.open_watch(resume).await;
            reading.spawn(async move { read_versions(&mut watch, told + 1, WRITES).await });
        }
    }
    while let Some(read) = within(reading.join_next()).await {
        read.unwrap();
    }
}

const TOKENS: &str = include_str!("../../testdata/two-readers.toml");

// P10
#[tokio::test]
async fn callers_of_one_connection_are_told_by_their_own_rights_and_revoked_alone() {
    let world = World::with_tokens(TOKENS, limits()).await;
    let client = world.dial().await;
    let mut watches = Vec::new();
    for token in ["reader-token", "keeper-token", "reader-token"] {
        let request = Request::new(Verb::Watch, "/").with("auth", token);
        let mut watch = client.open_watch(request).await;
        assert_eq!(watch.next().await.unwrap().get("status"), Some("ok"));
        watches.push(watch);
    }
    for path in ["/a/1.md", "/b/1.md", "/open.md"] {
        world.publish(path, "x").await;
    }
    for (watch, own) in watches.iter_mut().zip(["/a/1.md", "/b/1.md", "/a/1.md"]) {
        assert_eq!(watch.event().await.get("path"), Some(own));
        assert_eq!(watch.event().await.get("path"), Some("/open.md"));
    }
    world.set_tokens(&TOKENS.replace("ba5005", "ba5006"));
    let mut keeper = watches.remove(1);
    for mut revoked in watches {
        let last = revoked.last().await;
        assert_eq!(last.get("status"), Some("unauthorized"));
        assert!(last.get("cursor").unwrap().ends_with(":3"), "{last:?}");
    }
    world.publish("/b/2.md", "x").await;
    assert_eq!(keeper.event().await.get("path"), Some("/b/2.md"));
}

#[tokio::test]
async fn a_member_that_leaves_is_missed_by_nobody() {
    let world = World::open(limits()).await;
    let client = world.dial().await;
    let mut watches = Vec::new();
    for _ in 0..4 {
        watches.push(client.watch("/").await);
    }
    for left in (1..4).rev() {
        watches.remove(0).cancel();
        world.metric_reaches("tidings_mark_watches ", left).await;
        world.publish("/a.md", &left.to_string()).await;
        for watch in &mut watches {
            read_versions(watch, 4 - left, 4 - left).await;
        }
    }
    watches.remove(0).cancel();
    followed(&world, 0).await;
}
