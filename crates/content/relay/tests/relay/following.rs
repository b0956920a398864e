//! The feed of a relay: cursors, outages, loops and delivery options.

use std::sync::Arc;
use std::time::Duration;

use documents::Store;
use documents::relay::INLINE_BYTES_MAX;
use wire::{Request, Status, Verb};

use crate::harness::{Listener, Node, Origin, next, until};

#[tokio::test(flavor = "multi_thread")]
async fn many_watchers_share_one_upstream_watch() {
    let origin = Origin::start(64).await;
    let node = origin.relay().await;
    let mut watches = Vec::new();
    for scope in ["/", "/a/", "/a/b.md"].repeat(4) {
        watches.push(node.listener.watch("", scope, None).await);
    }
    let cursor = origin.publish("/a/b.md", "one");
    for watch in &mut watches {
        assert_eq!(next(watch).await, format!("/a/b.md {cursor}"));
    }
    until(|| origin.listener.reports("tidings_mark_watches 1")).await;
    node.relay.close().unwrap();
    until(|| origin.listener.reports("tidings_mark_watches 0")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_relay_resumes_exactly_the_cursors_that_the_origin_does() {
    let origin = Origin::start(4).await;
    let cursors = Vec::from_iter((0..7).map(|n| origin.publish(&format!("/{n}.md"), "text")));
    let node = origin.chain().await;
    for (index, cursor) in cursors[..6].iter().enumerate() {
        let expected = next(&mut origin.listener.watch("", "/", Some(cursor)).await).await;
        assert_eq!(expected.starts_with("gap"), index < 2);
        let mut watch = node.listener.watch("", "/", Some(cursor)).await;
        assert_eq!(next(&mut watch).await, expected);
    }
    // The relay may not have received these cursors yet.
    for n in 0..10 {
        let since = origin.publish("/first.md", &n.to_string());
        let mut watch = node.listener.watch("", "/", Some(&since)).await;
        let cursor = origin.publish("/second.md", &n.to_string());
        assert_eq!(next(&mut watch).await, format!("/second.md {cursor}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_is_bridged_or_causes_one_gap() {
    let mut origin = Origin::start(4).await;
    let node = origin.relay().await;
    let mut watch = node.listener.watch("", "/", None).await;
    for count in [4, 5] {
        origin.listener.stop().await;
        let publish = |n| origin.publish("/a.md", &format!("{count} {n}"));
        let cursors = Vec::from_iter((0..count).map(publish));
        origin.resume().await;
        if count == 4 {
            for cursor in &cursors {
                assert_eq!(next(&mut watch).await, format!("/a.md {cursor}"));
            }
            assert!(node.listener.reports("tidings_mark_handshakes_total 1"));
        } else {
            assert_eq!(next(&mut watch).await, format!("gap {}", cursors[4]));
        }
        let request = Request::new(Verb::Fetch, "/a.md");
        let response = node.listener.client("").send_read(request).await.unwrap();
        assert_eq!(response.body, format!("{count} {}", count - 1));
    }
    let cursor = origin.publish("/b.md", "after");
    assert_eq!(next(&mut watch).await, format!("/b.md {cursor}"));
    assert_eq!(node.relay.stats().upstream_gaps, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_outage_ends_watches_and_the_relay_catches_up_before_it_is_ready() {
    let mut origin = Origin::start(64).await;
    let mut config = origin.config(origin.listener.addr);
    config.outage_grace = Duration::from_secs(6);
    let node = Node::start(config).await;
    let mut blocks = node
        .listener
        .watch_raw(Request::new(Verb::Watch, "/"))
        .await;
    let mut watch = node.listener.watch("", "/", None).await;

    origin.listener.stop().await;
    let cursor = origin.publish("/a.md", "meanwhile");
    assert_eq!(
        blocks.event().await.get("status"),
        Some(Status::Closing.as_str())
    );
    assert!(node.relay.refresh().is_err());
    assert!(node.relay.catch_up().unwrap().await.is_err());

    origin.resume().await;
    until(|| node.relay.outage().is_none()).await;
    assert_eq!(node.relay.feed().head(), cursor);
    assert_eq!(next(&mut watch).await, format!("/a.md {cursor}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_relay_in_a_cycle_reports_the_loop_and_recovers() {
    let mut origin = Origin::start(64).await;
    let first = origin.relay().await;
    let second = Node::start(origin.config(first.listener.addr)).await;
    assert_eq!(second.relay.stats().depth, 2);

    origin.listener.stop().await;
    let store = Arc::new(second.relay.clone());
    let mut cycle = Listener::bind(store, &second.authority, origin.listener.addr).await;
    for node in [&first, &second] {
        let is_loop = |it: documents::Outage| it.ends_subscriptions && it.reason.contains("loop");
        until(|| node.relay.outage().is_some_and(is_loop)).await;
    }

    cycle.stop().await;
    origin.resume().await;
    let cursor = origin.publish("/a.md", "text");
    until(|| second.relay.outage().is_none() && second.relay.feed().head() == cursor).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn small_bodies_are_inlined_on_request() {
    let origin = Origin::start(64).await;
    let node = origin.chain().await;
    let request = Request::new(Verb::Watch, "/");
    let mut plain = node.listener.watch_raw(request.clone()).await;
    let mut inline = node
        .listener
        .watch_raw(request.with("inline", "true"))
        .await;
    for (body, is_inlined) in [
        ("# Tea\n---\n\"hot\": é\n".to_owned(), true),
        ("x".repeat(INLINE_BYTES_MAX), true),
        ("x".repeat(INLINE_BYTES_MAX + 1), false),
        // Its escapes do not fit in a block.
        ("\u{1}".repeat(INLINE_BYTES_MAX), false),
    ] {
        let cursor = origin.publish("/a.md", &body).to_string();
        let event = inline.event().await;
        assert_eq!(event.get("cursor"), Some(&*cursor));
        assert_eq!(event.get("body"), is_inlined.then_some(&*body));
        assert_eq!(plain.event().await.get("body"), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_coalescing_watch_receives_only_the_newest_change_of_a_backlog() {
    let origin = Origin::start(64).await;
    let since = origin.store.feed().head().to_string();
    for (n, name) in ["/a.md", "/a.md", "/b.md", "/a.md"].into_iter().enumerate() {
        origin.publish(name, &n.to_string());
    }
    let node = origin.relay().await;
    for listener in [&origin.listener, &node.listener] {
        let request = Request::new(Verb::Watch, "/").with("since", &since);
        let mut blocks = listener.watch_raw(request.with("coalesce", "path")).await;
        for (name, version) in [("/b.md", "1"), ("/a.md", "3")] {
            let event = blocks.event().await;
            assert_eq!(
                (event.get("path"), event.get("version")),
                (Some(name), Some(version))
            );
        }
    }
}
