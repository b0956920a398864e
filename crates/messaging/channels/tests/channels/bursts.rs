//! Readers that fall behind the ring, on channels without history.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ops::RangeInclusive;

use channels::limits::{OVERFLOW_BYTES_DEFAULT, OVERFLOW_TIME};
use channels::{Hub, Limits, Next, Payload};
use feed::Outlet;
use proptest::prelude::*;

use crate::support::{ada, at, default_hub, hub, join, numbers, publish, scope, told as read};

const BUSY: &str = "plain?id=busy";
const QUIET: &str = "plain?id=quiet";

fn small_hub(overflow_bytes: usize) -> Hub {
    let limits = Limits {
        ring_len: 16,
        overflow_bytes,
        ..Limits::default()
    };
    hub(limits).0
}

fn burst(hub: &Hub, topic: &str, numbers: RangeInclusive<u64>) {
    numbers.for_each(|number| drop(publish(hub, topic, number)));
}

#[test]
fn a_burst_of_many_rings_arrives_whole_and_every_position_resumes() {
    let hub = default_hub();
    let socket = hub.open("1", ada());
    let mut joined = join(&socket, BUSY).unwrap();
    burst(&hub, BUSY, 1..=20_000);
    for number in 1..=20_000 {
        assert!(matches!(joined.watch.next(), Next::Event(_)));
        assert_eq!(joined.watch.position().seq.get(), number);
        if number == 5_000 {
            let position = joined.watch.position();
            let mut own = socket.resume(&joined.topic, &position, &Outlet::new());
            assert_eq!(read(own.as_mut().unwrap()), numbers(5_001..=20_000));
        }
    }
    assert!(read(&mut joined.watch).is_empty());
}

#[test]
fn a_burst_beyond_the_overflow_costs_only_its_own_topic_events() {
    let hub = small_hub(100_000);
    let socket = hub.open("1", ada());
    let mut busy = join(&socket, BUSY).unwrap().watch;
    let mut quiet = join(&socket, QUIET).unwrap().watch;
    // The quiet topic's reader is idle while the ring turns.
    burst(&hub, "plain?id=other", 1..=100);
    for number in 1..=25 {
        publish(&hub, QUIET, number);
        burst(&hub, BUSY, 1..=199);
    }
    assert_eq!(read(&mut quiet), numbers(1..=25));
    assert_eq!(read(&mut busy), ["gap lapped"]);
    assert_eq!(hub.stats().losses, 1);
}

#[test]
fn large_events_that_fill_the_ring_by_their_size_displace_no_unread_one() {
    let hub = default_hub();
    let socket = hub.open("1", ada());
    let mut quiet = join(&socket, QUIET).unwrap().watch;
    publish(&hub, QUIET, 1);
    let large = Payload::parse(format!("{:?}", "x".repeat(60_000)).as_bytes()).unwrap();
    for _ in 0..1_000 {
        let published = hub.publish(&scope(BUSY), "message", large.clone(), at(0));
        published.unwrap();
    }
    assert_eq!(read(&mut quiet), ["1"]);
}

#[test]
fn the_overflow_lasts_one_to_two_periods() {
    let hub = small_hub(OVERFLOW_BYTES_DEFAULT);
    let sockets = ["1", "2"].map(|session| hub.open(session, ada()));
    let mut slow = join(&sockets[0], BUSY).unwrap().watch;
    let mut stalled = join(&sockets[1], BUSY).unwrap().watch;
    burst(&hub, BUSY, 1..=100);
    let period_ms = OVERFLOW_TIME.as_millis() as u64;
    hub.sweep(at(0));
    hub.sweep(at(period_ms));
    assert_eq!(read(&mut slow), numbers(1..=100));
    hub.sweep(at(2 * period_ms));
    assert_eq!(read(&mut stalled), ["gap lapped"]);
}

#[test]
fn nothing_is_retained_while_every_reader_keeps_up() {
    let hub = small_hub(OVERFLOW_BYTES_DEFAULT);
    let socket = hub.open("1", ada());
    let mut joined = join(&socket, BUSY).unwrap();
    // A reader that has left is owed nothing.
    let left = hub.follow(&joined.topic, &joined.cursor, &Outlet::new());
    publish(&hub, BUSY, 0);
    drop(left);
    for _ in 0..10 {
        burst(&hub, BUSY, 1..=8);
        assert!(read(&mut joined.watch).ends_with(&numbers(1..=8)));
    }
    let mut late = hub.follow(&joined.topic, &joined.cursor, &Outlet::new());
    assert_eq!(read(&mut late), ["gap lapped"]);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 128,
        rng_seed: proptest::test_runner::RngSeed::Fixed(7),
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_event_arrives_in_order_or_is_covered_by_a_gap(
        overflow_bytes in prop::sample::select(vec![0, 2_000, 20_000, OVERFLOW_BYTES_DEFAULT]),
        steps in prop::collection::vec((0..7u8, 0..3usize, 1..40u64), 1..80),
    ) {
        let hub = small_hub(overflow_bytes);
        let socket = hub.open("1", ada());
        let topics = [BUSY, QUIET, "kept?id=1"];
        let mut readers = topics.map(|topic| (join(&socket, topic).unwrap(), Vec::new()));
        let drains = (0..3).map(|index| (6, index, u64::MAX));
        for (step, index, count) in steps.into_iter().chain(drains) {
            let (joined, owed) = &mut readers[index];
            match step {
                0..=2 => owed.extend((0..count).map(|number| {
                    publish(&hub, topics[index], number);
                    hub.head().seq
                })),
                3 => {
                    let position = joined.watch.position();
                    joined.watch = socket.resume(&joined.topic, &position, &Outlet::new()).unwrap();
                }
                _ => for _ in 0..count {
                    match joined.watch.next() {
                        Next::Event(event) => prop_assert_eq!(event.cursor().seq, owed.remove(0)),
                        Next::Gap { cursor, .. } => {
                            prop_assert_ne!(overflow_bytes, OVERFLOW_BYTES_DEFAULT);
                            owed.retain(|seq| *seq > cursor.seq);
                        }
                        _ => {
                            prop_assert!(owed.is_empty());
                            break;
                        }
                    }
                },
            }
        }
    }
}
