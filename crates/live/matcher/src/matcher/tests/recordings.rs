//! The rules of recordings that the simulator does not reach.

mod later;

use sql::Recorded;

use super::*;
use crate::simulator::workload::plan_as;
use crate::{OwnWrites, RequestWrites, StartPosition, StatementWrite, WatchEvent, WatchEvents};

const SCHEMA: &str = "create table t (id integer primary key, team integer)";

/// A matcher at position 10, and a page that has recorded one statement for team 1.
struct Recording {
    matcher: Matcher,
    output: OutputGuard,
    events: WatchEvents,
}

impl Recording {
    /// The request has `written` some tables. The first read is still to come.
    fn new(written: &[usize]) -> Self {
        let mut matcher = Matcher::new(Limits::default());
        matcher.start("d", false, 10);
        let output = acquire(&mut matcher, query(Some(Recorded::default())), [0; 16]);
        let writes = OwnWrites {
            uncounted: written.iter().copied().collect(),
            ..OwnWrites::default()
        };
        let results = std::slice::from_ref(&output);
        let events = matcher.watch(matcher.start_position(), Instant::now(), results, writes);
        Self {
            matcher,
            output,
            events,
        }
    }

    /// Has the page subscribe to another recording of the same statement.
    fn watch_again(&mut self, start: StartPosition) {
        let results = std::slice::from_ref(&self.output);
        self.events = self
            .matcher
            .watch(start, Instant::now(), results, OwnWrites::default());
    }

    /// Completes the next round, in which team 1 has these rows. Returns true if that has run the
    /// recorded statement.
    fn read(&mut self, ids: &[i64], duration: Duration) -> bool {
        let matcher = &mut self.matcher;
        // An outdated read is repeated after a pause.
        let later = Instant::now() + Duration::from_mins(1);
        let work = matcher.next_work(later, |query| Ok(Some(query.clone())));
        let Some((lane, Work::Round(mut round))) = work else {
            panic!("no result is queued");
        };
        matcher.release(&lane);
        let visibility = Visibility::UpTo(matcher.position());
        round.start(&[], &visibility);
        let mut has_run = false;
        while let [(_, statement)] = &round.statements(&matcher.limits)[..] {
            let is_trace = statement.sql.starts_with("SELECT");
            has_run |= !is_trace;
            let rows = ids
                .iter()
                .map(|id| row(&[*id, 1][..1 + usize::from(is_trace)]));
            round.advance(vec![rows.collect()], &matcher.limits);
        }
        matcher.finish_round(round, &Ok((visibility, duration)), Instant::now());
        has_run
    }

    fn fail(&mut self, error: Error) {
        let round = begin(&mut self.matcher);
        self.matcher
            .finish_round(round, &Err(error), Instant::now());
    }

    fn signals(&mut self) -> Vec<(Reason, Trigger)> {
        let events = std::iter::from_fn(|| self.events.try_recv().ok());
        let signals = events.filter_map(|event| match event {
            WatchEvent::Followed | WatchEvent::Echo(_) => None,
            WatchEvent::Refetch(signal) => Some((signal.reason, signal.trigger)),
        });
        signals.collect()
    }

    /// Requires that only the trace is read, and that it notices a new row.
    fn require_trace(&mut self, ids: &[i64]) {
        assert!(!self.read(ids, Duration::ZERO));
        assert_eq!(self.signals(), []);
        set(&mut self.matcher, 20, 9, 1);
        assert!(!self.read(&[ids, &[9]].concat(), Duration::ZERO));
        assert_eq!(self.signals(), [(Reason::Changed, Trigger::Write)]);
    }
}

fn query(recorded: Option<Recorded<'_>>) -> Query {
    plan_as(SCHEMA, &[("q", "true", RE_EXECUTED)], recorded).remove(0)
}

#[test]
fn only_the_readers_of_a_locked_table_wait_for_it() {
    let schema = format!("{SCHEMA}; create table other (id integer primary key, team integer)");
    let texts = [
        ("locked", "true", RE_EXECUTED),
        ("free", "true", "select id from other where team = :team"),
    ];
    let mut queries = plan_as(&schema, &texts, Some(Recorded::default()));
    for query in &mut queries {
        query.lane = "recordings".into();
    }
    let mut matcher = Matcher::new(Limits::default());
    matcher.start("d", false, 10);
    let acquire = |id: u8| {
        acquire(
            &mut matcher,
            queries[usize::from(id / 40)].clone(),
            [id; 16],
        )
    };
    let _outputs = Vec::from_iter((0..=40).map(acquire));

    let round = begin(&mut matcher);
    let now = Instant::now();
    matcher.finish_round(round, &Err(Error::Locked), now);
    let mut next_reads = || match matcher.next_work(now, |query| Ok(Some(query.clone())))? {
        (_, Work::Round(round)) => Some(round.only_query()?.name.clone()),
        (_, Work::Request(_)) => None,
    };
    assert_eq!([next_reads(), next_reads()], [Some("free".into()), None]);
}

#[test]
fn a_cascade_counts_only_if_its_pattern_can_match() {
    let cascade = |recording: &mut Recording, seq, team| {
        let commit = Commit {
            seq,
            is_visible: true,
            invalidated: [0].into(),
            patterns: [(0, vec![[Value::Unchanged, Value::Int(team)].into()])].into(),
            ..Commit::default()
        };
        recording.matcher.commit(commit, Instant::now());
        recording.matcher.is_queued(recording.output.id)
    };
    for (team, is_own) in [(1, true), (2, false)] {
        let mut recording = Recording::new(&[]);
        cascade(&mut recording, 11, team);
        recording.read(&[1], Duration::ZERO);
        assert_eq!(recording.signals().len(), usize::from(is_own), "a window");
        assert_eq!(cascade(&mut recording, 12, team), is_own);
    }
}

#[test]
fn a_touch_that_leaves_the_rows_as_they_are_does_not_signal() {
    let mut recording = Recording::new(&[]);
    recording.read(&[1], Duration::ZERO);
    invalidate(&mut recording.matcher, 11);
    assert!(recording.read(&[1], Duration::ZERO));
    assert_eq!(recording.signals(), []);
}

#[test]
fn the_sampling_check_signals_a_missed_write_but_not_another_order() {
    for is_run in [true, false] {
        let mut recording = Recording::new(&[]);
        let id = recording.output.id;
        if !is_run {
            recording.fail(Error::TooLarge);
        }
        let before = Instant::now();
        recording.read(&[1, 2], Duration::ZERO);
        recording.matcher.start_check(before);
        assert!(!recording.matcher.is_queued(id), "it has just been read");
        for (ids, is_repaired) in [([2, 1], false), ([1, 3], true)] {
            let later = Instant::now() + Duration::from_mins(6);
            recording.matcher.start_check(later);
            assert_eq!(recording.read(&ids, Duration::ZERO), is_run);
            assert_eq!(recording.signals(), []);
            assert_eq!(recording.matcher.is_queued(id), is_repaired);
        }
        recording.read(&[1, 3], Duration::ZERO);
        let signals = recording.signals();
        assert_eq!(signals, [(Reason::Changed, Trigger::Interruption)]);
    }
}

#[test]
fn a_read_that_lacks_a_commit_before_the_start_is_no_baseline() {
    let mut recording = Recording::new(&[]);
    let round = begin(&mut recording.matcher);
    set(&mut recording.matcher, 11, 1, 1);
    recording.matcher.confirm_visible(11);
    recording.watch_again(recording.matcher.start_position());
    assert!(finish(
        &mut recording.matcher,
        round,
        &[],
        Visibility::UpTo(10)
    ));
    recording.read(&[1], Duration::ZERO);
    assert_eq!(recording.signals(), []);
}

#[test]
fn unsure_waits_until_every_result_has_a_baseline() {
    let mut recording = Recording::new(&[]);
    let matcher = &mut recording.matcher;
    let start = matcher.start_position();
    set(matcher, 11, 5, 9);
    recording.read(&[], Duration::ZERO);
    let matcher = &mut recording.matcher;
    let unread = acquire(matcher, query(Some(Recorded::default())), [1; 16]);
    let results = [recording.output.clone(), unread];
    recording.events = matcher.watch(start, Instant::now(), &results, OwnWrites::default());
    assert_eq!(recording.signals(), []);
    recording.read(&[], Duration::ZERO);
    let signals = recording.signals();
    assert_eq!(signals, [(Reason::Unsure, Trigger::NoOldValues)]);
}

#[test]
fn a_statement_that_fails_is_followed_by_its_trace() {
    for error in [Error::Timeout, Error::TooLarge, Error::Sql("failed".into())] {
        let mut recording = Recording::new(&[]);
        recording.fail(error);
        recording.require_trace(&[1]);
    }
}

#[test]
fn a_statement_with_too_many_rows_is_followed_by_its_trace() {
    let mut recording = Recording::new(&[]);
    recording.matcher.limits.result_rows = 1;
    assert!(recording.read(&[1, 2], Duration::ZERO));
    recording.require_trace(&[1, 2]);
}

#[test]
fn an_outage_is_not_blamed_on_the_statement() {
    let mut recording = Recording::new(&[]);
    recording.fail(Error::Locked);
    assert!(recording.read(&[1], Duration::ZERO));
}

#[test]
fn only_a_polled_result_outlasts_a_lock_of_minutes() {
    for is_polled in [false, true] {
        let mut recording = Recording::new(&[]);
        let id = recording.output.id;
        let instance = get(&mut recording.matcher.instances, id);
        Arc::make_mut(&mut instance.query).is_polled = is_polled;
        recording.read(&[1], Duration::ZERO);
        let matcher = &mut recording.matcher;
        set(matcher, 11, 2, 1);
        let start = Instant::now();
        for second in 0..300 {
            let now = start + Duration::from_secs(second);
            let work = matcher.next_work(now, |query| Ok(Some(query.clone())));
            if let Some((lane, Work::Round(round))) = work {
                matcher.release(&lane);
                matcher.finish_round(round, &Err(Error::Locked), now);
            }
        }
        assert_eq!(matcher.failing.contains_key(&id), is_polled);
        assert_eq!(matcher.instances.contains_key(&id), is_polled);
    }
}

#[test]
fn a_slow_statement_is_left_to_its_trace() {
    let mut recording = Recording::new(&[]);
    assert!(recording.read(&[1], Duration::from_secs(1)));
    set(&mut recording.matcher, 11, 2, 1);
    recording.watch_again(StartPosition {
        seq: 11,
        ..recording.matcher.start_position()
    });
    recording.require_trace(&[1, 2]);
}

#[test]
fn a_slow_statement_is_tried_again_after_ten_minutes() {
    for has_timed_out in [false, true] {
        let mut recording = Recording::new(&[]);
        if has_timed_out {
            recording.fail(Error::Timeout);
        }
        recording.read(&[1], Duration::from_secs(1));
        for (minutes, seq, is_run) in [(9, 11, false), (10, 12, true)] {
            let later = Instant::now() + Duration::from_mins(minutes);
            recording.matcher.sweep(later);
            set(&mut recording.matcher, seq, seq.into(), 1);
            let ids = Vec::from_iter([1].into_iter().chain(11..=i64::from(seq)));
            assert_eq!(recording.read(&ids, Duration::ZERO), is_run);
        }
    }
}

#[test]
fn a_statement_within_a_raised_slow_read_limit_is_run_again() {
    let mut recording = Recording::new(&[]);
    recording.matcher.limits.slow_read = Duration::from_secs(5);
    recording.read(&[1], Duration::from_secs(4));
    set(&mut recording.matcher, 11, 2, 1);
    assert!(recording.read(&[1, 2], Duration::ZERO));
}

#[test]
fn a_migration_can_change_a_result_whose_trace_stays_the_same() {
    let mut recording = Recording::new(&[]);
    recording.fail(Error::Timeout);
    recording.read(&[1], Duration::ZERO);
    recording.matcher.pause(Instant::now());
    recording.matcher.resume("d", false, 10, |_| false);
    assert!(!recording.read(&[1], Duration::ZERO));
    let signals = recording.signals();
    assert_eq!(signals, [(Reason::Changed, Trigger::Interruption)]);
}

#[test]
fn a_migration_in_the_window_counts_although_the_position_stays() {
    let mut recording = Recording::new(&[]);
    let start = recording.matcher.start_position();
    recording.matcher.pause(Instant::now());
    recording.matcher.resume("d", false, 10, |_| false);
    recording.watch_again(start);
    recording.read(&[1], Duration::ZERO);
    let signals = recording.signals();
    assert_eq!(signals, [(Reason::Unsure, Trigger::Interruption)]);
}

#[test]
fn changes_to_a_table_that_the_request_has_written_are_one_unsure() {
    let mut recording = Recording::new(&[0]);
    recording.read(&[], Duration::ZERO);
    set(&mut recording.matcher, 11, 1, 1);
    recording.read(&[1], Duration::ZERO);
    set(&mut recording.matcher, 12, 2, 1);
    recording.read(&[1, 2], Duration::ZERO);
    assert_eq!(recording.signals(), [(Reason::Unsure, Trigger::OwnWrite)]);
}

/// The first page on `t`, whose request has started at 10 and reports `own_rows`. Its window has a
/// commit for each number of rows in `window`, which the stream has not captured.
fn first_use(own_rows: u64, window: &[u64]) -> Recording {
    let mut matcher = Matcher::new(Limits::default());
    matcher.start("d", false, 10);
    let start = matcher.start_position();
    let query = query(Some(Recorded::default()));
    let table = query.catalog.tables[0].sql_name();
    for (seq, rows) in (11..).zip(window) {
        let commit = Commit {
            seq,
            is_visible: true,
            uncaptured: [(table.clone(), *rows), ("other".to_owned(), 9)].into(),
            ..Commit::default()
        };
        matcher.commit(commit, Instant::now());
    }
    let output = acquire(&mut matcher, query, [0; 16]);
    let writes = OwnWrites {
        uncounted: [0].into(),
        rows: [(0, own_rows)].into(),
        end: matcher.position(),
        ..OwnWrites::default()
    };
    let events = matcher.watch(start, Instant::now(), [&output], writes);
    Recording {
        matcher,
        output,
        events,
    }
}

/// For each new signal, whether it is unconfirmed.
fn doubts(recording: &mut Recording) -> Vec<bool> {
    let events = std::iter::from_fn(|| recording.events.try_recv().ok());
    let doubts = events.filter_map(|event| match event {
        WatchEvent::Followed | WatchEvent::Echo(_) => None,
        WatchEvent::Refetch(signal) => Some(signal.is_unconfirmed),
    });
    doubts.collect()
}

#[test]
fn a_first_use_is_unconfirmed_unless_more_rows_were_written_than_its_own() {
    for (own_rows, window, is_unconfirmed) in [
        (0, &[0][..], true),
        (0, &[1], false),
        (3, &[2, 1], true),
        (3, &[2, 1, 1], false),
    ] {
        let mut recording = first_use(own_rows, window);
        recording.read(&[1], Duration::ZERO);
        assert_eq!(doubts(&mut recording), [is_unconfirmed], "{window:?}");
    }
}

#[test]
fn a_write_after_the_request_is_not_its_own_although_none_of_those_was_seen() {
    let mut recording = first_use(3, &[0]);
    set(&mut recording.matcher, 12, 1, 1);
    recording.read(&[1], Duration::ZERO);
    assert_eq!(doubts(&mut recording), [false]);
}

#[test]
fn one_ordinary_unsure_follows_an_unconfirmed_one() {
    let mut recording = first_use(1, &[1]);
    recording.read(&[], Duration::ZERO);
    set(&mut recording.matcher, 12, 1, 1);
    recording.read(&[1], Duration::ZERO);
    set(&mut recording.matcher, 13, 2, 1);
    recording.read(&[1, 2], Duration::ZERO);
    assert_eq!(doubts(&mut recording), [true, false]);
}

#[test]
fn a_request_before_the_stream_is_unconfirmed_unless_its_table_was_written() {
    for is_written in [false, true] {
        let mut recording = Recording::new(&[]);
        if is_written {
            set(&mut recording.matcher, 11, 1, 1);
        }
        recording.watch_again(StartPosition::default());
        recording.read(&[1], Duration::ZERO);
        assert_eq!(doubts(&mut recording), [!is_written]);
    }
}

#[test]
fn recordings_and_other_queries_have_separate_quotas() {
    let mut matcher = Matcher::new(Limits {
        results: 1,
        ..Limits::default()
    });
    let recorded = Arc::new(query(Some(Recorded::default())));
    let declared = Arc::new(query(None));
    let mut id = 0;
    let accepted = [&recorded, &recorded, &declared, &declared].map(|query| {
        id += 1;
        let observer = || Arc::new(Unobserved) as _;
        let inputs = vec![row(&[id.into()])];
        let acquired = matcher.acquire(query, inputs, [id; 16], &Account::Server, observer);
        acquired.is_ok()
    });
    assert_eq!(accepted, [true, false, true, false]);
}

#[test]
fn an_echo_is_recognised_although_the_previous_poll_was_slow() {
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let poll = |matcher: &mut Matcher, team: i64, [began, ended]: [u64; 2]| {
        let work = matcher.next_work(at(began), |query| Ok(Some(query.clone())));
        let Some((lane, Work::Round(mut round))) = work else {
            panic!("no poll is due");
        };
        matcher.release(&lane);
        let visibility = Visibility::UpTo(10);
        round.start(&[], &visibility);
        while let [(_, statement)] = &round.statements(&matcher.limits)[..] {
            let is_trace = statement.sql.starts_with("SELECT");
            let width = if is_trace {
                2
            } else {
                round.reads[0].select().1
            };
            round.advance(vec![vec![row(&[1, team, 1, 1][..width])]], &matcher.limits);
        }
        matcher.finish_round(round, &Ok((visibility, Duration::ZERO)), at(ended));
    };
    let mut matcher = Matcher::new(Limits::default());
    matcher.set_polled(database::Polled::All);
    matcher.start("d", false, 10);
    let sql = "select id, team from t where id = :team";
    let query = plan_as(SCHEMA, &[("q", "true", sql)], Some(Recorded::default())).remove(0);
    let table = query.catalog.tables[0].sql_name();
    let output = acquire(&mut matcher, query, [0; 16]);
    poll(&mut matcher, 1, [1, 2]);
    let writes = OwnWrites {
        ignores_echoes: true,
        ..OwnWrites::default()
    };
    let results = std::slice::from_ref(&output);
    let mut events = matcher.watch(matcher.start_position(), at(3), results, writes);
    assert!(matches!(events.try_recv(), Ok(WatchEvent::Followed)));

    // The refetch writes just after the snapshot of a poll that takes five seconds.
    let refetch = RequestWrites {
        statements: vec![StatementWrite {
            table,
            columns: Some(["team".to_owned()].into()),
            rows: 1,
        }],
        ..RequestWrites::default()
    };
    matcher.finish_refetch(1, refetch, at(11));
    poll(&mut matcher, 1, [10, 15]);
    poll(&mut matcher, 2, [25, 26]);
    assert!(matches!(events.try_recv(), Ok(WatchEvent::Echo(_))));
}
