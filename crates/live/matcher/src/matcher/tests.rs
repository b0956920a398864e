//! Interleavings of reads and commits that a real database produces only rarely.

mod checks;
mod cursors;
mod recordings;
mod single_read;

use std::time::Duration;

use database::{Change, Error, Value, Visibility};

use super::*;
use crate::QueryKind;
use crate::scheduling::{Purpose, Round};
use crate::simulator::workload::plan;

const WINDOW: &str = "select id from t where team = :team";

const RE_EXECUTED: &str = "select distinct id from t where team = :team";

/// The digest that `rows` computes for [`WINDOW`].
const DEFINITION: u64 = 7_638_542_806_891_177_654;

/// A matcher at position 10, with a read under way for team 1.
fn reading(sql: &str) -> (Matcher, OutputGuard, Round) {
    reading_in(None, sql)
}

fn reading_in(generation: Option<&str>, sql: &str) -> (Matcher, OutputGuard, Round) {
    let schema = "create table t (id integer primary key, team integer)";
    let mut query = plan(schema, &[("q", "true", sql)]).remove(0);
    query.definition = DEFINITION;
    if let Some(generation) = generation {
        query.generation.set(generation.into()).unwrap();
    }
    let mut matcher = Matcher::new(Limits::default());
    let output = acquire(&mut matcher, query, [0; 16]);
    matcher.start("d", generation.is_some(), 10);
    let round = begin(&mut matcher);
    (matcher, output, round)
}

#[derive(Debug)]
struct Unobserved;

impl Observer for Unobserved {
    fn observe(&self, _: Event<'_>) {}
}

fn acquire(matcher: &mut Matcher, query: Query, id: ResumeId) -> OutputGuard {
    let observer = || Arc::new(Unobserved) as _;
    let acquired = matcher.acquire(
        &query.into(),
        vec![row(&[1])],
        id,
        &Account::Server,
        observer,
    );
    acquired.unwrap().0
}

fn next_work(matcher: &mut Matcher) -> Option<(Arc<str>, Work)> {
    matcher.next_work(Instant::now(), |query| Ok(Some(query.clone())))
}

fn begin(matcher: &mut Matcher) -> Round {
    let Some((lane, Work::Round(round))) = next_work(matcher) else {
        panic!("no result is queued");
    };
    matcher.release(&lane);
    round
}

fn row(values: &[i64]) -> Row {
    values.iter().copied().map(Value::Int).collect()
}

fn set(matcher: &mut Matcher, seq: u32, id: i64, team: i64) {
    let changes = vec![Change {
        table: 0,
        old_key: Some(row(&[id])),
        old_row: None,
        row: Some(row(&[id, team])),
    }];
    matcher.commit(
        Commit {
            seq: seq.into(),
            xid: seq,
            changes,
            ..Commit::default()
        },
        Instant::now(),
    );
}

/// Completes a round whose snapshot has these rows in team 1. Returns true if the result is stale.
fn finish(matcher: &mut Matcher, mut round: Round, ids: &[i64], visibility: Visibility) -> bool {
    round.start(
        &matcher.recent.since(round.number).unwrap_or_default(),
        &visibility,
    );
    while let [(_, statement)] = &round.statements(&matcher.limits)[..] {
        let is_trace = statement.sql.starts_with("SELECT");
        let rows = ids
            .iter()
            .map(|id| row(&[*id, 1][..1 + usize::from(is_trace)]));
        round.advance(vec![rows.collect()], &matcher.limits);
    }
    matcher.finish_round(round, &Ok((visibility, Duration::ZERO)), Instant::now());
    matcher.stale.contains_key(&1)
}

fn shown(output: &Output) -> (u64, String) {
    let saved = output.saved(true);
    let rows = History::decode(&saved.data).unwrap().rows;
    (
        saved.until,
        rows.iter()
            .map(|it| it.record.key.trim_matches(['[', '"', ']']))
            .collect(),
    )
}

#[test]
fn a_commit_that_was_logged_first_but_became_visible_last_is_replayed() {
    let (mut matcher, output, round) = reading(WINDOW);
    set(&mut matcher, 11, 1, 1);
    set(&mut matcher, 12, 2, 1);
    set(&mut matcher, 13, 3, 9);
    let visibility = Visibility::Transactions {
        xmax: 13,
        in_progress: vec![11],
    };
    assert!(!finish(&mut matcher, round, &[2, 3], visibility));
    assert_eq!(shown(&output), (13, "12".into()));
}

#[test]
fn an_outdated_read_is_published_at_the_last_position_where_it_held() {
    let (mut matcher, output, round) = reading(RE_EXECUTED);
    set(&mut matcher, 11, 5, 9);
    set(&mut matcher, 12, 1, 9);
    assert!(finish(&mut matcher, round, &[1], Visibility::UpTo(10)));
    assert_eq!(
        (shown(&output), matcher.watermark()),
        ((11, "1".into()), 11)
    );
}

#[test]
fn a_row_that_only_a_read_saw_is_not_kept() {
    let (mut matcher, _output, round) = reading(RE_EXECUTED);
    assert!(!finish(&mut matcher, round, &[], Visibility::UpTo(10)));
    set(&mut matcher, 11, 1, 1);
    let round = begin(&mut matcher);
    // Row 2 enters at 12 and leaves at 13, and SQLite reports only the net effect.
    set(&mut matcher, 13, 2, 9);
    assert!(finish(&mut matcher, round, &[1, 2], Visibility::UpTo(12)));
}

#[test]
fn a_commit_during_a_round_is_applied_once_whether_or_not_its_snapshot_has_it() {
    let (mut matcher, output, round) = reading(RE_EXECUTED);
    assert!(!finish(&mut matcher, round, &[], Visibility::UpTo(10)));
    set(&mut matcher, 11, 1, 1);
    let round = begin(&mut matcher);
    set(&mut matcher, 12, 2, 1);
    set(&mut matcher, 13, 2, 1);
    assert!(!finish(&mut matcher, round, &[1, 2], Visibility::UpTo(12)));
    set(&mut matcher, 14, 2, 9);
    assert_eq!(shown(&output), (13, "12".into()));
}

#[test]
fn a_read_does_not_outlive_its_stream() {
    let (mut matcher, _output, round) = reading(WINDOW);

    matcher.stop();
    matcher.start("d", false, 20);
    assert!(finish(&mut matcher, round, &[1], Visibility::UpTo(10)));
    assert_eq!(matcher.instances[&1].output.saved(true).until, 0);
}

/// A matcher at position 10, whose only result has row 1.
fn serving(sql: &str) -> (Matcher, OutputGuard) {
    let (mut matcher, output, round) = reading(sql);
    assert!(!finish(&mut matcher, round, &[1], Visibility::UpTo(10)));
    (matcher, output)
}

#[test]
fn a_read_reports_where_its_result_had_stopped_even_if_no_other_was_affected() {
    let (mut matcher, output) = serving(RE_EXECUTED);
    let reader = output.open_shared(&feed::Outlet::new());
    set(&mut matcher, 11, 2, 1);
    let round = begin(&mut matcher);
    assert!(!finish(&mut matcher, round, &[1], Visibility::UpTo(11)));
    let position = || source::Reader::position(&reader).seq.get();
    assert_eq!(position(), 10);
    let mut batch = source::Batch::default();
    assert_eq!(reader.next(&mut batch), source::ReadStatus::Idle);
    assert_eq!(batch.stalled_at, Some(wire::Seq::new(10)));
    assert_eq!(position(), 11);
}

#[test]
fn a_resumed_stream_reads_only_the_results_that_are_not_kept() {
    for is_kept in [true, false] {
        let (mut matcher, output) = serving(WINDOW);
        matcher.pause(Instant::now());
        matcher.resume("d", false, 10, |_| is_kept);
        set(&mut matcher, 11, 2, 1);
        assert_eq!(next_work(&mut matcher).is_none(), is_kept);
        let (seq, rows) = if is_kept { (11, "12") } else { (10, "1") };
        assert_eq!(shown(&output), (seq, rows.into()));
    }
}

#[test]
fn no_result_is_kept_after_a_gap_or_a_long_pause() {
    for (seq, duration) in [(11, Duration::ZERO), (10, interruption::PAUSE_MAX)] {
        let (mut matcher, output) = serving(WINDOW);
        let now = Instant::now();
        matcher.pause(now);
        matcher.sweep(now + duration);
        matcher.resume("d", false, seq, |_| true);
        assert!(output.is_stale());
    }
}

#[test]
fn a_pause_stops_the_policy_of_a_channel() {
    let (mut matcher, output) = serving(WINDOW);
    let instance = get(&mut matcher.instances, 1);
    instance.query = Arc::new(Query {
        name: "room#policy".into(),
        kind: QueryKind::Channel,
        ..Query::clone(&instance.query)
    });
    matcher.pause(Instant::now());
    matcher.resume("d", false, 10, |_| true);
    assert!(output.is_stale());
}

#[test]
fn a_result_waits_for_its_plan_without_a_deadline() {
    let (mut matcher, output) = serving(WINDOW);
    invalidate(&mut matcher, 11);
    for minutes in 0..3 {
        let now = Instant::now() + Duration::from_mins(minutes);
        let work = matcher.next_work(now, |_| Err(Error::SchemaChanged));
        assert!(work.is_none() && matcher.next_timer(now).is_none());
        matcher.end_wait(|name| name == "q");
    }
    let round = begin(&mut matcher);
    assert!(!finish(&mut matcher, round, &[2], Visibility::UpTo(11)));
    assert_eq!(shown(&output), (11, "2".into()));
}

#[test]
fn a_result_that_is_retired_during_its_round_receives_no_change() {
    let (mut matcher, _output) = serving(RE_EXECUTED);
    set(&mut matcher, 11, 2, 1);
    let _round = begin(&mut matcher);
    matcher.fail_all(&fault::unavailable());
    set(&mut matcher, 12, 1, 9);
    assert!(matcher.instances.is_empty());
}

#[test]
fn an_unused_result_is_stored_and_forgotten() {
    let (mut matcher, output, round) = reading(WINDOW);
    assert!(!finish(&mut matcher, round, &[1], Visibility::UpTo(10)));
    matcher.limits.linger = Default::default();
    matcher.sweep(Instant::now());
    assert_eq!(matcher.instances.len(), 1);
    drop(output);
    matcher.sweep(Instant::now());
    set(&mut matcher, 11, 1, 1);
    let (output, is_live) = matcher.unsaved.values().next().unwrap();
    assert_eq!((shown(output), *is_live), ((10, "1".into()), false));
}

fn invalidate(matcher: &mut Matcher, seq: u32) {
    matcher.commit(
        Commit {
            seq: seq.into(),
            xid: seq,
            invalidated: [0].into(),
            ..Commit::default()
        },
        Instant::now(),
    );
}

/// Nodes of different versions resume each other's cursors only if they compute the same epoch.
#[test]
fn a_shared_epoch_has_a_known_value() {
    let (mut matcher, output, round) = reading_in(Some("g"), WINDOW);
    assert!(!finish(&mut matcher, round, &[1], Visibility::UpTo(10)));
    let history = History::decode(&output.saved(true).data).unwrap();
    assert_eq!(history.epoch.as_str(), "d.c88c4afe3d53");
}

#[test]
fn a_cluster_resumes_no_cursor_from_between_two_reads() {
    let (mut matcher, output, round) = reading_in(Some("g"), WINDOW);
    assert!(!finish(&mut matcher, round, &[1], Visibility::UpTo(10)));
    invalidate(&mut matcher, 11);
    set(&mut matcher, 12, 2, 9);
    let round = begin(&mut matcher);
    assert!(!finish(&mut matcher, round, &[1], Visibility::UpTo(12)));
    let history = History::decode(&output.saved(true).data).unwrap();
    assert_eq!(
        [10, 11, 12].map(|it| history.covers(it)),
        [true, false, true]
    );
}

#[test]
fn a_cluster_does_not_publish_rows_that_match_no_position() {
    let (mut matcher, output, round) = reading_in(Some("g"), WINDOW);
    invalidate(&mut matcher, 11);
    set(&mut matcher, 12, 2, 1);
    let visibility = Visibility::Transactions {
        xmax: 13,
        in_progress: vec![11],
    };
    assert!(finish(&mut matcher, round, &[2], visibility));
    assert_eq!(output.saved(true).until, 0);
}

#[test]
fn a_queued_shape_is_not_read_once_memory_is_full() {
    let (mut matcher, _output, _round) = reading(WINDOW);
    let query = &matcher.instances[&1].query;
    let shape = Query {
        name: "shape".into(),
        kind: QueryKind::Shape(Arc::default()),
        ..Query::clone(query)
    };
    let output = acquire(&mut matcher, shape, [1; 16]);
    matcher.memory = Memory::new(1);
    matcher.memory.sample(2);
    assert!(next_work(&mut matcher).is_none());
    assert_eq!(output.read_log(|_, _| ()).unwrap_err().code, Code::Busy);
}
