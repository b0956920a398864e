//! Reads through the cache, compared with the origin's responses.

use client::Client;
use documents::{Store, Which, WriteOp};
use testkit::link::Link;
use wire::{ContentHash, Request, Verb};

use crate::harness::{Node, Origin, next, path, until};

const NAMES: [&str; 4] = ["/a.md", "/d/index.md", "/d/e/b.md", "/private/c.md"];
const BODIES: [&str; 3] = ["# Green tea\n", "# Black tea\n", "# Coffee\n"];

/// Every kind of read that a change of `name` to `body` affects.
fn requests(name: &str, body: &str) -> Vec<Request> {
    let fetch = |path: String| Request::new(Verb::Fetch, path);
    let list = |path| Request::new(Verb::List, path).with("details", "true");
    vec![
        fetch(name.to_owned()),
        fetch(format!("{name}/v2")),
        fetch(format!("/{}", ContentHash::of(body.as_bytes()))),
        fetch("/d/".to_owned()),
        list("/").with("page-size", "2"),
        list("/d/e/").with("include-archived", "true"),
        Request::new(Verb::Versions, name.to_owned()),
        Request::new(Verb::Lookup, "/")
            .with("query", "tea")
            .with("filter", "agent=kettle")
            .with("limit", "1"),
    ]
}

async fn read(client: &Client, request: &Request) -> String {
    match client.send_read(request.clone()).await {
        // Several versions can have the requested content.
        Ok(response) if request.path.starts_with(b"/sha256-") => format!("{:?}", response.body),
        Ok(response) => format!("{response:?}"),
        Err(error) => error.to_string(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_each_announced_change_a_chain_responds_as_the_origin_does() {
    let origin = Origin::start(64).await;
    let member = origin.add_token("member", "/private/**");
    let node = origin.chain().await;
    let mut watch = node.listener.watch(&member, "/", None).await;
    let clients = [&*member, ""].map(|it| (origin.listener.client(it), node.listener.client(it)));
    let mut seed = 0x2545_f491_4f6c_dd1d_u64;
    for step in 0..20 {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let (name, body) = (
            NAMES[(seed >> 33) as usize % 4],
            BODIES[(seed >> 43) as usize % 3],
        );
        let before = origin.store.feed().head();
        for is_changed in [false, true] {
            if is_changed {
                match origin.store.current(&path(name)) {
                    Ok(it) if it.archived => _ = origin.publish(name, ""),
                    Ok(_) if step % 4 == 3 => {
                        let archive = WriteOp::Archive(path(name), None);
                        origin.store.write(archive, &|| true).unwrap();
                    }
                    _ => _ = origin.publish(name, body),
                }
            }
            let head = origin.store.feed().head();
            if head != before {
                assert_eq!(next(&mut watch).await, format!("{name} {head}"));
            }
            for (direct, relayed) in &clients {
                for request in requests(name, body) {
                    let (actual, expected) =
                        tokio::join!(read(relayed, &request), read(direct, &request));
                    assert_eq!(actual, expected, "step {step}: {request:?}");
                }
            }
        }
    }
    assert!(node.relay.stats().cache_hits > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_misses_share_one_upstream_read() {
    let origin = Origin::start(64).await;
    origin.publish("/a.md", "text");
    let link = Link::to(origin.listener.addr, 1).await.unwrap();
    let relay = Node::start(origin.config(link.address())).await.relay;
    link.set_cut(true);
    let hash = ContentHash::of(b"text");
    let readers = Vec::from_iter((0..16).map(|_| {
        let relay = relay.clone();
        tokio::task::spawn_blocking(move || relay.fetch_by_hash(&hash, &|_| true).unwrap())
    }));
    until(|| relay.stats().cache_hits == 15).await;
    link.set_cut(false);
    for reader in readers {
        assert_eq!(reader.await.unwrap().body, "text");
    }
    relay.fetch_by_hash(&hash, &|_| true).unwrap();
    assert_eq!(relay.stats().upstream_reads, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cache_stores_equal_bodies_once_and_evicts_the_least_recently_used() {
    let origin = Origin::start(64).await;
    for (name, letter) in [("a", "a"), ("copy", "a"), ("b", "b"), ("c", "c")] {
        origin.publish(&format!("/{name}.md"), &letter.repeat(10_000));
    }
    let mut config = origin.config(origin.listener.addr);
    config.cache_bytes = 25_000;
    let relay = Node::start(config).await.relay;
    let reads = ["a", "copy", "b", "a", "copy", "c", "a", "b"].map(|name| {
        relay
            .fetch(&path(&format!("/{name}.md")), Which::Current)
            .unwrap();
        assert!(relay.stats().cache_bytes <= 25_000);
        relay.stats().upstream_reads
    });
    assert_eq!(reads, [1, 2, 3, 3, 3, 4, 4, 5]);
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_that_race_with_changes_never_leave_a_stale_entry() {
    let origin = Origin::start(256).await;
    let node = origin.relay().await;
    let (relay, name) = (node.relay.clone(), path("/a.md"));
    let is_done = tokio_util::sync::CancellationToken::new();
    let running = is_done.clone().drop_guard();
    let racer = tokio::task::spawn_blocking(move || {
        while !is_done.is_cancelled() {
            drop(relay.fetch(&name, Which::Current));
            std::thread::yield_now();
        }
    });
    let mut watch = node.listener.watch("", "/", None).await;
    for version in (2..=40).step_by(2) {
        // The first change causes a miss, which the second overtakes.
        for version in [version - 1, version] {
            origin.publish("/a.md", &version.to_string());
        }
        next(&mut watch).await;
        next(&mut watch).await;
        let fetched = node.relay.fetch(&path("/a.md"), Which::Current).unwrap();
        assert_eq!(fetched.info.version, version);
    }
    drop(running);
    racer.await.unwrap();
}
