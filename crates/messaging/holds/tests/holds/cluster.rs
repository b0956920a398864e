//! Hubs that apply one log, with a simulated clock.

use std::sync::Arc;

use broker::Broker;
use feed::Outlet;
use holds::{Channel, Command, Hub, Limits, Next, Outcome, Since, Watch, parse_items};
use proptest::prelude::*;
use serde_json::json;
use source::{Code, Fault};

use crate::log::{Log, SPAN, cursor, now};

/// A hub with one hold on the channels `a` and `b`.
struct Node {
    log: Arc<Log>,
    hub: Hub,
    watch: Watch,
}

impl Node {
    fn new() -> Self {
        let log = Arc::new(Log::default());
        let hub = now(Hub::join(log.clone(), log.clone(), 7, Limits::default())).unwrap();
        let channels = ["a", "b"].map(|name| Channel::new(name).unwrap());
        let watch = hub.follow(&channels, Since::Head, &Outlet::new()).watch;
        Self { log, hub, watch }
    }

    fn advance(&self, ms: i64) {
        *self.log.now_ms.lock().unwrap() += ms;
    }

    /// Publishes items given as channel, id and `prev-id`. An empty id is none.
    fn publish(&self, items: &[(&str, &str, &str)]) -> Result<Vec<Outcome>, Fault> {
        let event = json!({ "data": "" });
        let json = |(channel, id, prev): &(&str, &str, &str)| -> serde_json::Value {
            json!({"channel": channel, "id": id, "prev-id": prev, "event": event})
        };
        let json = json!({ "items": Vec::from_iter(items.iter().map(json)) });
        let items = parse_items(json.to_string().as_bytes()).unwrap();
        now(self.hub.submit(Command::Publish(items)))
    }

    /// The sequence number of each new item or gap, with `CHANNEL/ID` or `gap`.
    fn read(&mut self) -> Vec<(u64, String)> {
        std::iter::from_fn(|| match self.watch.next() {
            Next::Frame(frame) => {
                let name = format!("{}/{}", frame.channel(), frame.id().unwrap_or_default());
                Some((frame.cursor().seq.get(), name))
            }
            Next::Gap { cursor, .. } => Some((cursor.seq.get(), "gap".into())),
            Next::Idle | Next::Closed => None,
        })
        .collect()
    }

    fn names(&mut self) -> String {
        Vec::from_iter(self.read().into_iter().map(|it| it.1)).join(" ")
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 64,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_node_with_a_truncated_log_reports_gaps_until_it_agrees_on_every_cursor(
        steps in prop::collection::vec((-1000..4000i64, 0..2usize, 0..45u8, 0..45u8), 150),
        floor in 1..40usize,
    ) {
        let (mut full, mut late, mut expected) = (Node::new(), Node::new(), Vec::new());
        let name = |id: u8| if id < 30 { id.to_string() } else { String::new() };
        for (ms, channel, id, prev) in steps {
            full.advance(ms);
            full.publish(&[(["a", "b"][channel], &name(id), &name(prev))]).unwrap();
            expected.push(full.read());
        }
        let entries = full.log.entries.lock().unwrap().clone();
        late.log.sink().reset(&cursor((floor as u64 + 1) * SPAN - 1));
        prop_assert_eq!(late.names(), "gap");
        let mut agreed = 0;
        for (entry, expected) in entries.into_iter().zip(expected).skip(floor) {
            let gap = vec![(entry.cursor.seq.get() + SPAN - 1, "gap".to_owned())];
            late.log.sink().apply(entry);
            let read = late.read();
            if agreed > 0 || read != gap {
                prop_assert_eq!(read, expected);
                agreed += 1;
            }
        }
        prop_assert!(agreed > 20, "only {agreed} entries were applied");
    }
}

#[test]
fn waiting_and_repeats_follow_the_brokers_clock_even_after_it_steps_back() {
    let mut node = Node::new();
    let outcomes = node.publish(&[("a", "1", ""), ("a", "3", "2"), ("a", "1", "")]);
    assert_eq!(
        outcomes.unwrap()[1..],
        [Outcome::Waiting, Outcome::Repeated]
    );
    node.publish(&[("a", "2", "1"), ("a", "4", "3"), ("a", "6", "5")])
        .unwrap();
    assert_eq!(node.names(), "a/1 a/2 a/3 a/4");
    for (ms, expected) in [(-600_000, ""), (4_999, ""), (1, "gap a/6")] {
        node.advance(ms);
        now(node.hub.maintain()).unwrap();
        assert_eq!(node.names(), expected);
    }
    node.advance(3_600_000);
    node.publish(&[("a", "8", "7"), ("a", "1", "")]).unwrap();
    assert_eq!(node.names(), "a/1");
}

#[test]
fn too_many_waiting_items_are_refused_before_they_reach_the_log() {
    let node = Node::new();
    let mut items = vec![("a", "", "missing"); holds::limits::WAITING_MAX];
    items.insert(0, ("a", "1", ""));
    node.publish(&items).unwrap();
    let refused = node.publish(&[("a", "", "missing")]).unwrap_err();
    assert_eq!(refused.code, Code::Busy);
    assert_eq!(node.log.entries.lock().unwrap().len(), 1);
}

#[test]
fn version_1_entries_decode_and_another_version_is_a_gap() {
    let mut node = Node::new();
    for (json, expected) in include_str!("cluster-v1.jsonl")
        .lines()
        .zip(["a/1", "b/2", "gap", "", "gap a/3", "gap"])
    {
        drop(node.log.publish(json.into(), None));
        assert_eq!(node.names(), expected, "{json}");
    }
    let newer = r#"{"v":2,"ticket":1,"op":"tick"}"#;
    drop(node.log.publish(newer.into(), None));
    assert_eq!(node.names(), "gap");
    now(node.hub.maintain()).unwrap();
    assert_eq!(node.names(), "gap");
    node.publish(&[("a", "9", "")]).unwrap();
    assert_eq!(node.names(), "a/9");
}
