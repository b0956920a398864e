//! Reading beside a NATS server that has damaged files.

use std::fs;
use std::time::Duration;

use bus::{Bus, Event, Log, LogConfig, Reset};
use serde_json::{Value, json};
use testkit::nats::Nats;
use testkit::process::wait_for;
use tokio::time::{interval, timeout};

use crate::connect;

const DAMAGED: usize = 2;
const MESSAGES: u64 = 20;

/// Stops the test if nothing happens. An election on a busy machine takes far less.
const PATIENCE: Duration = Duration::from_secs(90);

#[derive(Clone, Copy)]
enum Damage {
    /// The server hides one message.
    FlipBit(u64),
    /// The server returns one message with this many more bytes of headers, and fewer of payload.
    MoveHeadersEnd(u64, i8),
    /// The server loses the second half of the messages.
    Truncate,
    /// The server's floor moves to the end of the stream.
    Remove,
}

const LOGS: [(&str, Damage); 6] = [
    ("middle", Damage::FlipBit(11)),
    ("last", Damage::FlipBit(MESSAGES)),
    ("shorter", Damage::MoveHeadersEnd(11, -8)),
    ("longer", Damage::MoveHeadersEnd(11, 8)),
    ("truncated", Damage::Truncate),
    ("removed", Damage::Remove),
];

fn payload(seq: u64) -> String {
    format!("payload-{seq:02}")
}

fn last_offset(bytes: &[u8], text: &str) -> usize {
    let mut windows = bytes.windows(text.len());
    let offset = windows.rposition(|window| window == text.as_bytes());
    offset.unwrap()
}

fn damage(nats: &Nats, stream: &str, damage: Damage) {
    let path = (nats.data(DAMAGED)).join(format!("jetstream/$G/streams/{stream}/msgs/1.blk"));
    let mut bytes = fs::read(&path).unwrap();
    match damage {
        Damage::FlipBit(seq) => {
            let offset = last_offset(&bytes, &payload(seq));
            bytes[offset] ^= 1;
        }
        Damage::MoveHeadersEnd(seq, distance) => {
            let before_payload = &bytes[..last_offset(&bytes, &payload(seq))];
            // The length precedes the headers, in four bytes with the lowest first.
            let offset = last_offset(before_payload, "NATS/1.0") - 4;
            bytes[offset] = bytes[offset].checked_add_signed(distance).unwrap();
        }
        Damage::Truncate => bytes.truncate(bytes.len() / 2),
        Damage::Remove => return fs::remove_file(path).unwrap(),
    }
    fs::write(path, bytes).unwrap();
}

async fn api(bus: &Bus, subject: String, body: Value) -> Value {
    let response = bus.jetstream().request(subject, &body).await;
    response.unwrap_or_default()
}

async fn leader(bus: &Bus, stream: &str) -> Option<usize> {
    let info = api(bus, format!("STREAM.INFO.{stream}"), json!({})).await;
    info["cluster"]["leader"].as_str()?[1..].parse().ok()
}

async fn eventually(what: &str, mut is_done: impl AsyncFnMut() -> bool) {
    let mut attempts = interval(Duration::from_millis(100));
    let waiting = async {
        while !is_done().await {
            attempts.tick().await;
        }
    };
    timeout(PATIENCE, waiting).await.expect(what);
}

async fn elect_damaged(bus: &Bus, stream: &str) {
    eventually("the damaged server leads", async || {
        let leader = leader(bus, stream).await;
        if leader.is_some_and(|leader| leader != DAMAGED) {
            let request = json!({ "placement": { "preferred": format!("n{DAMAGED}") } });
            api(bus, format!("STREAM.LEADER.STEPDOWN.{stream}"), request).await;
        }
        leader == Some(DAMAGED)
    })
    .await;
}

async fn open(bus: &Bus, name: &str) -> Log {
    let config = LogConfig {
        name: name.to_owned(),
        ..LogConfig::default()
    };
    bus.log(config).await.unwrap()
}

async fn assert_whole(log: &Log) {
    let mut follower = log.follow(None);
    let start = follower.next().await;
    let is_whole = matches!(&start, Event::Reset(cursor, Reset::Start) if cursor.seq.get() == 0);
    assert!(is_whole, "{}: {start:?}", log.stream());
    for seq in 1..=MESSAGES {
        match follower.next().await {
            Event::Record(record) => assert_eq!(record.payload, payload(seq)),
            other => panic!("{}: {other:?} instead of message {seq}", log.stream()),
        }
    }
}

/// Waits until the server that will be damaged has stored `count` messages in all.
fn wait_for_copies(nats: &Nats, count: u64) {
    wait_for("the replica to store everything", || {
        let report = nats.monitor(DAMAGED, "/jsz").unwrap();
        serde_json::from_str::<Value>(&report).unwrap()["messages"] == count
    });
}

#[tokio::test]
async fn logs_and_registers_are_whole_while_a_damaged_server_leads_and_it_is_replaced() {
    testkit::needs!("nats");
    let mut nats = Nats::start(3);
    let bus = connect(&format!("nats://{}", nats.addresses()[0]), "t").await;
    for (name, _) in LOGS {
        let log = open(&bus, name).await;
        for seq in 1..=MESSAGES {
            log.append(payload(seq).into(), None).await.unwrap();
        }
    }
    let mut register = bus.register("values", 1 << 20, "key");
    eventually("a new register", async || register.read().await.is_ok()).await;
    register.write(payload(1).into()).await.unwrap();
    wait_for_copies(&nats, LOGS.len() as u64 * MESSAGES + 1);

    // After a crash, the server would restore these few messages from its Raft log.
    nats.signal(DAMAGED, "TERM");
    let is_stopped = |log: String| log.contains("Server Exiting");
    wait_for("NATS to stop", || {
        fs::read_to_string(nats.log(DAMAGED)).is_ok_and(is_stopped)
    });
    nats.kill(DAMAGED);
    for (name, kind) in LOGS {
        damage(&nats, &format!("t_{name}"), kind);
    }
    damage(&nats, "t_values", Damage::FlipBit(1));
    nats.restart(DAMAGED);

    let check_log = async |name: &str| {
        let log = open(&bus, name).await;
        elect_damaged(&bus, log.stream()).await;
        // Each read reaches the damaged server first with a probability of a third.
        for _ in 0..25 {
            timeout(PATIENCE, assert_whole(&log)).await.unwrap();
        }
        eventually("a sound server leads", async || {
            assert_whole(&log).await;
            (leader(&bus, log.stream()).await).is_some_and(|leader| leader != DAMAGED)
        })
        .await;
    };
    let check_register = async {
        elect_damaged(&bus, "t_values").await;
        eventually("the register's value", async || {
            let value = register.read().await;
            value
                .map(|value| assert_eq!(value.unwrap(), payload(1)))
                .is_ok()
        })
        .await;
    };
    let logs = futures_util::future::join_all(LOGS.map(|(name, _)| check_log(name)));
    tokio::join!(logs, check_register);
    assert_eq!(bus.losses(), 0);

    // A message that no replica has is still a hole.
    let log = open(&bus, "middle").await;
    let request = json!({ "seq": 1, "no_erase": true });
    let deleted = api(&bus, "STREAM.MSG.DELETE.t_middle".into(), request).await;
    assert_eq!(deleted["success"], true);
    eventually("the deletion", async || {
        let start = log.follow(None).next().await;
        matches!(start, Event::Reset(cursor, _) if cursor.seq.get() == 1)
    })
    .await;
}
