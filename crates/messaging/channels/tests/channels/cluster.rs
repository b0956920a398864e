//! Hubs with a backend: cursors across nodes and restarts, shared presence, and faults.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;

use broker::Broker;
use channels::{Hub, Payload, Sender, Socket, Start};
use proptest::prelude::*;
use source::Code;
use wire::{Cursor, GapReason};

use crate::nodes::{Nodes, SPAN};
use crate::support::{ada, at, join, join_since, numbers, publish, scope, told as read};

pub(crate) fn send(
    nodes: &Nodes,
    hub: &Hub,
    channel: &str,
    number: u64,
) -> Result<Option<Cursor>, Code> {
    let (topic, data) = (hub.topic(&scope(channel)).unwrap(), number.to_string());
    let data = Payload::parse(data.as_bytes()).unwrap();
    let event = hub.prepare(topic, "message", data, Sender::default(), at(0));
    let receipt = nodes.run(hub.publish_all(vec![event.unwrap()], None));
    receipt
        .map(|it| it.cursors[0].clone())
        .map_err(|it| it.code)
}

pub(crate) fn resume(hub: &Hub, channel: &str, since: &Cursor) -> (Start, Vec<String>) {
    let socket = hub.open("resuming", ada());
    let mut joined = join_since(&socket, channel, Some(since), at(0)).unwrap();
    (joined.start, read(&mut joined.watch))
}

fn roster(hub: &Hub) -> BTreeSet<String> {
    let roster = hub.roster(&hub.topic(&scope("present")).unwrap());
    let members = roster.iter().flat_map(|it| &it.members);
    let session = |id: &str| id.split('-').next().unwrap().to_owned();
    members.map(|it| session(&it.id)).collect()
}

#[test]
fn a_position_among_local_items_resumes_on_every_node() {
    let mut nodes = Nodes::default();
    let (a, b) = (nodes.start(), nodes.start());
    send(&nodes, &b, "kept", 1).unwrap();
    let topic = a.topic(&scope("kept")).unwrap();
    (0..5).for_each(|_| a.publish_records(&topic, r#"{"op":"records"}"#));
    let position = a.head();
    assert!(position.seq > b.head().seq);
    assert_eq!(resume(&b, "kept", &position), (Start::Resumed, vec![]));
    assert_eq!(resume(&b, "read", &position), (Start::Resumed, vec![]));

    send(&nodes, &a, "kept", 2).unwrap();
    send(&nodes, &a, "read", 3).unwrap();
    for hub in [a, b, nodes.start()] {
        assert_eq!(
            resume(&hub, "kept", &position),
            (Start::Resumed, numbers(2..=2))
        );
        assert_eq!(
            resume(&hub, "read", &position).0,
            Start::Gap(GapReason::TooOld)
        );
    }
}

#[test]
fn a_lapped_member_recovers_events_and_records_in_order() {
    let mut nodes = Nodes::default();
    let hub = nodes.start();
    let socket = hub.open("slow", ada());
    let mut joined = join(&socket, "kept").unwrap();
    send(&nodes, &hub, "kept", 1).unwrap();
    hub.publish_records(&joined.topic, "{}");
    send(&nodes, &hub, "kept", 2).unwrap();
    for number in 0..5_000 {
        send(&nodes, &hub, "read", number).unwrap();
    }
    assert_eq!(read(&mut joined.watch), ["1", "{}", "2"]);
}

#[test]
fn a_restart_reuses_no_number_and_remembers_when_a_channel_had_no_history() {
    let nodes = Nodes::default();
    let first = nodes.hub(None, true);
    let cursor = send(&nodes, &first, "kept", 1).unwrap().unwrap();
    send(&nodes, &first, "kept", 2).unwrap();
    publish(&first, "plain", 3);
    let last_used = first.head();
    drop(first);

    let second = nodes.hub(None, true);
    assert!(second.head().seq > last_used.seq);
    assert_eq!(
        resume(&second, "kept", &cursor),
        (Start::Resumed, numbers(2..=2))
    );
    drop(second);

    publish(&nodes.hub(None, false), "kept", 4);
    let last = nodes.hub(None, true);
    assert_eq!(
        resume(&last, "kept", &last_used).0,
        Start::Gap(GapReason::TooOld)
    );
    assert_eq!(resume(&last, "kept", &last.head()).0, Start::Resumed);
}

#[test]
fn items_that_find_no_number_are_refused_or_reported_as_a_gap() {
    let nodes = &Nodes::default();
    let hub = nodes.hub(None, true);
    let socket = hub.open("member", ada());
    let mut joined = join(&socket, "kept").unwrap();
    let accepted = (0..SPAN).filter(|it| send(nodes, &hub, "plain", *it).is_ok());
    assert_eq!(accepted.count() as u64, SPAN - 2);
    hub.publish_records(&joined.topic, "{}");
    hub.sweep(at(0));
    assert_eq!(read(&mut joined.watch), ["gap hole"]);
    send(nodes, &hub, "kept", 1).unwrap();
    assert_eq!(read(&mut joined.watch), ["1"]);
}

#[test]
fn a_recreated_log_is_a_gap_on_every_channel_and_presence_continues() {
    let mut nodes = Nodes::default();
    let (a, b) = (nodes.start(), nodes.start());
    nodes.advance(5_000, &mut || false);
    let socket = a.open("first", ada());
    let mut watches = ["kept", "present"].map(|it| join(&socket, it).unwrap().watch);
    nodes.log.recreate();
    nodes.advance(250, &mut || false);
    assert_eq!(read(&mut watches[0]), ["gap epoch"]);
    assert_eq!(read(&mut watches[1]), ["gap epoch", "roster 1"]);

    let other = b.open("second", ada());
    join(&other, "present").unwrap();
    nodes.advance(1_000, &mut || false);
    assert_eq!(read(&mut watches[1]), ["join second-n2"]);
}

#[test]
fn version_1_is_decoded_and_anything_else_is_a_hole_or_ignored() {
    let mut nodes = Nodes::default();
    let hub = nodes.start();
    let socket = hub.open("member", ada());
    let mut watches = ["kept", "plain"].map(|it| join(&socket, it).unwrap().watch);
    let mut lines = include_str!("../../testdata/format-1.jsonl").lines();
    let entries = lines.by_ref().take_while(|it| !it.is_empty());
    entries.for_each(|it| drop(nodes.log.publish(it.into(), None)));
    lines.for_each(|it| hub.receive(it.as_bytes()));
    nodes.advance(250, &mut || false);
    assert_eq!(hub.stats().undecodable, 0);
    assert_eq!(read(&mut watches[0]), [r#"{"text":"logged"}"#, "gap hole"]);
    assert_eq!(read(&mut watches[1]), ["null", "1", "gap hole"]);
    assert_eq!(roster(&hub), ["7".to_owned()].into());

    let newer = r#"{"v":2,"node":"x","n":99,"body":{"shutdown":{}}}"#;
    for unknown in [newer, r#"{"v":1,"node":"y","n":1,"body":{"new":1}}"#, "{"] {
        hub.receive(unknown.as_bytes());
        drop(nodes.log.publish(unknown.into(), None));
        assert_eq!(read(&mut watches[0]), ["gap hole"]);
    }
    assert_eq!((hub.stats().undecodable, roster(&hub).len()), (6, 1));
}

#[test]
fn a_large_roster_reaches_a_later_node_and_expires_with_its_own() {
    let mut nodes = Nodes::default();
    let a = nodes.start();
    let sockets: Vec<_> = (0..9_000)
        .map(|it| a.open(&it.to_string(), ada()))
        .collect();
    sockets.iter().for_each(|it| drop(join(it, "present")));
    let b = nodes.start();
    let total = || {
        b.roster(&b.topic(&scope("present")).unwrap())
            .map(|it| it.total)
    };
    nodes.advance(1_000, &mut || false);
    assert_eq!((total(), b.stats().topics), (Some(9_000), 0));

    nodes.hubs.remove(0);
    nodes.advance(8_000, &mut || false);
    assert_eq!(total(), Some(9_000));
    nodes.advance(3_000, &mut || false);
    assert_eq!((total(), b.stats().peers), (None, 0));
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: proptest::test_runner::RngSeed::Fixed(7),
        ..ProptestConfig::default()
    })]

    #[test]
    fn rosters_agree_once_messages_arrive_again(
        steps in prop::collection::vec((0..12u8, any::<usize>()), 1..60),
        losses in prop::collection::vec(prop::bool::weighted(0.4), 1..50),
    ) {
        let mut nodes = Nodes::default();
        let mut members: Vec<Vec<(String, Socket)>> = Vec::new();
        let mut losses = losses.into_iter().cycle();
        for (number, (step, choice)) in steps.into_iter().enumerate() {
            let node = choice % members.len().max(1);
            match step {
                _ if members.len() < 2 || step == 0 => {
                    nodes.start();
                    members.push(Vec::new());
                }
                1 => drop((nodes.hubs.remove(node), members.remove(node))),
                2..=4 => drop(members[node].pop()),
                5..=8 => {
                    let socket = nodes.hubs[node].open(&number.to_string(), ada());
                    join_since(&socket, "present", None, at(nodes.now_ms)).unwrap();
                    members[node].push((number.to_string(), socket));
                }
                _ => nodes.advance(250, &mut || losses.next().unwrap()),
            }
        }
        nodes.advance(12_000, &mut || false);
        let expected: BTreeSet<_> = members.iter().flatten().map(|it| it.0.clone()).collect();
        for hub in &nodes.hubs {
            prop_assert_eq!(&roster(hub), &expected);
        }
    }
}
