//! Each property drives a lifetime through generated events, and states its whole timeline.

use proptest::option;
use proptest::prelude::*;

use super::*;

/// A lifetime on a simulated clock, which counts milliseconds.
struct Simulation {
    lifetime: Lifetime,
    origin: Instant,
    now: Instant,
    actions: Vec<(u64, Action)>,
}

impl Simulation {
    fn new(age_ms: u64, is_in_cluster: bool) -> Self {
        let origin = Instant::now();
        Self {
            lifetime: Lifetime::new(Duration::from_millis(age_ms), is_in_cluster, origin),
            origin,
            now: origin,
            actions: Vec::new(),
        }
    }

    fn following(max_age_s: u64, cache_wait_s: Option<u64>, jitter: f64, age_s: u64) -> Self {
        let mut simulation = Self::new(0, false);
        let limits = Limits {
            max_age: Duration::from_secs(max_age_s),
            cache_wait: cache_wait_s.map(Duration::from_secs),
            jitter,
        };
        let age = Duration::from_secs(age_s);
        let now = simulation.now;
        simulation.lifetime.start_following(limits, age, now);
        simulation
    }

    /// Returns false if the recording has been forgotten by then.
    fn run_until(&mut self, time_ms: u64) -> bool {
        let end = self.origin + Duration::from_millis(time_ms);
        while let Some(due_at) = self.lifetime.next_due().filter(|due_at| *due_at <= end) {
            if let Some((_, Action::Forget)) = self.actions.last() {
                return false;
            }
            assert!(due_at <= self.now || self.lifetime.poll(self.now).is_none());
            self.now = self.now.max(due_at);
            let action = self.lifetime.poll(self.now).unwrap();
            let elapsed_ms = (self.now - self.origin).as_secs_f64() * 1000.0;
            self.actions.push((elapsed_ms.round() as u64, action));
        }
        self.now = end;
        true
    }

    fn times_of(&self, is_selected: impl Fn(&Action) -> bool) -> Vec<u64> {
        let selected = self
            .actions
            .iter()
            .filter(|(_, action)| is_selected(action));
        selected.map(|(time_ms, _)| *time_ms).collect()
    }
}

const DAY_MS: u64 = 86_400_000;

proptest! {
    #[test]
    fn statements_are_awaited_only_while_they_can_come(
        age_ms in 0..40_000_u64,
        is_in_cluster: bool,
        sent_ms in option::of(0..30_000_u64),
    ) {
        let mut simulation = Simulation::new(age_ms, is_in_cluster);
        if let Some(sent_ms) = sent_ms {
            simulation.run_until(sent_ms);
            simulation.lifetime.note_sent(simulation.now);
        }
        simulation.run_until(DAY_MS);

        let (least_ms, holder_ms) = if is_in_cluster { (1_000, 3_000) } else { (0, 0) };
        let too_old_ms = 30_000_u64.saturating_sub(age_ms).max(least_ms);
        let end_ms = sent_ms.map_or(too_old_ms, |sent_ms| too_old_ms.min(sent_ms + holder_ms));
        prop_assert_eq!(simulation.times_of(|action| matches!(action, Action::Abandon)), [end_ms]);

        let requests = [0, 50, 150, 350, 750].into_iter().chain((1_550..).step_by(1_000));
        let requests = Vec::from_iter(requests.take_while(|ms| is_in_cluster && *ms < end_ms));
        let is_request = |action: &Action| matches!(action, Action::AskPeers { .. });
        let is_repeat = |action: &Action| matches!(action, Action::AskPeers { is_repeat: true });
        prop_assert_eq!(simulation.times_of(is_repeat), requests.get(1..).unwrap_or_default());
        prop_assert_eq!(simulation.times_of(is_request), requests);
    }

    #[test]
    fn planning_is_repeated_for_30_seconds(attempt_ms in 0..5_000_u64) {
        let mut simulation = Simulation::new(0, false);
        simulation.lifetime.start_planning();
        let mut now = simulation.now;
        let mut retries = 0;
        while retries < 1_000 && let Some(retry_at) = simulation.lifetime.retry_at(now) {
            now = retry_at + Duration::from_millis(attempt_ms);
            retries += 1;
        }
        prop_assert_eq!(retries, 30_000_u64.div_ceil(250 + attempt_ms));
        prop_assert_eq!(simulation.lifetime.next_due(), None);
    }

    #[test]
    fn a_recording_expires_at_its_earliest_deadline(
        max_age_s in 1..3_600_u64,
        age_s in 0..60_u64,
        jitter_percent in 0..=10_u64,
        cache_wait_s in option::of(0..3_600_u64),
        echo_s in option::of(0..1_000_u64),
        idle_repeats in 0..3_u8,
    ) {
        let jitter = jitter_percent as f64 / 10.0;
        let mut simulation = Simulation::following(max_age_s, cache_wait_s, jitter, age_s);
        if let Some(echo_s) = echo_s {
            simulation.run_until(1_000 * echo_s);
            let echo = Signal::new(Reason::Changed, Trigger::Write);
            simulation.lifetime.note_echo(echo, idle_repeats, simulation.now);
        }
        simulation.run_until(DAY_MS);

        let max_age_ms = 10 * max_age_s * (100 - jitter_percent);
        let mut expected = (max_age_ms.saturating_sub(1_000 * age_s), Trigger::MaxAge);
        if let Some(wait_s) = cache_wait_s.filter(|wait_s| 1_000 * wait_s < max_age_ms) {
            expected = (expected.0.min(1_000 * wait_s), Trigger::Cache);
        }
        if let Some(echo_s) = echo_s.filter(|echo_s| 1_000 * echo_s < expected.0) {
            let shown_ms = 1_000 * (echo_s + (300 << idle_repeats));
            if shown_ms < expected.0 || expected.1 == Trigger::MaxAge {
                expected = (expected.0.min(shown_ms), Trigger::Echo);
            }
        }
        let [(time_ms, Action::Expire(signal))] = &simulation.actions[..] else {
            panic!("{:?}", simulation.actions);
        };
        prop_assert_eq!(((*time_ms, signal.trigger), signal.reason), (expected, Reason::Expired));
    }

    #[test]
    fn only_an_absence_of_subscribers_releases_results_and_evicts(
        // Each is a stay, and then an absence. The last absence is for ever.
        visits_s in prop::collection::vec((1..80_u64, 1..80_u64), 1..5),
        end_s in 0..300_u64,
    ) {
        let mut simulation = Simulation::following(end_s, None, 0.0, 0);
        let mut absences_s = Vec::new();
        let mut time_s = 0;
        for (index, (stay_s, absence_s)) in visits_s.iter().enumerate() {
            let left_s = time_s + stay_s;
            time_s = left_s + if index + 1 < visits_s.len() { *absence_s } else { 1_000 };
            absences_s.push((left_s, time_s));
            simulation.run_until(1_000 * left_s);
            simulation.lifetime.note_no_subscribers(simulation.now);
            if !simulation.run_until(1_000 * time_s) {
                break;
            }
            simulation.lifetime.note_subscriber();
        }

        let long = absences_s.iter().find(|(left_s, back_s)| back_s - left_s >= 60);
        let forgotten_s = long.unwrap().0 + 60;
        let released_s = absences_s.iter().find_map(|(left_s, back_s)| {
            Some(end_s.max(*left_s) + 10).filter(|due_s| due_s <= back_s && *due_s < forgotten_s)
        });
        prop_assert_eq!(
            simulation.times_of(|action| matches!(action, Action::Forget)),
            [1_000 * forgotten_s]
        );
        prop_assert_eq!(
            simulation.times_of(|action| matches!(action, Action::ReleaseResults)),
            Vec::from_iter(released_s.map(|time_s| 1_000 * time_s))
        );
    }

    #[test]
    fn a_report_keeps_an_ended_recording_up_to_its_max_age(
        max_age_s in 1..600_u64,
        report_end_s in 0..600_u64,
        has_ended: bool,
    ) {
        let mut simulation = Simulation::following(max_age_s, None, 0.0, 0);
        let Simulation { lifetime, origin, .. } = &mut simulation;
        if has_ended {
            lifetime.end(*origin);
        }
        lifetime.note_no_subscribers(*origin);
        let report_end = *origin + Duration::from_secs(report_end_s);
        let mut released_s = None;
        let forgotten_s = loop {
            let now = lifetime.next_due().unwrap();
            let elapsed_s = (now - *origin).as_secs();
            match lifetime.poll(now).unwrap() {
                Action::ReleaseResults => released_s = Some(elapsed_s),
                Action::Forget if !lifetime.keep_for_report(report_end.min(now), now) => {
                    break elapsed_s;
                }
                _ => {}
            }
        };

        if has_ended {
            prop_assert_eq!(forgotten_s, max_age_s.clamp(60, report_end_s + 60));
            prop_assert_eq!(released_s, Some(10));
        } else {
            prop_assert_eq!(forgotten_s, 60);
        }
    }
}

#[test]
fn a_cached_value_is_renewed_promptly_only_after_a_write() {
    for (member, idle_repeats, seconds) in [
        (r#""refetch": false"#, 0, 300),
        (r#""tables": ["posts"]"#, 0, 8),
        (r#""refetch": true"#, 0, 8),
        (r#""refetch": true"#, 1, 600),
        (r#""refetch": true"#, 2, 1200),
    ] {
        let json = format!(r#"{{"statements": [], "cache_expires_s": 8, {member}}}"#);
        let request = RecordingRequest::parse(json.as_bytes()).unwrap();
        assert_eq!(
            cache_wait(&request, idle_repeats),
            Some(Duration::from_secs(seconds))
        );
    }
}
