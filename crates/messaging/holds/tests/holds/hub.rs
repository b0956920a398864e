//! The hub against what was published: replay whole or not at all, order, repeats, restarts.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use feed::{Outlet, Token};
use holds::limits::{ITEM_ID_LEN_MAX, PREDECESSOR_WAIT, WAITING_BYTES_MAX, WAITING_MAX};
use holds::{Channel, Hub, Item, Limits, Next, Outcome, Since, Watch, parse_items};
use jiff::Timestamp;
use proptest::prelude::*;
use testkit::disk::{Call, CrashingDisk, Survives};
use wire::{Cursor, Epoch, GapReason, Seq};

const NOW: Duration = Duration::from_secs(1_000);

fn epoch(byte: u8) -> Epoch {
    Epoch::from_random([byte; 6])
}

fn hub(replay_frames: usize) -> Hub {
    let limits = Limits {
        replay_frames,
        ..Limits::default()
    };
    Hub::new(epoch(1), limits)
}

fn channel(name: &str) -> Channel {
    Channel::new(name).expect("a legal name")
}

fn publish(hub: &Hub, name: &str, data: &str) -> Cursor {
    let item = Item::event(channel(name), None, data);
    let outcomes = hub.publish(vec![item], NOW).expect("publishes");
    match &outcomes[..] {
        [Outcome::Published { cursor, .. }] => cursor.clone(),
        other => panic!("{other:?}"),
    }
}

fn at(hub: &Hub, seq: u64) -> Cursor {
    Cursor::new(hub.head().epoch, Seq::new(seq))
}

/// What is due: the places that are told, and a gap if there is one.
fn read(watch: &mut Watch) -> (Vec<u64>, Option<GapReason>) {
    let mut told = Vec::new();
    loop {
        match watch.next() {
            Next::Frame(frame) => told.push(frame.cursor().seq.get()),
            Next::Gap { reason, .. } => return (told, Some(reason)),
            Next::Closed | Next::Idle => return (told, None),
        }
    }
}

/// A watch of `outlet` that has something to read.
fn ready(outlet: &Outlet) -> Option<Token> {
    let mut cx = Context::from_waker(Waker::noop());
    match outlet.poll_ready(&mut cx) {
        Poll::Ready(token) => Some(token),
        Poll::Pending => None,
    }
}

/// What somebody is told who comes back from after `seq`.
fn return_to(hub: &Hub, names: &[&str], seq: u64) -> Result<Vec<u64>, GapReason> {
    let channels: Vec<_> = names.iter().map(|name| channel(name)).collect();
    let mut following = hub.follow(&channels, Since::After(&at(hub, seq)), &Outlet::new());
    match following.missed {
        Some(reason) => Err(reason),
        None => Ok(read(&mut following.watch).0),
    }
}

#[test]
fn who_comes_back_is_told_all_or_a_gap_and_a_first_visit_the_live_feed_alone() {
    let hub = hub(64);
    for _ in 0..5 {
        publish(&hub, "a", "1");
        publish(&hub, "b", "2");
    }
    assert_eq!(return_to(&hub, &["a"], 4), Ok(vec![5, 7, 9]));
    assert_eq!(return_to(&hub, &["a", "b"], 7), Ok(vec![8, 9, 10]));
    assert_eq!(return_to(&hub, &["a"], 10), Ok(vec![]));
    assert_eq!(return_to(&hub, &["a"], 11), Err(GapReason::Ahead));
    let mut first = hub.follow(&[channel("a")], Since::Head, &Outlet::new());
    assert_eq!(read(&mut first.watch), (vec![], None));
    for _ in 0..100 {
        publish(&hub, "a", "3");
    }
    assert_eq!(read(&mut first.watch).0.len(), 100);
    assert_eq!(return_to(&hub, &["a"], 10), Err(GapReason::TooOld));
    // The quiet channel has lost nothing.
    assert_eq!(return_to(&hub, &["b"], 8), Ok(vec![10]));
    let other = Cursor::new(epoch(2), Seq::new(3));
    let following = hub.follow(&[channel("a")], Since::After(&other), &Outlet::new());
    assert_eq!(following.missed, Some(GapReason::Epoch));
}

#[test]
fn without_replay_everybody_who_comes_back_is_told_a_gap() {
    let hub = hub(0);
    publish(&hub, "a", "1");
    assert_eq!(return_to(&hub, &["a"], 1), Err(GapReason::TooOld));
}

#[test]
fn bytes_are_bounded_in_the_ring_too_and_a_slow_reader_is_told() {
    let limits = Limits {
        replay_bytes: 1 << 20,
        ..Limits::default()
    };
    let hub = Hub::new(epoch(1), limits);
    let mut slow = hub.follow(&[channel("a")], Since::Head, &Outlet::new());
    let data = "x".repeat(100_000);
    for _ in 0..50 {
        publish(&hub, "a", &data);
        assert!(hub.stats().kept_bytes <= 2 << 20);
    }
    let (told, gap) = read(&mut slow.watch);
    assert_eq!((told, gap), (vec![], Some(GapReason::Lapped)));
    let last = publish(&hub, "a", "small").seq.get();
    assert_eq!(read(&mut slow.watch), (vec![last], None));
}

#[test]
fn what_goes_with_a_content_counts_among_the_bytes() {
    let hub = hub(64);
    let user = "x".repeat(8_000);
    let json = format!(
        r#"{{"items":[{{"channel":"a","meta":{{"user":"{user}"}},"event":{{"data":"x"}}}}]}}"#
    );
    let items = parse_items(json.as_bytes()).expect("items");
    hub.publish(items, NOW).expect("publishes");
    assert!(hub.stats().kept_bytes > user.len());
}

#[test]
fn a_slow_reader_of_two_channels_is_told_all_and_named_as_before() {
    let limits = Limits {
        ring_len: 8,
        ..Limits::default()
    };
    let hub = Hub::new(epoch(1), limits);
    let outlet = Outlet::new();
    let mut held = hub.follow(&[channel("a"), channel("b")], Since::Head, &outlet);
    let tokens: Vec<_> = held.watch.tokens().collect();
    for _ in 0..10 {
        publish(&hub, "a", "x");
        publish(&hub, "b", "x");
    }
    assert_eq!(read(&mut held.watch), ((1..=20).collect(), None));
    while ready(&outlet).is_some() {}
    publish(&hub, "b", "x");
    assert_eq!(ready(&outlet), Some(tokens[1]));
    assert_eq!(read(&mut held.watch), (vec![21], None));
}

#[test]
fn what_goes_to_several_channels_comes_once() {
    let hub = hub(64);
    let both = [channel("a"), channel("b")];
    let mut held = hub.follow(&both, Since::Head, &Outlet::new());
    let mut other = hub.follow(&[channel("b")], Since::Head, &Outlet::new());
    let item = Item::event(channel("a"), None, "x");
    hub.publish_to(&both, &item, NOW).unwrap();
    assert_eq!(read(&mut held.watch), (vec![1], None));
    assert_eq!(read(&mut other.watch), (vec![2], None));
    assert_eq!(return_to(&hub, &["a", "b"], 0), Ok(vec![1]));
}

fn named(id: &str, prev: Option<&str>) -> Vec<Item> {
    let prev = prev.map_or(String::new(), |prev| format!(r#""prev-id":"{prev}","#));
    let json = format!(
        r#"{{"items":[{{"channel":"a","id":"{id}",{prev}"http-stream":{{"content":"x"}}}}]}}"#
    );
    parse_items(json.as_bytes()).expect("items")
}

#[test]
fn an_item_waits_for_the_one_before_it_and_then_goes_out_behind_a_gap() {
    let hub = hub(64);
    let mut held = hub.follow(&[channel("a")], Since::Head, &Outlet::new());
    let send = |items, now| hub.publish(items, now).unwrap().remove(0);
    assert!(matches!(
        send(named("1", None), NOW),
        Outcome::Published { .. }
    ));
    assert_eq!(send(named("1", None), NOW), Outcome::Repeated);
    assert_eq!(send(named("3", Some("2")), NOW), Outcome::Waiting);
    assert_eq!(read(&mut held.watch), (vec![1], None));
    send(named("2", Some("1")), NOW);
    assert_eq!(read(&mut held.watch), (vec![2, 3], None));
    assert_eq!(send(named("5", Some("4")), NOW), Outcome::Waiting);
    hub.sweep(NOW + Duration::from_secs(4)).unwrap();
    assert_eq!(read(&mut held.watch), (vec![], None));
    hub.sweep(NOW + Duration::from_secs(5)).unwrap();
    assert_eq!(read(&mut held.watch), (vec![], Some(GapReason::Hole)));
    assert_eq!(read(&mut held.watch), (vec![5], None));
    assert_eq!(return_to(&hub, &["a"], 3), Err(GapReason::Hole));
    let later = NOW + Duration::from_secs(61);
    assert!(matches!(
        send(named("1", None), later),
        Outcome::Published { .. }
    ));
}

#[test]
fn the_stack_does_not_grow_with_the_items_that_waited_in_vain() {
    let hub = hub(64);
    for n in 0..1_000 {
        let mut items = [named("1", None), named("3", Some("2"))].concat();
        for item in &mut items {
            item.channel = channel(&n.to_string());
        }
        hub.publish(items, NOW).expect("the second waits");
    }
    let sweep = move || {
        hub.sweep(NOW + PREDECESSOR_WAIT).expect("sweeps");
        hub.stats()
    };
    let small = std::thread::Builder::new().stack_size(128 << 10);
    let stats = small.spawn(sweep).expect("a thread").join();
    assert_eq!(stats.expect("no panic").orphaned, 1_000);
}

#[test]
fn a_loss_of_nobody_knows_what_is_told_to_everybody() {
    let disk = CrashingDisk::new();
    let hub = open(&disk, 1).unwrap();
    let before = publish(&hub, "a", "x");
    let mut held = hub.follow(&[channel("a")], Since::Head, &Outlet::new());
    hub.lose_all(NOW).unwrap();
    assert_eq!(read(&mut held.watch), (vec![], Some(GapReason::Hole)));
    let after = hub.head();
    assert_eq!(
        return_to(&hub, &["a"], before.seq.get()),
        Err(GapReason::TooOld)
    );
    assert_eq!(return_to(&hub, &["a"], after.seq.get()), Ok(vec![]));
    drop(hub);
    // Another process that lost something as well does not take the old head for its own.
    let hub = open(&disk.kill(), 2).unwrap();
    hub.lose_all(NOW).unwrap();
    assert!(return_to(&hub, &["a"], after.seq.get()).is_err());
}

#[test]
fn a_loss_on_all_channels_keeps_the_unread_events_before_and_after_it() {
    for channels in [vec![channel("a")], vec![channel("a"), channel("b")]] {
        let hub = hub(64);
        let mut held = hub.follow(&channels, Since::Head, &Outlet::new());
        publish(&hub, "a", "before");
        hub.lose_all(NOW).unwrap();
        publish(&hub, "other", "unrelated");
        hub.lose_all(NOW).unwrap();
        publish(&hub, "a", "after");
        let steps = std::iter::from_fn(|| match held.watch.next() {
            Next::Frame(frame) => Some(format!("event {}", frame.cursor().seq)),
            Next::Gap { cursor, .. } => Some(format!("gap {}", cursor.seq)),
            Next::Idle | Next::Closed => None,
        });
        let expected = ["event 1", "gap 4", "event 5"];
        assert_eq!(steps.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn a_publisher_is_told_how_many_are_held() {
    let hub = hub(64);
    let receivers = |hub: &Hub| {
        let item = Item::event(channel("a"), None, "x");
        match hub.publish(vec![item], NOW).unwrap()[..] {
            [Outcome::Published { receivers, .. }] => receivers,
            ref other => panic!("{other:?}"),
        }
    };
    assert_eq!(receivers(&hub), 0);
    let seats: Vec<_> = (0..3)
        .map(|_| hub.receiver(Arc::from([channel("a"), channel("b")])))
        .collect();
    assert_eq!((receivers(&hub), hub.stats().held), (3, 6));
    drop(seats);
    assert_eq!((receivers(&hub), hub.stats().held), (0, 0));
}

fn open(disk: &CrashingDisk, new: u8) -> Option<Hub> {
    open_at(disk, new, 0)
}

/// A hub that begins so many seconds after 1970.
fn open_at(disk: &CrashingDisk, new: u8, seconds: i64) -> Option<Hub> {
    let storage = Arc::new(disk.clone());
    let limits = Limits {
        journal_bytes: 1 << 20,
        ..Limits::default()
    };
    let time = Timestamp::from_second(seconds).expect("a time");
    let opened = Hub::open(storage, Path::new("holds"), epoch(new), limits, NOW, time);
    opened.ok().map(|(hub, _)| hub)
}

#[test]
fn a_disk_that_was_rolled_back_resumes_only_the_cursors_that_it_contains() {
    let disk = CrashingDisk::new();
    let hub = open(&disk, 1).unwrap();
    let kept = publish(&hub, "a", "kept").seq.get();
    let snapshot = disk.kill();
    let same_run = publish(&hub, "a", "lost").seq.get();
    let next_run = publish(&open(&disk.kill(), 2).unwrap(), "a", "lost");

    let (mut disk, mut later) = (snapshot, Vec::new());
    for _ in 0..2 {
        let hub = open(&disk, 3).unwrap();
        later.extend(["x", "y"].map(|data| publish(&hub, "a", data).seq.get()));
        assert_eq!(return_to(&hub, &["a"], kept), Ok(later.clone()));
        for lost in [same_run, next_run.seq.get()] {
            assert_eq!(return_to(&hub, &["a"], lost), Err(GapReason::Ahead));
        }
        disk = disk.kill();
    }
}

#[test]
fn a_publisher_that_asks_again_after_a_crash_is_known_for_a_minute() {
    let disk = CrashingDisk::new();
    let paid = || parse_items(br#"{"items":[{"channel":"a","id":"paid","event":{"data":"1"}}]}"#);
    let hub = open_at(&disk, 1, 1_000).expect("opens");
    let late = NOW + Duration::from_secs(100);
    hub.publish(paid().unwrap(), late).unwrap();
    for (seconds, is_known) in [(1_100, true), (1_159, true), (1_161, false), (9, false)] {
        let hub = open_at(&disk.kill(), 2, seconds).expect("opens");
        let outcomes = hub.publish(paid().unwrap(), NOW).unwrap();
        assert_eq!(outcomes == [Outcome::Repeated], is_known, "{seconds}");
    }
    let hub = open_at(&disk.kill(), 2, 1_150).expect("opens");
    let later = NOW + Duration::from_secs(11);
    let outcomes = hub.publish(paid().unwrap(), later).unwrap();
    assert_ne!(outcomes, [Outcome::Repeated], "for longer than a minute");
}

#[test]
fn a_key_identifies_a_repeat_but_is_not_the_last_id_of_its_channel() {
    let hub = hub(8);
    let publish = |members: &str| {
        let json = format!(r#"{{"items":[{{"channel":"a",{members},"event":{{"data":"1"}}}}]}}"#);
        let items = parse_items(json.as_bytes()).unwrap();
        hub.publish(items, NOW).unwrap().remove(0)
    };
    for members in [
        r#""id":"1""#,
        r#""tidings-key":"k""#,
        r#""id":"2","prev-id":"1""#,
    ] {
        assert!(
            matches!(publish(members), Outcome::Published { .. }),
            "{members}"
        );
    }
    assert_eq!(publish(r#""tidings-key":"k""#), Outcome::Repeated);
}

#[test]
fn a_crash_at_any_operation_keeps_positions_or_tells_a_gap() {
    let data: Vec<String> = (0..6).map(|n| format!("\"{n}\"\\\n\u{1F375}")).collect();
    let work = |disk: &CrashingDisk| {
        let mut acknowledged = Vec::new();
        let Some(hub) = open(disk, 1) else {
            return acknowledged;
        };
        for data in &data {
            let item = Item::event(channel("a"), Some("tick"), data);
            if hub.publish(vec![item], NOW).is_ok() {
                acknowledged.push(hub.head());
            }
        }
        acknowledged
    };
    let whole = CrashingDisk::new();
    assert_eq!(work(&whole).len(), data.len());
    for operation in 0..whole.operations() {
        let disk = CrashingDisk::new();
        disk.crash_after(operation);
        let acknowledged = work(&disk);
        for image in [disk.kill(), disk.crash(Survives::Nothing)] {
            let hub = open(&image, 2).expect("a journal that a crash left can be opened");
            let Some(first) = acknowledged.first() else {
                continue;
            };
            let mut back = hub.follow(&[channel("a")], Since::After(first), &Outlet::new());
            assert_eq!(back.missed, None, "operation {operation}");
            let (told, gap) = read(&mut back.watch);
            assert_eq!(gap, None);
            assert!(
                told.len() + 1 >= acknowledged.len(),
                "operation {operation}"
            );
            // No number is given twice.
            let next = publish(&hub, "a", "next").seq;
            assert!(told.iter().all(|seq| *seq < next.get()));
        }
    }
}

#[test]
fn whatever_is_published_can_be_read_by_the_next_start() {
    let disk = CrashingDisk::new();
    let hub = open(&disk, 1).expect("opens");
    let event = || Item::event(channel("a"), Some("tick"), "\u{1}\"\\");
    assert!(event().named(&"a".repeat(ITEM_ID_LEN_MAX + 1)).is_err());
    let longest = event().named(&"a".repeat(ITEM_ID_LEN_MAX)).unwrap();
    // Zeros, which are text too, and need six bytes each to be written as such.
    let zeros = "A".repeat(2 << 20);
    let zeros =
        format!(r#"{{"items":[{{"channel":"a","ws-message":{{"content-bin":"{zeros}"}}}}]}}"#);
    let data = Item::event(channel("a"), None, &"\"\\".repeat(1 << 20));
    let items = [vec![longest, data], parse_items(zeros.as_bytes()).unwrap()];
    hub.publish(items.concat(), NOW).unwrap();
    let again = open(&disk.kill(), 2).expect("opens");
    assert_eq!(again.head(), hub.head());
    assert_eq!(return_to(&again, &["a"], 0), Ok(vec![1, 2, 3]));
}

// P1, P3
#[test]
fn an_item_that_was_refused_is_published_when_it_comes_again() {
    let disk = CrashingDisk::new();
    let hub = open(&disk, 1).expect("opens");
    let items = |text: &str| parse_items(text.as_bytes()).unwrap();
    let first = publish(&hub, "a", "first");
    let two = r#"{"items":[{"channel":"a","id":"1","event":{"data":"1"}},
        {"channel":"a","id":"2","event":{"data":"2"}}]}"#;
    disk.fail_call(Call::WriteAt, 0, io::ErrorKind::StorageFull);
    assert_eq!(hub.publish(items(two), NOW).unwrap_err().taken, 0);
    let outcomes = hub.publish(items(two), NOW).unwrap();
    let is_published = |outcome: &Outcome| matches!(outcome, Outcome::Published { .. });
    assert!(outcomes.iter().all(is_published), "{outcomes:?}");
    let again = hub.publish(items(two), NOW).unwrap();
    assert_eq!(again, [Outcome::Repeated, Outcome::Repeated]);
    let mut back = hub.follow(&[channel("a")], Since::After(&first), &Outlet::new());
    assert_eq!(read(&mut back.watch).0.len(), 2);

    // Those that wait for what doesn't come leave no room for one more, however often it comes.
    let waits = |id: usize| {
        let json = r#"{"items":[{"channel":"a","id":"w#","prev-id":"none","event":{"data":"w"}}]}"#;
        items(&json.replace('#', &id.to_string()))
    };
    for id in 0..WAITING_MAX {
        assert_eq!(hub.publish(waits(id), NOW).unwrap(), [Outcome::Waiting]);
    }
    for _ in 0..2 {
        assert!(hub.publish(waits(1_000), NOW).is_err());
    }
}

#[test]
fn what_waits_on_all_channels_together_is_bounded() {
    let hub = hub(64);
    let item = |channel: usize, more: &str| {
        let json = format!(r#"{{"items":[{{"channel":"c{channel}",{more}}}]}}"#);
        parse_items(json.as_bytes()).unwrap()
    };
    // With its ids about a megabyte.
    let data = "x".repeat((1 << 20) - 1_000);
    let late = format!(r#""id":"3","prev-id":"2","event":{{"data":"{data}"}}"#);
    let fits = WAITING_BYTES_MAX >> 20;
    for channel in 0..=fits {
        hub.publish(item(channel, r#""id":"1","event":{"data":"1"}"#), NOW)
            .unwrap();
        let waits = hub.publish(item(channel, &late), NOW).ok();
        assert_eq!(waits.is_some(), channel < fits, "{channel}");
    }
    let missing = item(0, r#""id":"2","prev-id":"1","event":{"data":"2"}"#);
    hub.publish(missing, NOW).unwrap();
    assert_eq!(
        hub.publish(item(fits, &late), NOW).unwrap(),
        [Outcome::Waiting]
    );
}

// P1, P3
#[test]
fn an_item_that_waited_outlasts_a_disk_that_is_full_for_a_while() {
    let disk = CrashingDisk::new();
    let hub = open(&disk, 1).expect("opens");
    let items = |text: &str| parse_items(text.as_bytes()).unwrap();
    let first = r#"{"items":[{"channel":"a","id":"1","event":{"data":"1"}}]}"#;
    let late = r#"{"items":[{"channel":"a","id":"3","prev-id":"2","event":{"data":"3"}}]}"#;
    hub.publish(items(first), NOW).unwrap();
    assert_eq!(hub.publish(items(late), NOW).unwrap(), [Outcome::Waiting]);
    let mut held = hub.follow(&[channel("a")], Since::Head, &Outlet::new());
    for (turn, whole_writes) in [(1, 0), (2, 1)] {
        disk.fail_call(Call::WriteAt, whole_writes, io::ErrorKind::StorageFull);
        assert!(hub.sweep(NOW + turn * PREDECESSOR_WAIT).is_err());
        assert_eq!(hub.stats().waiting, 1);
    }
    hub.sweep(NOW + 3 * PREDECESSOR_WAIT).unwrap();
    assert_eq!(hub.stats().waiting, 0);
    assert_eq!(read(&mut held.watch), (Vec::new(), Some(GapReason::Hole)));
    assert_eq!(read(&mut held.watch), (Vec::new(), Some(GapReason::Hole)));
    assert_eq!(read(&mut held.watch).0.len(), 1);

    let next = r#"{"items":[{"channel":"a","id":"4","prev-id":"3","event":{"data":"4"}}]}"#;
    let last = r#"{"items":[{"channel":"a","id":"5","prev-id":"4","event":{"data":"5"}}]}"#;
    assert_eq!(hub.publish(items(last), NOW).unwrap(), [Outcome::Waiting]);
    disk.fail_call(Call::WriteAt, 0, io::ErrorKind::StorageFull);
    assert!(hub.publish(items(next), NOW).is_err());
    hub.publish(items(next), NOW).unwrap();
    let (told, gap) = read(&mut held.watch);
    assert_eq!((told.len(), gap), (2, None));
}

#[derive(Clone, Debug)]
enum Step {
    Publish(usize),
    Return { channels: usize, back: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0..3_usize).prop_map(Step::Publish),
        1 => (1..8_usize, 0..30_u64).prop_map(|(channels, back)| Step::Return { channels, back }),
    ]
}

proptest! {
    // Replay and what comes live are together all that was published after the
    // position, or there is a gap.
    #[test]
    fn who_comes_back_agrees_with_a_model_that_forgets_nothing(
        steps in prop::collection::vec(step(), 1..100)
    ) {
        let hub = hub(4);
        let names = ["a", "b", "c"];
        let mut told: Vec<usize> = Vec::new();
        let mut held = Vec::new();
        for step in steps {
            match step {
                Step::Publish(place) => {
                    publish(&hub, names[place], "x");
                    told.push(place);
                }
                Step::Return { channels, back } => {
                    let since = (told.len() as u64).saturating_sub(back);
                    let follows = |place: &usize| channels & (1 << place) != 0;
                    let own = (0..3).filter(follows).map(|place| channel(names[place]));
                    let (own, since_then) = (own.collect::<Vec<_>>(), at(&hub, since));
                    let since_then = Since::After(&since_then);
                    let following = hub.follow(&own, since_then, &Outlet::new());
                    let missed = |place| {
                        told[since as usize..].iter().filter(|own| **own == place).count()
                    };
                    let is_whole = (0..3).filter(follows).all(|place| missed(place) <= 4);
                    prop_assert_eq!(following.missed.is_none(), is_whole);
                    let from = if is_whole { since } else { told.len() as u64 };
                    held.push((channels, from, following.watch));
                }
            }
        }
        for (channels, from, mut watch) in held {
            let (seen, gap) = read(&mut watch);
            prop_assert_eq!(gap, None);
            let places = (1..).zip(&told).filter(|(seq, place)| {
                *seq > from && channels & (1 << **place) != 0
            });
            let expected: Vec<u64> = places.map(|(seq, _)| seq).collect();
            prop_assert_eq!(seen, expected);
        }
    }
}

#[test]
fn a_loss_on_all_channels_survives_a_restart_and_its_sequence_is_not_reused() {
    let disk = CrashingDisk::new();
    let hub = open(&disk, 1).unwrap();
    let before = publish(&hub, "a", "x").seq.get();
    hub.lose_all(NOW).unwrap();
    let after = hub.head().seq.get();
    drop(hub);
    let hub = open(&disk.kill(), 2).unwrap();
    let next = publish(&hub, "a", "y").seq.get();
    assert_eq!(return_to(&hub, &["a"], after), Ok(vec![next]));
    assert_eq!(return_to(&hub, &["a"], before), Err(GapReason::TooOld));
}
