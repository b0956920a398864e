//! What a hub rebuilds from its journal.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use feed::Outlet;
use holds::{Channel, Frame, Hub, Item, Limits, Next, Since, StreamAction, Variant, parse_items};
use jiff::Timestamp;
use journal::{Journal, Opened};
use testkit::disk::CrashingDisk;
use wire::{Cursor, Epoch, GapReason, Seq};

const DIR: &str = "holds";
const NOW: Duration = Duration::ZERO;

/// If it begins an epoch, that is made of the byte `epoch`.
fn open(disk: &CrashingDisk, epoch: u8, limits: Limits) -> (Hub, Option<String>) {
    let storage = Arc::new(disk.clone());
    let epoch = Epoch::from_random([epoch; 6]);
    let time = Timestamp::UNIX_EPOCH;
    Hub::open(storage, Path::new(DIR), epoch, limits, NOW, time).unwrap()
}

fn channels(names: &[&str]) -> Vec<Channel> {
    let channels = names.iter().map(|name| Channel::new(name).unwrap());
    channels.collect()
}

fn item(content: &str) -> Item {
    let item = format!(r#"{{"channel":"a","http-stream":{{"content":"{content}"}}}}"#);
    let items = parse_items(format!(r#"{{"items":[{item}]}}"#).as_bytes());
    items.unwrap().remove(0)
}

/// What a subscriber of `names` receives that resumes after `seq`.
fn resume(hub: &Hub, names: &[&str], seq: u64) -> Result<Vec<Frame>, GapReason> {
    let cursor = Cursor::new(hub.head().epoch, Seq::new(seq));
    let mut following = hub.follow(&channels(names), Since::After(&cursor), &Outlet::new());
    let mut frames = Vec::new();
    while let Next::Frame(frame) = following.watch.next() {
        frames.push(frame);
    }
    following.missed.map_or(Ok(frames), Err)
}

#[test]
fn every_cursor_resumes_after_a_restart_as_it_did_before() {
    let limits = Limits {
        replay_frames: 4,
        replay_channels: 3,
        ..Limits::default()
    };
    let disk = CrashingDisk::new();
    let (hub, _) = open(&disk, 1, limits);
    let targets: [&[&str]; 4] = [&["a", "b", "c"], &["c", "a"], &["d"], &["b", "c", "a"]];
    for (index, names) in targets.into_iter().cycle().take(14).enumerate() {
        let item = item(&(index / 2).to_string());
        hub.publish_to(&channels(names), &item, NOW).unwrap();
    }
    let (restarted, reason) = open(&disk.kill(), 2, limits);
    assert_eq!((restarted.head(), reason), (hub.head(), None));
    let mut outcomes = Vec::new();
    for seq in 0..=hub.head().seq.get() {
        for names in targets {
            let before = resume(&hub, names, seq);
            let after = resume(&restarted, names, seq);
            assert_eq!(format!("{after:?}"), format!("{before:?}"));
            outcomes.push(before.map(|frames| frames.len()));
        }
    }
    assert!(outcomes.contains(&Err(GapReason::TooOld)) && outcomes.contains(&Ok(2)));
}

#[test]
fn a_publication_to_several_channels_is_in_memory_once_after_a_restart() {
    let disk = CrashingDisk::new();
    let (hub, _) = open(&disk, 1, Limits::default());
    let published = hub.publish_to(&channels(&["a", "b", "c"]), &item("shared"), NOW);
    published.unwrap();
    let (hub, _) = open(&disk.kill(), 2, Limits::default());
    let addresses = ["a", "b", "c"].map(|name| {
        let frames = resume(&hub, &[name], 0).unwrap();
        match &frames[0].item().unwrap().variants[..] {
            [Variant::Stream(StreamAction::Send { content, .. })] => content.as_ptr(),
            other => panic!("{other:?}"),
        }
    });
    assert_eq!(addresses, [addresses[0]; 3]);
}

#[test]
fn an_undecodable_record_begins_an_epoch_without_the_records_before_it() {
    let disk = CrashingDisk::new();
    let (hub, _) = open(&disk, 1, Limits::default());
    hub.publish(vec![item("earlier")], NOW).unwrap();
    let config = journal::Config::new(DIR);
    let opened = Journal::open(Arc::new(disk.clone()), config, &mut |_| {});
    let Ok(Opened::Ready { journal, .. }) = opened else {
        panic!("{opened:?}");
    };
    let ticket = journal.append(Seq::new(2), b"not JSON").unwrap();
    journal.wait(&ticket).unwrap();

    let (hub, reason) = open(&disk.kill(), 2, Limits::default());
    assert_eq!(reason.as_deref(), Some("cannot decode record 2"));
    let start = Cursor::new(Epoch::from_random([2; 6]), Seq::ZERO);
    assert_eq!((hub.head(), hub.stats().kept_bytes), (start, 0));
}

#[test]
fn a_start_with_a_lower_limit_frees_a_full_disk() {
    let disk = CrashingDisk::new();
    let (hub, _) = open(&disk, 1, Limits::default());
    let large = item(&"x".repeat(1 << 20));
    disk.set_capacity(Some(11 << 20));
    while hub.publish(vec![large.clone()], NOW).is_ok() {}
    drop(hub);
    let limits = Limits {
        journal_bytes: 1 << 20,
        ..Limits::default()
    };
    let (hub, _) = open(&disk, 2, limits);
    hub.publish(vec![large], NOW).unwrap();
}

#[test]
fn writes_that_a_full_disk_rejects_do_not_push_stored_items_out_of_the_journal() {
    let limits = Limits {
        journal_bytes: 16 << 20,
        ..Limits::default()
    };
    let disk = CrashingDisk::new();
    let (hub, _) = open(&disk, 1, limits);
    hub.publish_to(&channels(&["b"]), &item("first"), NOW)
        .unwrap();
    let large = item(&"x".repeat(1 << 20));
    for _ in 0..10 {
        hub.publish(vec![large.clone()], NOW).unwrap();
    }
    disk.set_capacity(Some(0));
    for _ in 0..20 {
        assert!(hub.publish(vec![large.clone()], NOW).is_err());
    }
    disk.set_capacity(None);
    let (hub, _) = open(&disk.kill(), 2, limits);
    assert_eq!(resume(&hub, &["b"], 0).map(|frames| frames.len()), Ok(1));
}
