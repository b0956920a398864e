//! What another protocol needs: counts across nodes, and presence that never repeats a roster.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use channels::limits::{NODE_TIMEOUT, ROSTER_MAX};
use channels::{Declaration, Declarations, Hub, Limits};
use serde_json::json;
use wire::Epoch;

use crate::nodes::Nodes;
use crate::support::{ada, at, claims, join, scope, told as read};

fn subscriptions(hub: &Hub) -> usize {
    let topic = hub.topic(&scope("counted")).unwrap();
    hub.occupancy(&topic).subscriptions
}

#[test]
fn every_node_counts_the_subscriptions_of_all_that_are_alive() {
    let mut nodes = Nodes::default();
    let first = nodes.start();
    let second = nodes.start();
    let mut sockets = vec![first.open("1", ada()), second.open("2", ada())];
    sockets.extend([second.open("3", ada()), second.open("4", ada())]);
    let mut watch = join(&sockets[0], "counted").unwrap().watch;
    for socket in &sockets[1..] {
        join(socket, "counted").unwrap();
    }
    nodes.advance(500, &mut || false);
    let late = nodes.start();
    assert_eq!([&first, &second, &late].map(subscriptions), [4; 3]);

    drop(sockets.pop());
    nodes.run(first.refresh_occupancy()).unwrap();
    assert_eq!(subscriptions(&first), 3);
    assert!(read(&mut watch).is_empty(), "a stand-in is no member");

    first.take_occupancy_changes();
    nodes.hubs.remove(1);
    nodes.advance(NODE_TIMEOUT.as_millis() as u64 + 500, &mut || false);
    assert_eq!([&first, &late].map(subscriptions), [1; 2]);
    assert_eq!(first.take_occupancy_changes().len(), 1);
}

#[test]
fn incremental_presence_has_a_complete_roster_and_survives_a_lapped_ring() {
    let room = Declaration::named("room").policy("true");
    let declarations = Declarations::new([room.incremental_presence().build().unwrap()]).unwrap();
    let limits = Limits {
        ring_len: 16,
        ..Limits::default()
    };
    let hub = Hub::new(declarations, Epoch::from_random([7; 6]), limits);
    let slow = hub.open("slow", ada());
    let mut watch = join(&slow, "room").unwrap().watch;
    let mut sockets = Vec::new();
    let mut expected = Vec::new();
    for number in 0..ROSTER_MAX + 10 {
        let socket = hub.open(
            &number.to_string(),
            claims(json!({ "sub": number.to_string() })),
        );
        let roster = join(&socket, "room").unwrap().roster.unwrap();
        assert_eq!(roster.users.len(), number + 2, "it includes the joiner");
        expected.push(format!("join {number}"));
        sockets.push(socket);
    }
    drop(sockets.remove(0));
    hub.sweep(at(0));
    expected.push("leave 0".to_owned());
    assert_eq!(read(&mut watch), expected);
}
