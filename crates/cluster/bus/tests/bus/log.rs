//! Appending to a log and following it, through faults.

use bus::{AppendError, Event, Follower, Log, Reset};
use bytes::Bytes;
use testkit::nats::Nats;
use testkit::tcp::Link;
use wire::Cursor;

use crate::{connect, open};

async fn append(log: &Log, text: &'static str) -> Cursor {
    log.append(text.into(), None).await.unwrap()
}

async fn record(follower: &mut Follower) -> (Cursor, Bytes) {
    match follower.next().await {
        Event::Record(record) => (record.cursor, record.payload),
        other => panic!("expected a record: {other:?}"),
    }
}

async fn reset(follower: &mut Follower) -> (u64, Reset) {
    match follower.next().await {
        Event::Reset(cursor, reason) => (cursor.seq.get(), reason),
        other => panic!("expected a reset: {other:?}"),
    }
}

#[tokio::test]
async fn records_of_any_size_are_stored_once_through_lost_responses_and_a_leader_change() {
    testkit::needs!("nats");
    let mut nats = Nats::start_with(3, "max_payload: 8KB");
    let reader = connect(&nats.url(), "t").await;
    assert_eq!(reader.replicas(), 3);
    let followed = open(&reader).await;
    let mut live = followed.follow(None);
    assert_eq!(reset(&mut live).await, (0, Reset::Start));
    let links: Vec<_> = nats.addresses().into_iter().map(Link::to).collect();
    let urls: Vec<_> = links.iter().map(|it| it.address().to_string()).collect();
    let log = open(&connect(&urls.join(","), "t").await).await;

    let start = log.head().await.unwrap().cursor;
    let (mut last, mut expected) = (start.clone(), Vec::new());
    for (round, size) in [0, 7168, 7169, 100_000, 10, 20_000, 10]
        .into_iter()
        .enumerate()
    {
        let payload: Bytes = (0..size).map(|at| (at % 251 + round) as u8).collect();
        if round == 4 {
            links.iter().for_each(Link::drop_responses);
        }
        if round == 5 {
            let stream = reader.jetstream().get_stream(log.stream()).await.unwrap();
            let leader = stream.cached_info().cluster.clone().unwrap().leader;
            nats.kill(leader.unwrap()[1..].parse().unwrap());
        }
        let appending = async {
            // An election may outlast one call on a busy machine.
            loop {
                match log.append(payload.clone(), Some(&last)).await {
                    Err(AppendError::Bus(_)) if round == 5 => {}
                    result => break result.unwrap(),
                }
            }
        };
        let receiving = async {
            let received = record(&mut live).await;
            if round == 4 {
                links.iter().for_each(Link::restore);
            }
            received
        };
        let (cursor, received) = tokio::join!(appending, receiving);
        assert_eq!(received, (cursor.clone(), payload.clone()));
        let stale = log.append(payload, Some(&last)).await;
        assert_eq!(stale, Err(AppendError::Conflict));
        expected.push(received);
        last = cursor;
    }
    let mut replay = followed.follow(Some(start));
    for expected in expected {
        assert_eq!(record(&mut replay).await, expected);
    }
}

#[tokio::test]
async fn deleted_and_foreign_messages_are_holes_and_a_recreated_stream_is_a_new_epoch() {
    testkit::needs!("nats");
    let nats = Nats::shared();
    let bus = connect(&nats.url(), "holes").await;
    let log = open(&bus).await;
    let first = append(&log, "1").await;
    for text in ["2", "3"] {
        append(&log, text).await;
    }
    let stream = bus.jetstream().get_stream(log.stream()).await.unwrap();
    stream.delete_message(2).await.unwrap();
    let subject = stream.cached_info().config.subjects[0].clone();
    bus.client().request(subject, "x".into()).await.unwrap();
    let last = append(&log, "5").await;

    let mut follower = log.follow(Some(first));
    assert_eq!(reset(&mut follower).await, (2, Reset::Hole));
    assert_eq!(record(&mut follower).await.1, "3");
    assert_eq!(reset(&mut follower).await, (4, Reset::Hole));
    assert_eq!(record(&mut follower).await.1, "5");

    bus.jetstream().delete_stream(log.stream()).await.unwrap();
    let stale = log.append("lost".into(), Some(&last)).await;
    assert_eq!(stale, Err(AppendError::Conflict));
    let cursor = append(&log, "new").await;
    assert_ne!(cursor.epoch, last.epoch);
    assert_eq!(reset(&mut follower).await, (0, Reset::Epoch));
    assert_eq!(record(&mut follower).await, (cursor, "new".into()));
}

#[tokio::test]
async fn a_stream_restored_from_an_old_copy_gets_a_new_epoch() {
    testkit::needs!("nats");
    let mut nats = Nats::start(1);
    let log = open(&connect(&nats.url(), "t").await).await;
    append(&log, "kept").await;
    let (data, copy) = (nats.data(0), nats.data(1));
    testkit::process::copy("-R", &data, &copy);
    let mut follower = log.follow(Some(log.head().await.unwrap().cursor));
    let lost = append(&log, "lost").await;
    assert_eq!(record(&mut follower).await.0, lost);

    nats.kill(0);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(copy, data).unwrap();
    nats.restart(0);
    append(&log, "reuses the sequence number").await;
    assert_eq!(reset(&mut follower).await, (0, Reset::Epoch));
    let (cursor, payload) = record(&mut follower).await;
    assert!(cursor.epoch != lost.epoch && payload == "kept");
    assert_eq!(record(&mut follower).await.0.seq, lost.seq);
}

#[tokio::test]
async fn a_leader_that_has_lost_its_majority_is_not_believed() {
    testkit::needs!("nats");
    let mut nats = Nats::start(3);
    let bus = connect(&nats.url(), "t").await;
    let log = open(&bus).await;
    append(&log, "stored").await;
    let stream = bus.jetstream().get_stream(log.stream()).await.unwrap();
    let cluster = stream.cached_info().cluster.clone().unwrap();
    for replica in cluster.replicas {
        nats.kill(replica.name[1..].parse().unwrap());
    }
    let mut attempts = tokio::time::interval(std::time::Duration::from_millis(100));
    loop {
        attempts.tick().await;
        let error = log.head().await.err().map(|it| it.to_string());
        let error = error.unwrap_or_default();
        assert!(!error.contains("no leader"), "it stepped down first");
        if error.contains("no majority") {
            return;
        }
    }
}
