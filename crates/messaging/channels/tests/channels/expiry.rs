//! Histories with `history_age_ms`, in memory and in the journal.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::sync::Arc;

use broker::{DEDUP_WINDOW, JournalBroker, JournalConfig};
use channels::limits::BLOCK_LEN;
use channels::{
    Backend, Declaration, Declarations, Hub, Limits, Payload, Sender, Start, UserSettings,
};
use proptest::prelude::*;
use storage::Disk;
use wire::{Epoch, GapReason};

use crate::cluster::resume;
use crate::support::{at, block_on, scope};

const HISTORY: usize = 3;

/// Each channel with its age.
const CHANNELS: [(&str, Option<u64>); 3] =
    [("short", Some(10)), ("long", Some(30)), ("forever", None)];

fn declarations() -> Declarations {
    let declarations = CHANNELS.map(|(name, age_ms)| {
        let mut channel = Declaration::named(name).param("id", "int").policy("true");
        channel = channel.events(["message"]).history(HISTORY as i64);
        if let Some(age_ms) = age_ms {
            channel = channel.history_age_ms(age_ms.cast_signed());
        }
        channel.build().unwrap()
    });
    Declarations::new(declarations).unwrap()
}

fn publish(hub: &Hub, topic: &str, data: &str, at_ms: u64) {
    let topic = hub.topic(&scope(topic)).unwrap();
    let data = Payload::parse(data.as_bytes()).unwrap();
    let event = hub.prepare(topic, "message", data, Sender::default(), at(at_ms));
    block_on(hub.publish_all(vec![event.unwrap()], None)).unwrap();
}

proptest! {
    #[test]
    fn a_replay_has_every_event_that_is_young_enough_or_is_a_gap(
        steps in prop::collection::vec((0..3_usize, 0..2_u8, 0..8_u64), 1..60),
    ) {
        let hub = Hub::new(declarations(), Epoch::from_random([7; 6]), Limits::default());
        let mut now_ms = 0;
        // Each event's topic, its channel's age, its time, and the cursor before it.
        let mut published = Vec::new();
        for (channel, id, pause_ms) in steps {
            let (name, age_ms) = CHANNELS[channel];
            let topic = format!("{name}?id={id}");
            published.push((topic.clone(), age_ms, now_ms, hub.head()));
            publish(&hub, &topic, &now_ms.to_string(), now_ms);
            now_ms += pause_ms;
            hub.sweep(at(now_ms));
        }
        for (index, (topic, age_ms, at_ms, before)) in published.iter().enumerate() {
            let later = published[index..].iter().filter(|event| event.0 == *topic);
            let later = Vec::from_iter(later.map(|event| event.2.to_string()));
            let is_retained =
                later.len() <= HISTORY && age_ms.is_none_or(|age_ms| now_ms - at_ms < age_ms);
            let retained = hub.history(&hub.topic(&scope(topic)).unwrap(), HISTORY).0;
            prop_assert_eq!(retained.len() >= later.len(), is_retained);
            match resume(&hub, topic, before) {
                (Start::Resumed, replayed) => prop_assert_eq!(replayed, later),
                (start, _) => prop_assert_eq!(start, Start::Gap(GapReason::TooOld)),
            }
        }
    }
}

fn open(root: &Path) -> Hub {
    let config = JournalConfig {
        dir: "channels".into(),
        bytes_max: 16 << 20,
        span: BLOCK_LEN,
    };
    let storage = Arc::new(Disk::open(root).unwrap());
    let broker = JournalBroker::open(storage, config, Epoch::from_random([7; 6])).unwrap();
    let backend = Backend {
        broker: Arc::new(broker),
        cluster: None,
    };
    let hub = Hub::with_backend(
        declarations(),
        Limits::default(),
        UserSettings::default(),
        backend,
    );
    block_on(hub.start()).unwrap();
    hub
}

/// Sweeps at `now_ms`, and waits until the journal has done what that asks for.
fn sweep(hub: &Hub, now_ms: u64) {
    hub.sweep(at(now_ms));
    block_on(hub.log_declarations()).unwrap();
}

fn is_stored(root: &Path, text: &str) -> bool {
    let files = std::fs::read_dir(root.join("channels")).unwrap();
    let mut contents = files.map(|file| std::fs::read(file.unwrap().path()).unwrap());
    contents.any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}

#[test]
fn the_journal_frees_expired_events_while_others_arrive_and_keeps_the_rest() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let window_ms = DEDUP_WINDOW.as_millis() as u64;
    let hub = open(root);
    publish(&hub, "short?id=1", r#""first""#, 0);
    sweep(&hub, 10);
    publish(&hub, "short?id=1", r#""second""#, 10);
    sweep(&hub, window_ms);
    assert!(is_stored(root, "first"), "its idempotency key still counts");

    // This ends the segment that has both events. The next discard frees it.
    sweep(&hub, window_ms + 10);
    let before = hub.head();
    publish(&hub, "forever?id=1", r#""third""#, window_ms + 10);
    publish(&hub, "short?id=1", r#""fourth""#, window_ms + 10);
    for windows in 2..5 {
        sweep(&hub, windows * window_ms + 10);
    }
    assert!(!is_stored(root, "first") && !is_stored(root, "second"));
    drop(hub);
    let restarted = open(root);
    let expected = (Start::Resumed, vec![r#""third""#.to_owned()]);
    assert_eq!(resume(&restarted, "forever?id=1", &before), expected);
}
