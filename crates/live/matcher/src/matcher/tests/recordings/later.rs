//! Watches that signal only later writes.

use super::*;

impl Recording {
    fn watch_later_writes(&mut self, started_at: Instant) {
        let results = std::slice::from_ref(&self.output);
        self.events = self
            .matcher
            .watch_later_writes(started_at, results, OwnWrites::default());
    }
}

#[test]
fn a_commit_that_is_not_yet_visible_or_read_still_counts_as_earlier() {
    let mut recording = Recording::new(&[]);
    recording.read(&[1], Duration::ZERO);
    set(&mut recording.matcher, 11, 2, 1);
    recording.watch_later_writes(Instant::now());
    recording.read(&[1, 2], Duration::ZERO);
    assert_eq!(recording.signals(), []);

    set(&mut recording.matcher, 12, 3, 1);
    recording.read(&[1, 2, 3], Duration::ZERO);
    assert_eq!(recording.signals(), [(Reason::Changed, Trigger::Write)]);
}

#[test]
fn a_write_before_the_first_read_counts() {
    let mut recording = Recording::new(&[]);
    recording.watch_later_writes(Instant::now());
    set(&mut recording.matcher, 11, 1, 1);
    recording.read(&[1], Duration::ZERO);
    assert_eq!(
        recording.signals(),
        [(Reason::Unsure, Trigger::NoOldValues)]
    );
}

#[test]
fn an_interruption_signals_only_if_the_rows_have_changed() {
    let interrupt = |recording: &mut Recording, ids: &[i64]| {
        recording.matcher.stop();
        recording.matcher.start("d", false, 10);
        recording.read(ids, Duration::ZERO);
        recording.signals()
    };
    let mut recording = Recording::new(&[]);
    recording.watch_later_writes(Instant::now());
    assert_eq!(interrupt(&mut recording, &[1, 2]), []);
    assert_eq!(interrupt(&mut recording, &[2, 1]), []);
    let signals = interrupt(&mut recording, &[1, 3]);
    assert_eq!(signals, [(Reason::Changed, Trigger::Interruption)]);
}

#[test]
fn the_baseline_of_a_polled_result_is_a_poll_after_the_start() {
    let origin = Instant::now();
    let at = |seconds| origin + Duration::from_secs(seconds);
    let poll = |recording: &mut Recording, seconds, ids: &[i64]| {
        let matcher = &mut recording.matcher;
        let work = matcher.next_work(at(seconds), |query| Ok(Some(query.clone())));
        let Some((lane, Work::Round(mut round))) = work else {
            panic!("no poll is due");
        };
        matcher.release(&lane);
        let visibility = Visibility::UpTo(10);
        round.start(&[], &visibility);
        while let [(_, statement)] = &round.statements(&matcher.limits)[..] {
            let width = 1 + usize::from(statement.sql.starts_with("SELECT"));
            let rows = ids.iter().map(|id| row(&[*id, 1][..width]));
            round.advance(vec![rows.collect()], &matcher.limits);
        }
        matcher.finish_round(round, &Ok((visibility, Duration::ZERO)), at(seconds));
        recording.signals()
    };
    let mut matcher = Matcher::new(Limits::default());
    matcher.set_polled(database::Polled::All);
    matcher.start("d", false, 10);
    let output = acquire(&mut matcher, query(Some(Recorded::default())), [0; 16]);
    let events =
        matcher.watch_later_writes(at(15), std::slice::from_ref(&output), OwnWrites::default());
    let mut recording = Recording {
        matcher,
        output,
        events,
    };

    assert_eq!(poll(&mut recording, 10, &[1]), []);
    assert_eq!(poll(&mut recording, 20, &[1, 2]), []);
    let signals = poll(&mut recording, 30, &[1, 2, 3]);
    assert_eq!(signals, [(Reason::Changed, Trigger::Poll)]);
}
