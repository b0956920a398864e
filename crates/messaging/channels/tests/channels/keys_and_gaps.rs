//! When an idempotency key counts, and how events that are missing from the log are reported.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::atomic::Ordering::Relaxed;

use channels::limits::{BATCH_EVENTS_MAX, LOST_TOPICS_MAX};
use channels::{Hub, NewEvent, Payload, Sender, Start};
use source::Code;
use wire::{Cursor, GapReason};

use crate::cluster::{resume, send};
use crate::nodes::Nodes;
use crate::support::{ada, at, join, scope, told as read};

fn event(hub: &Hub, channel: &str, number: u64, at_ms: u64) -> NewEvent {
    let topic = hub.topic(&scope(channel)).unwrap();
    let data = Payload::parse(number.to_string().as_bytes()).unwrap();
    let event = hub.prepare(topic, "message", data, Sender::default(), at(at_ms));
    event.unwrap()
}

/// Publishes with one key, and returns whether that was a repeat.
fn send_keyed(nodes: &Nodes, hub: &Hub, event: NewEvent) -> Result<bool, Code> {
    let receipt = nodes.run(hub.publish_all(vec![event], Some("key")));
    receipt.map(|it| it.is_repeated).map_err(|it| it.code)
}

#[test]
fn a_key_expires_after_five_minutes_without_other_traffic() {
    for channel in ["kept", "plain"] {
        let nodes = Nodes::default();
        let hub = nodes.hub(None, true);
        let socket = hub.open("member", ada());
        let mut watch = join(&socket, channel).unwrap().watch;
        for (seconds, number, expected) in [
            (0, 1, Ok(false)),
            (299, 1, Ok(true)),
            (299, 2, Err(Code::IdempotencyKeyReused)),
            (300, 1, Ok(false)),
            (599, 1, Ok(true)),
            (3_600, 2, Ok(false)),
        ] {
            nodes.log.seconds.store(seconds, Relaxed);
            // Only the broker's clock counts.
            let sent = send_keyed(&nodes, &hub, event(&hub, channel, number, 0));
            assert_eq!(sent, expected, "{channel} at {seconds} s");
        }
        assert_eq!(read(&mut watch), ["1", "1", "2"]);
    }
}

#[test]
fn a_key_of_an_event_without_history_survives_a_restart() {
    for channel in ["plain", "read"] {
        let nodes = Nodes::default();
        let retry = |hub: &Hub| send_keyed(&nodes, hub, event(hub, channel, 1, 0));
        assert_eq!(retry(&nodes.hub(None, true)), Ok(false));
        let restarted = nodes.hub(None, true);
        let socket = restarted.open("member", ada());
        let mut watch = join(&socket, channel).unwrap().watch;
        assert_eq!(retry(&restarted), Ok(true));
        assert!(read(&mut watch).is_empty());
    }
}

#[test]
fn nodes_agree_on_a_retry_whose_first_use_was_trimmed() {
    let mut nodes = Nodes::default();
    let old = nodes.start();
    let retry = |nodes: &Nodes, hub: &Hub| send_keyed(nodes, hub, event(hub, "kept", 1, 0));
    assert_eq!(retry(&nodes, &old), Ok(false));
    nodes.log.trim();
    let new = nodes.start();
    let since = new.head();

    nodes.log.seconds.store(200, Relaxed);
    assert_eq!(retry(&nodes, &old), Ok(true));
    assert_eq!(retry(&nodes, &new), Ok(false));
    // The expiry of the first use leaves the second.
    nodes.log.seconds.store(400, Relaxed);
    for hub in [old, new, nodes.start()] {
        assert_eq!(retry(&nodes, &hub), Ok(true));
        assert_eq!(resume(&hub, "kept", &since).1, ["1"]);
    }
}

#[test]
fn a_later_node_does_not_repeat_a_retry_that_raced_its_trimmed_first_use() {
    let mut nodes = Nodes::default();
    let old = nodes.start();
    let retry = |nodes: &Nodes, hub: &Hub| send_keyed(nodes, hub, event(hub, "kept", 1, 0));
    assert_eq!(retry(&nodes, &old), Ok(false));
    let first_use = old.head();
    nodes.log.trim();
    // A retry that is sent before the first attempt is stored makes the same entry.
    nodes.log.repeat_last();
    send(&nodes, &old, "kept", 2).unwrap();
    let new = nodes.start();
    assert_eq!(resume(&old, "kept", &first_use).1, ["2"]);
    let start = resume(&new, "kept", &first_use).0;
    assert_eq!(start, Start::Gap(GapReason::TooOld));
    let topic = new.topic(&scope("kept")).unwrap();
    assert_eq!(new.history(&topic, 8).0.len(), 1);
    assert_eq!(retry(&nodes, &new), Ok(true));
}

#[test]
fn a_lost_broadcast_is_a_gap_only_if_it_had_events_and_only_without_the_log() {
    let mut nodes = Nodes::default();
    let a = nodes.start();
    send(&nodes, &a, "plain", 0).unwrap();
    let b = nodes.hub_before_its_peers();
    let socket = b.open("member", ada());
    let mut watches = ["plain", "kept"].map(|channel| join(&socket, channel).unwrap().watch);
    let mut received = || watches.each_mut().map(|watch| read(watch).join(", "));
    nodes.advance(2_000, &mut || false);
    nodes.advance(2_000, &mut || true);
    send(&nodes, &a, "plain", 1).unwrap();
    // The event 0 may have followed the subscription.
    assert_eq!(received(), ["gap hole, 1", ""]);

    // In the longer outage the nodes also take each other for dead.
    for (outage_ms, expected) in [(250, "gap hole, 3"), (15_000, "gap hole, gap hole, 3")] {
        drop(a.publish_all(vec![event(&a, "plain", 2, 0)], None));
        nodes.advance(outage_ms, &mut || true);
        nodes.advance(1_000, &mut || false);
        send(&nodes, &a, "plain", 3).unwrap();
        assert_eq!(received(), [expected, ""]);
    }
}

#[test]
fn an_event_that_a_node_misses_in_its_first_second_is_a_gap() {
    let mut nodes = Nodes::default();
    let old = nodes.start();
    let new = nodes.hub_before_its_peers();
    let socket = new.open("member", ada());
    let mut watch = join(&socket, "plain").unwrap().watch;
    drop(old.publish_all(vec![event(&old, "plain", 1, 0)], None));
    nodes.deliver(&mut || true);
    nodes.advance(250, &mut || false);
    assert_eq!(read(&mut watch), ["gap hole"]);
}

#[test]
fn a_plain_event_stays_out_of_the_log_and_is_a_gap_on_every_node() {
    let mut nodes = Nodes::default();
    let (a, b) = (nodes.start(), nodes.start());
    let before = a.head();
    let entries = nodes.log.count();
    send(&nodes, &b, "plain", 1).unwrap();
    assert_eq!(nodes.log.count(), entries);
    for hub in [a, b, nodes.start()] {
        assert_eq!(
            resume(&hub, "plain", &before).0,
            Start::Gap(GapReason::Hole)
        );
    }
}

#[test]
fn a_plain_event_is_a_gap_after_a_restart() {
    let nodes = Nodes::default();
    let first = nodes.hub(None, true);
    let before = first.head();
    send(&nodes, &first, "plain", 1).unwrap();
    drop(first);
    let second = nodes.hub(None, true);
    let start = |since: &Cursor| resume(&second, "plain", since).0;
    assert_eq!(start(&before), Start::Gap(GapReason::TooOld));
    assert_eq!(start(&second.head()), Start::Resumed);
}

#[test]
fn a_node_that_dies_is_a_gap_and_one_that_shuts_down_is_not() {
    let mut nodes = Nodes::default();
    drop(nodes.start());
    nodes.hubs.clear();
    let hub = nodes.start();
    let socket = hub.open("member", ada());
    let mut watches = ["plain", "kept"].map(|channel| join(&socket, channel).unwrap().watch);
    let mut received_after_stop = |nodes: &mut Nodes| {
        nodes.hubs.truncate(1);
        for _ in 0..3 {
            nodes.advance(5_000, &mut || false);
            socket.beat(at(nodes.now_ms));
        }
        watches.each_mut().map(|watch| read(watch).join(", "))
    };
    assert_eq!(received_after_stop(&mut nodes), ["", ""], "an earlier node");

    let stopping = nodes.start();
    send(&nodes, &stopping, "plain", 1).unwrap();
    stopping.close();
    assert_eq!(received_after_stop(&mut nodes), ["1", ""]);

    // None of the second node's messages arrives.
    for start in [Nodes::start, Nodes::hub_before_its_peers] {
        let dying = start(&mut nodes);
        drop(dying.publish_all(vec![event(&dying, "plain", 2, 0)], None));
        nodes.deliver(&mut || true);
        assert_eq!(received_after_stop(&mut nodes), ["gap hole", ""]);
    }
}

#[test]
fn a_later_node_knows_that_an_event_bypassed_the_log() {
    let mut nodes = Nodes::default();
    let (old, new) = (nodes.start_with(false), nodes.start());
    let before = send(&nodes, &new, "kept", 1).unwrap().unwrap();
    let count = nodes.log.count();
    (2..20).for_each(|it| drop(send(&nodes, &old, "kept", it).unwrap()));
    new.sweep(at(0));
    // The gap, and the reservation that every sweep makes with such small blocks.
    assert_eq!(nodes.log.count(), count + 2);
    let after = new.head();
    send(&nodes, &new, "kept", 20).unwrap();
    for hub in [new, nodes.start()] {
        let start = resume(&hub, "kept", &before).0;
        assert_eq!(start, Start::Gap(GapReason::TooOld));
        let resumed = resume(&hub, "kept", &after);
        assert_eq!(resumed, (Start::Resumed, vec!["20".to_owned()]));
    }
}

#[test]
fn lost_events_become_a_gap_on_their_topics_once_the_log_works() {
    let mut nodes = Nodes::default();
    let (a, b) = (nodes.start(), nodes.start());
    let before = send(&nodes, &a, "kept", 1).unwrap().unwrap();
    let socket = b.open("member", ada());
    let channels = ["kept", "read", "plain", "many?id=1"];
    let mut watches = channels.map(|it| join(&socket, it).unwrap().watch);

    nodes.log.is_failing.store(true, Relaxed);
    a.report_lost(&["kept", "read", "plain"].map(|it| event(&a, it, 2, 0)));
    nodes.advance(1_000, &mut || false);
    nodes.log.is_failing.store(false, Relaxed);
    nodes.advance(1_000, &mut || false);
    let after = send(&nodes, &a, "kept", 3).unwrap().unwrap();
    let received = watches.each_mut().map(|it| read(it).join(", "));
    assert_eq!(received, ["gap hole, 3", "gap hole", "gap hole", ""]);
    for hub in [a, b, nodes.start()] {
        assert_eq!(resume(&hub, "kept", &before).1, ["gap hole", "3"]);
        assert_eq!(resume(&hub, "kept", &after), (Start::Resumed, vec![]));
        let topic = hub.topic(&scope("kept")).unwrap();
        assert_eq!(hub.history(&topic, 8).0.len(), 2);
    }
}

#[test]
fn many_lost_topics_take_several_entries_and_too_many_are_a_gap_on_all() {
    for (count, on_other) in [
        (BATCH_EVENTS_MAX + 1, ""),
        (LOST_TOPICS_MAX + 1, "gap hole"),
    ] {
        let mut nodes = Nodes::default();
        let hub = nodes.start();
        let socket = hub.open("member", ada());
        // Topics are ordered as text, so this one is in the last entry.
        let mut watches = ["many?id=999", "kept"].map(|it| join(&socket, it).unwrap().watch);
        for id in 0..count {
            hub.report_lost(&[event(&hub, &format!("many?id={id}"), 1, 0)]);
        }
        nodes.advance(1_000, &mut || false);
        let received = watches.each_mut().map(|it| read(it).join(", "));
        assert_eq!(received, ["gap hole", on_other]);
    }
}

#[test]
fn a_single_node_reports_a_failed_journal_and_keeps_its_other_channels() {
    let nodes = Nodes::default();
    let hub = nodes.hub(None, true);
    let socket = hub.open("member", ada());
    let mut watch = join(&socket, "kept").unwrap().watch;
    assert_eq!(hub.problem(), None);
    nodes.log.is_failing.store(true, Relaxed);
    assert_eq!(hub.problem().as_deref(), Some("broken"));
    assert_eq!(send(&nodes, &hub, "kept", 1), Err(Code::Busy));
    assert_eq!(send(&nodes, &hub, "plain", 1), Ok(None));
    hub.report_lost(&[event(&hub, "kept", 1, 0)]);
    assert_eq!(read(&mut watch), ["gap hole"]);
}
