//! The behaviour that every broker has, and what nodes that share one see.

use std::sync::{Arc, Mutex};

use broker::{Broker, Entry, JournalBroker, JournalConfig, Sink};
use bus::{JetStreamBroker, LogConfig};
use bytes::Bytes;
use testkit::disk::{Call, CrashingDisk, Survives};
use testkit::nats::Nats;
use wire::{Cursor, Epoch, Seq};

use crate::connect;

/// The entries since the last reset.
#[derive(Default)]
struct Recorder(Mutex<(Option<Cursor>, Vec<Entry>)>);

impl Sink for Recorder {
    fn reset(&self, cursor: &Cursor) {
        *self.0.lock().unwrap() = (Some(cursor.clone()), Vec::new());
    }

    fn apply(&self, entry: Entry) {
        let (floor, entries) = &mut *self.0.lock().unwrap();
        let last = entries.last().map(|it| &it.cursor).or(floor.as_ref());
        assert!(last.is_some_and(|it| it.epoch == entry.cursor.epoch && it.seq < entry.cursor.seq));
        entries.push(entry);
    }
}

impl Recorder {
    async fn of(broker: &dyn Broker) -> Arc<Self> {
        let recorder = Arc::new(Self::default());
        broker.start(recorder.clone()).await.unwrap();
        recorder
    }

    fn entries(&self) -> Vec<Entry> {
        self.0.lock().unwrap().1.clone()
    }
}

/// Checks a new broker, and returns the entries that it applied.
async fn check_behaviour(broker: &dyn Broker) -> Vec<Entry> {
    let recorder = Recorder::of(broker).await;
    let mut payloads: Vec<Bytes> = (0..3000).map(|it| format!("{it}").into()).collect();
    payloads.extend([Bytes::new(), vec![7; 3 << 20].into()]);
    let queued = payloads.iter().map(|it| broker.publish(it.clone(), None));
    let mut cursors = Vec::new();
    for pending in queued.collect::<Vec<_>>() {
        cursors.push(pending.await.unwrap().cursor);
    }
    let entries = recorder.entries();
    assert!(entries.iter().map(|it| &it.payload).eq(&payloads));
    assert!(entries.iter().map(|it| &it.cursor).eq(&cursors));
    let distance = |pair: &[Cursor]| pair[1].seq.get() - pair[0].seq.get();
    assert!(cursors.windows(2).all(|it| distance(it) >= broker.span()));
    assert!(
        cursors
            .windows(2)
            .all(|it| distance(it) >= broker.span_at(it[0].seq))
    );

    let [first, repeat] = ["a", "b"].map(|it| broker.publish(it.into(), Some("id")));
    let (first, repeat) = (first.await.unwrap(), repeat.await.unwrap());
    assert!(!first.is_duplicate && repeat.is_duplicate && repeat.cursor == first.cursor);
    broker.catch_up().await.unwrap();
    assert_eq!(recorder.entries().len(), payloads.len() + 1);
    assert_eq!(broker.outage(), None);
    recorder.entries()
}

/// Checks a broker on the storage that [`check_behaviour`] left.
async fn check_reopened(broker: &dyn Broker, before: &[Entry]) {
    assert!(Recorder::of(broker).await.entries() == before);
    let repeat = broker.publish("c".into(), Some("id")).await.unwrap();
    assert!(repeat.is_duplicate && repeat.cursor == before.last().unwrap().cursor);
}

async fn jetstream(nats: &Nats, name: &str, in_memory: bool) -> JetStreamBroker {
    let config = LogConfig {
        name: "test".to_owned(),
        in_memory,
        ..LogConfig::default()
    };
    let bus = connect(&nats.url(), name).await;
    JetStreamBroker::new(bus.log(config).await.unwrap())
}

/// Opens the journal on `disk`. If it begins an epoch, that is made of the byte `epoch`.
fn journal(disk: &CrashingDisk, epoch: u8, bytes_max: u64) -> Option<JournalBroker> {
    let config = JournalConfig {
        dir: "journal".into(),
        bytes_max,
        span: 16,
    };
    JournalBroker::open(
        Arc::new(disk.clone()),
        config,
        Epoch::from_random([epoch; 6]),
    )
    .ok()
}

#[tokio::test]
async fn the_journal_broker_behaves_and_a_copy_begins_a_new_epoch() {
    let disk = CrashingDisk::new();
    let entries = check_behaviour(&journal(&disk, 1, 64 << 20).unwrap()).await;
    check_reopened(&journal(&disk.kill(), 2, 64 << 20).unwrap(), &entries).await;

    let copy = journal(&disk.copy_tree(), 3, 64 << 20).unwrap();
    assert_eq!(Recorder::of(&copy).await.entries(), []);
    let published = copy.publish("a".into(), None).await.unwrap();
    assert_eq!(published.cursor.epoch, Epoch::from_random([3; 6]));
}

#[tokio::test]
async fn a_bounded_journal_keeps_what_it_acknowledged_through_a_crash_at_any_operation() {
    const BYTES_MAX: u64 = 128 << 10;
    for operations in 0.. {
        let (disk, mut acknowledged) = (CrashingDisk::new(), Vec::new());
        disk.crash_after(operations);
        let Some(broker) = journal(&disk, 1, BYTES_MAX) else {
            continue;
        };
        Recorder::of(&broker).await;
        for index in 0..20 {
            let payload = Bytes::from(vec![index; 30 << 10]);
            let published = broker.publish(payload.clone(), None).await;
            acknowledged.extend(published.map(|it| (it.cursor, payload)));
        }
        assert!(disk.used() < 3 * BYTES_MAX, "{} bytes", disk.used());

        let broker = journal(&disk.crash(Survives::Nothing), 2, BYTES_MAX).unwrap();
        let (floor, entries) = Recorder::of(&broker).await.0.lock().unwrap().clone();
        let (floor, count) = (floor.unwrap(), acknowledged.len());
        acknowledged.retain(|(cursor, _)| cursor.seq > floor.seq);
        let replayed: Vec<_> = entries
            .into_iter()
            .map(|it| (it.cursor, it.payload))
            .collect();
        assert!(replayed.starts_with(&acknowledged), "after {operations}");
        assert!(acknowledged.len() >= count.min(4), "after {operations}");
        let next = broker.publish("next".into(), None).await.unwrap().cursor;
        assert!(replayed.iter().all(|(cursor, _)| cursor.seq < next.seq));
        if count == 20 {
            return;
        }
    }
}

#[tokio::test]
async fn a_journal_works_again_when_the_disk_has_room() {
    let disk = CrashingDisk::new();
    let broker = journal(&disk, 1, 1 << 20).unwrap();
    let recorder = Recorder::of(&broker).await;
    disk.set_capacity(Some(disk.used()));
    assert!(broker.publish("lost".into(), Some("id")).await.is_err());
    assert_eq!(broker.outage(), None);
    disk.set_capacity(None);
    let retried = broker.publish("kept".into(), Some("id")).await.unwrap();
    assert!(!retried.is_duplicate);
    assert!(recorder.entries().iter().map(|it| &it.payload).eq(["kept"]));
}

#[tokio::test]
async fn a_failed_sync_of_the_journal_is_an_outage() {
    let disk = CrashingDisk::new();
    let broker = journal(&disk, 1, 1 << 20).unwrap();
    Recorder::of(&broker).await;
    broker.publish("kept".into(), None).await.unwrap();
    disk.fail_call(Call::SyncData, 0, std::io::ErrorKind::Other);
    for payload in ["unsynced", "rejected"] {
        assert!(broker.publish(payload.into(), None).await.is_err());
        assert!(broker.outage().unwrap().reason.contains("failed fsync"));
    }
}

#[tokio::test]
async fn a_journal_that_cannot_be_replayed_is_an_outage_and_loses_nothing() {
    let disk = CrashingDisk::new();
    let broker = journal(&disk, 1, 1 << 20).unwrap();
    Recorder::of(&broker).await;
    broker.publish("kept".into(), None).await.unwrap();

    let disk = disk.kill();
    let broker = journal(&disk, 2, 1 << 20).unwrap();
    disk.deny("journal");
    assert!(broker.start(Arc::new(Recorder::default())).await.is_err());
    let reason = broker.outage().unwrap().reason;
    assert!(reason.starts_with("cannot read the journal"), "{reason}");
    disk.allow("journal");
    assert!(broker.publish("rejected".into(), None).await.is_err());

    let broker = journal(&disk.kill(), 3, 1 << 20).unwrap();
    let entries = Recorder::of(&broker).await.entries();
    assert!(entries.iter().map(|entry| &entry.payload).eq(["kept"]));
}

#[tokio::test]
async fn a_journal_of_format_1_is_read_and_another_format_begins_a_new_epoch() {
    for (format, expected) in [(1, 1), (2, 0)] {
        let (disk, epoch) = (CrashingDisk::new(), Epoch::from_random([1; 6]));
        let (storage, config) = (Arc::new(disk.clone()), journal::Config::new("journal"));
        let raw = journal::Journal::create(storage, config, epoch, Seq::new(1)).unwrap();
        let ticket = raw.append(Seq::new(1), &[format, 14, 1, 1, b'k', 2, b'h', b'i']);
        raw.wait(&ticket.unwrap()).unwrap();
        let broker = journal(&disk, 2, 1 << 20).unwrap();
        let entries = Recorder::of(&broker).await.entries();
        assert_eq!(entries.len(), expected);
        assert!(
            entries
                .iter()
                .all(|it| it.payload == "hi" && it.time.as_microsecond() == 7)
        );
    }
}

#[tokio::test]
async fn a_journal_whose_numbers_are_used_up_begins_a_new_epoch() {
    let disk = CrashingDisk::new();
    let (config, epoch) = (journal::Config::new("journal"), Epoch::from_random([1; 6]));
    let first = Seq::new(u64::MAX / 16);
    journal::Journal::create(Arc::new(disk.clone()), config, epoch, first).unwrap();
    let broker = journal(&disk, 2, 1 << 20).unwrap();
    assert_eq!(Recorder::of(&broker).await.entries(), []);
    let published = broker.publish("a".into(), None).await.unwrap();
    let expected = Cursor::new(Epoch::from_random([2; 6]), Seq::new(16));
    assert_eq!(published.cursor, expected);
}

#[tokio::test]
async fn the_jetstream_broker_behaves() {
    testkit::needs!("nats");
    let nats = Nats::shared();
    for (name, in_memory) in [("on-disk", false), ("in-memory", true)] {
        let entries = check_behaviour(&jetstream(&nats, name, in_memory).await).await;
        check_reopened(&jetstream(&nats, name, in_memory).await, &entries).await;
    }
}

#[tokio::test]
async fn format_1_is_read_and_an_unknown_format_is_a_hole() {
    testkit::needs!("nats");
    let nats = Nats::shared();
    let bus = connect(&nats.url(), "formats").await;
    let stream = serde_json::json!({
        "name": "formats_test",
        "subjects": ["formats.log.test.e"],
        "metadata": { "tidings.format": "1", "tidings.epoch": "e" },
    });
    let create = "$JS.API.STREAM.CREATE.formats_test";
    let client = bus.client();
    client
        .request(create, stream.to_string().into())
        .await
        .unwrap();
    for (part, payload) in [
        ("1/1", &b"\x01\x01\x00\x03old"[..]),
        ("1/1", b"\x02 from a later release"),
        ("1/2", b"\x01\x02\x01\x02id\x03t"),
        ("2/2", b"ea\x00\x04cake"),
    ] {
        let mut headers = async_nats::HeaderMap::new();
        headers.insert("Tidings-Part", part);
        let sent = client.request_with_headers("formats.log.test.e", headers, payload.into());
        sent.await.unwrap();
    }
    let broker = jetstream(&nats, "formats", false).await;
    let entries = Recorder::of(&broker).await.entries().into_iter();
    let entries: Vec<_> = entries
        .map(|it| (it.cursor.to_string(), it.payload))
        .collect();
    let expected = [("e:67104768", "tea"), ("e:67108864", "cake")];
    assert_eq!(entries, expected.map(|it| (it.0.into(), it.1.into())));
}

#[tokio::test]
async fn entries_of_an_earlier_epoch_are_not_applied_again() {
    testkit::needs!("nats");
    let nats = Nats::shared();
    let log = crate::open(&connect(&nats.url(), "epochs").await).await;
    let broker = JetStreamBroker::new(log.clone());
    let recorder = Recorder::of(&broker).await;
    let old = broker.publish("old".into(), None).await.unwrap().cursor;
    log.replace_epoch(&old.epoch).await.unwrap();
    broker.catch_up().await.unwrap();
    let new = broker.publish("new".into(), None).await.unwrap().cursor;
    assert_ne!(new.epoch, old.epoch);
    assert!(recorder.entries().iter().map(|it| &it.cursor).eq([&new]));
}

#[tokio::test]
async fn nodes_apply_the_same_entries_in_the_same_order() {
    testkit::needs!("nats");
    let nats = Nats::shared();
    let node = || jetstream(&nats, "order", false);
    let (a, b) = tokio::join!(node(), node());
    let (on_a, on_b) = (Recorder::of(&a).await, Recorder::of(&b).await);
    let publish = async |broker: &JetStreamBroker, name: &'static str| {
        for index in 0..50 {
            let id = (index % 2 == 0).then(|| index.to_string());
            broker.publish(name.into(), id.as_deref()).await.unwrap();
        }
    };
    tokio::join!(publish(&a, "a"), publish(&b, "b"));
    a.catch_up().await.unwrap();
    b.catch_up().await.unwrap();
    assert_eq!(on_a.entries().len(), 75);
    assert_eq!(on_a.entries(), on_b.entries());
}
