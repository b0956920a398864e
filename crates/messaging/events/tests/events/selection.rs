//! Reads of the log by commit time and backwards, and scopes that select a part.

use events::{EventLog, LogOptions, Scope, TimeRange};
use jiff::Timestamp;
use proptest::prelude::*;
use proptest::test_runner::{Config, TestRunner};
use source::Code;

use crate::cluster::Cluster;
use crate::support::{Subscriber, append, beginning, config, head, open};

const RECORDS: i64 = 2_500;
const ENTRIES: u64 = 7;

/// The clock advances by 1 ms for each record, but is wrong for a few.
fn commit_time(record: i64) -> i64 {
    match record {
        1_500..1_510 => record - 1_400,
        700 => 9_000,
        _ => record,
    }
}

fn time(unix_ms: i64) -> String {
    Timestamp::from_millisecond(unix_ms).unwrap().to_string()
}

/// A node of a cluster is the only log whose commit times a test can choose.
fn log_with_chosen_times(cluster: &Cluster) -> EventLog {
    let log = cluster.node("a");
    let commits = (0..RECORDS).map(|record| {
        let key = format!("a/b/{record}");
        // Each entry creates the aggregate again.
        let entries = Vec::from_iter((1..=ENTRIES).map(|number| (&key, number, 0_u8, 1_u8)));
        let record = (1_u8, commit_time(record), None::<u8>, entries);
        (0_u8, 0_u8, postcard::to_vec(&record).unwrap())
    });
    let group = (1_u8, 1_u8, 0_u8, 0_u8, Vec::from_iter(commits));
    let group = postcard::to_vec(&group).unwrap();
    let stream = bus::LogConfig {
        name: "events-0".into(),
        ..Default::default()
    };
    let bus = cluster.bus();
    cluster.runtime.block_on(async {
        let stream = bus.log(stream).await.unwrap();
        stream.append(group.into(), None).await.unwrap();
    });
    cluster.catch_up(&log);
    log
}

/// The sequence numbers on all pages.
fn read_all(log: &EventLog, scope: &str, mut options: LogOptions) -> Vec<u64> {
    let mut seqs = Vec::new();
    loop {
        let page = log.read_log(&scope.parse().unwrap(), &options).unwrap();
        assert!(!options.split || page.batches.len() <= options.limit);
        seqs.extend(page.batches.iter().map(|entry| entry.cursor.seq.get()));
        options.since = page.next;
        if options.since.is_none() {
            return seqs;
        }
    }
}

#[test]
fn a_time_range_has_exactly_its_changes_although_the_clock_jumps() {
    testkit::needs!("nats");
    let cluster = Cluster::new();
    let log = log_with_chosen_times(&cluster);
    let check = |(from, len, backwards, split, limit): (i64, i64, bool, bool, usize)| {
        let options = LogOptions {
            times: TimeRange::parse(Some(&time(from)), Some(&time(from + len))).unwrap(),
            backwards,
            split,
            limit,
            ..Default::default()
        };
        let is_inside = |seq: &u64| {
            let record = (seq - 1) / ENTRIES;
            (from..from + len).contains(&commit_time(record.cast_signed()))
        };
        let all = 1..=RECORDS.cast_unsigned() * ENTRIES;
        let mut expected = Vec::from_iter(all.filter(is_inside));
        if backwards {
            expected.reverse();
        }
        prop_assert_eq!(read_all(&log, "*;op=create", options), expected);
        Ok(())
    };
    let starts = prop_oneof![0..RECORDS, 50..110_i64, 8_990..9_001_i64];
    let cases = (
        starts,
        0..200_i64,
        any::<bool>(),
        any::<bool>(),
        1..200_usize,
    );
    let rng = TestRunner::deterministic().new_rng();
    let mut runner = TestRunner::new_with_rng(Config::with_cases(24), rng);
    runner.run(&cases, check).unwrap();
}

#[test]
fn bounds_are_dates_or_times_with_an_offset() {
    for text in ["2026-03-01", "2026-03-01T00:00:00.0001+01:00"] {
        TimeRange::parse(Some(text), Some("2026-04-01")).unwrap();
    }
    for text in [
        "",
        "March",
        "1",
        "2026-03-01T09:00:00",
        "2026-02-30",
        "2027-01-01",
    ] {
        let fault = TimeRange::parse(Some(text), Some("2026-04-01")).unwrap_err();
        assert_eq!(fault.code, Code::BadParameter, "{text}");
    }
}

#[test]
fn each_change_is_in_one_part_for_reads_and_watches() {
    let directory = tempfile::tempdir().unwrap();
    let log = open(directory.path(), &config());
    let names = Vec::from_iter((0..24).map(|number| format!("acme/orders/{}", number % 12)));
    let written = names
        .iter()
        .map(|name| (name, append(&log, name, "1").unwrap()));
    let written = Vec::from_iter(written);
    for part in 0..3 {
        let is_own = |name: &str| crc32c::crc32c(name.as_bytes()) % 3 == part;
        let own = written.iter().filter(|(name, _)| is_own(name));
        let cursors = Vec::from_iter(own.map(|(_, cursor)| cursor));
        assert!(!cursors.is_empty());
        let scope = format!("acme/orders;op=write;part={part}/3");
        let options = LogOptions {
            limit: 2,
            ..Default::default()
        };
        let seqs = Vec::from_iter(cursors.iter().map(|cursor| cursor.seq.get()));
        assert_eq!(read_all(&log, &scope, options), seqs);
        let notices = Subscriber::open(&log, &scope, &beginning(&log)).read_to(&head(&log));
        let notified = Vec::from_iter(notices.iter().map(|notice| notice["cursor"].clone()));
        let expected = Vec::from_iter(cursors.iter().map(ToString::to_string));
        assert_eq!(notified, expected);
    }
    let scope: Scope = "a;part=01/3".parse().unwrap();
    assert_eq!(scope.to_string(), "events:a/*/*;part=1/3");
    for part in ["3/3", "0/0", "1", "-1/2", "a/b", "0/2;part=1/2"] {
        let fault = format!("a;part={part}").parse::<Scope>().unwrap_err();
        assert_eq!(fault.code, Code::BadScope, "{part}");
    }
}
