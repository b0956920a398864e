//! The Mark listener adds no allocation per watcher to those of the QUIC library.
//!
//! Quinn allocates once per write to an idle stream, because it frees the send queue when that is
//! acknowledged, and about once per two streams in a packet. One more would exceed the bound.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use wire::Target;

use crate::harness::{Listener, Origin, next};

const CHANGES: u64 = 10;

/// Counts the allocations of the relay's listener, which is the only one on this thread.
fn allocations(watchers: u64) -> u64 {
    let others = Runtime::new().unwrap();
    let measured = Builder::new_current_thread().enable_all().build().unwrap();
    let origin = others.block_on(Origin::start(64));
    let node = others.block_on(origin.relay());
    let (store, addr) = (Arc::new(node.relay), "127.0.0.1:0".parse().unwrap());
    let binding = Listener::with_heartbeat(store, &node.authority, addr, Duration::from_secs(20));
    let client = measured.block_on(binding).client("");
    let opening = others.spawn(async move {
        let (scope, mut watches) = (Target::parse(b"/").unwrap().into(), Vec::new());
        for _ in 0..watchers {
            watches.push(client.watch(&scope, None).await.unwrap());
        }
        watches
    });
    let mut watches = measured.block_on(opening).unwrap();
    let mut count = 0;
    // The first changes size the buffers of each stream.
    for n in 0..CHANGES + 2 {
        let expected = format!("/a.md {}", origin.publish("/a.md", &n.to_string()));
        let mut receiving = others.spawn(async move {
            for watch in &mut watches {
                assert_eq!(next(watch).await, expected);
            }
            watches
        });
        watches = Vec::new();
        let info = allocation_counter::measure(|| {
            watches = measured.block_on(&mut receiving).unwrap();
        });
        count += if n < 2 { 0 } else { info.count_total };
    }
    count
}

#[test]
fn a_further_watcher_costs_only_the_allocations_of_its_quic_stream() {
    let (one, many) = (allocations(1), allocations(91));
    assert!(many < one + 2 * 90 * CHANGES, "{one} and {many}");
}
