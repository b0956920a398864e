//! One table of repeats and `prev-id` cases, for a single server and for a cluster, which order
//! their items separately.

use std::sync::Arc;
use std::time::Duration;

use feed::Outlet;
use holds::{Channel, Command, Hub, Limits, Next, Outcome, Since, parse_items};
use serde_json::{Value, json};
use wire::Epoch;

use crate::log::{Log, now};

/// The name, the steps, and what a hold on `a` and `b` receives.
///
/// A step is `+SECONDS`, or a batch of items joined by commas. An item is `CHANNEL:ID`, then
/// `<PREV` for its `prev-id`, then `!` for `no-seq`. After `=` come the outcomes: `p` for
/// published, `r` for repeated and `w` for waiting.
const CASES: &[(&str, &str, &str)] = &[
    ("in order", "a:1=p a:2<1=p a:3<2=p", "a:1 a:2 a:3"),
    ("no known predecessor", "a:7<6=p", "a:7"),
    ("a repeat", "a:1=p a:2=p a:1=r", "a:1 a:2"),
    ("a repeat within a batch", "a:1,a:1,a:2=prp", "a:1 a:2"),
    ("an ID on two channels", "a:1=p b:1=p", "a:1 b:1"),
    ("items without an ID", "a:=p a:=p", "a: a:"),
    ("the end of the window", "a:1=p +59 a:1=r", "a:1"),
    ("after the window", "a:1=p +60 a:1=p", "a:1 a:1"),
    (
        "a late predecessor",
        "a:1=p a:3<2=w +4 a:2<1=p",
        "a:1 a:2 a:3",
    ),
    (
        "a reversed batch",
        "a:1=p a:4<3,a:3<2,a:2<1=wwp",
        "a:1 a:2 a:3 a:4",
    ),
    (
        "a repeat that waits",
        "a:1=p a:3<2=w a:3<2=r a:2<1=p",
        "a:1 a:2 a:3",
    ),
    ("a lost predecessor", "a:1=p a:3<2=w +5", "a:1 gap a:3"),
    (
        "a chain behind a loss",
        "a:1=p a:3<2=w a:4<3=w +5",
        "a:1 gap a:3 a:4",
    ),
    (
        "another channel",
        "a:1=p a:3<2=w b:2=p +5",
        "a:1 b:2 gap a:3",
    ),
    ("an unordered item", "a:1=p a:3<2!=p", "a:1 a:3"),
    ("an item without an ID", "a:1=p a:=p a:2<1=p", "a:1 a: a:2"),
];

/// Cases in which the two differ, with the steps and the result of a single server and then those
/// of a cluster. A node decides only by the log's last 70 s, and cannot know a channel's last ID.
const DIFFERENCES: &[(&str, [(&str, &str); 2])] = &[
    (
        "a repeat extends the window in a cluster",
        [
            ("a:1=p +40 a:1=r +40 a:1=p", "a:1 a:1"),
            ("a:1=p +40 a:1=r +40 a:1=r", "a:1"),
        ],
    ),
    (
        "a cluster accepts any recent predecessor",
        [
            ("a:1=p a:2<1=p a:3<1=w +5", "a:1 a:2 gap a:3"),
            ("a:1=p a:2<1=p a:3<1=p +5", "a:1 a:2 a:3"),
        ],
    ),
];

#[derive(Clone, Copy, Debug)]
enum Deployment {
    Single,
    Cluster,
}

fn item(text: &str) -> Value {
    let (channel, ids) = text.trim_end_matches('!').split_once(':').unwrap();
    let (id, previous) = ids.split_once('<').unwrap_or((ids, ""));
    json!({
        "channel": channel,
        "id": id,
        "prev-id": previous,
        "no-seq": text.ends_with('!'),
        "event": { "data": "" },
    })
}

fn check(deployment: Deployment, name: &str, steps: &str, expected: &str) {
    let log = Arc::new(Log::default());
    let hub = match deployment {
        Deployment::Single => Hub::new(Epoch::from_random([1; 6]), Limits::default()),
        Deployment::Cluster => {
            now(Hub::join(log.clone(), log.clone(), 7, Limits::default())).unwrap()
        }
    };
    let channels = ["a", "b"].map(|name| Channel::new(name).unwrap());
    let mut watch = hub.follow(&channels, Since::Head, &Outlet::new()).watch;
    let mut elapsed = Duration::ZERO;
    for step in steps.split(' ') {
        let Some((items, letters)) = step.split_once('=') else {
            elapsed += Duration::from_secs(step.parse().unwrap());
            *log.now_ms.lock().unwrap() = elapsed.as_millis() as i64;
            hub.sweep(elapsed).unwrap();
            now(hub.maintain()).unwrap();
            continue;
        };
        let body = json!({ "items": Vec::from_iter(items.split(',').map(item)) });
        let command = Command::Publish(parse_items(body.to_string().as_bytes()).unwrap());
        let outcomes = match deployment {
            Deployment::Single => hub.execute(command, elapsed).unwrap(),
            Deployment::Cluster => now(hub.submit(command)).unwrap(),
        };
        let letter = |outcome: &Outcome| match outcome {
            Outcome::Published { .. } => 'p',
            Outcome::Repeated => 'r',
            Outcome::Waiting => 'w',
        };
        let actual: String = outcomes.iter().map(letter).collect();
        assert_eq!(actual, letters, "{name}, {deployment:?}: {step}");
    }
    let received = std::iter::from_fn(|| match watch.next() {
        Next::Frame(frame) => Some(format!(
            "{}:{}",
            frame.channel(),
            frame.id().unwrap_or_default()
        )),
        Next::Gap { .. } => Some("gap".into()),
        Next::Idle | Next::Closed => None,
    });
    assert_eq!(
        Vec::from_iter(received).join(" "),
        expected,
        "{name}, {deployment:?}"
    );
}

#[test]
fn a_single_server_and_a_cluster_order_items_alike() {
    for (name, steps, expected) in CASES {
        check(Deployment::Single, name, steps, expected);
        check(Deployment::Cluster, name, steps, expected);
    }
    for (name, [single, cluster]) in DIFFERENCES {
        check(Deployment::Single, name, single.0, single.1);
        check(Deployment::Cluster, name, cluster.0, cluster.1);
    }
}
