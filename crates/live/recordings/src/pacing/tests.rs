//! The default budget, on a simulated clock that counts milliseconds.

mod bounds;
mod outcomes;
mod verifications;

use proptest::prelude::*;

use super::*;

const BOARD: &str = "/board/:id";
const ENTRY: u64 = 7;

const fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

struct Simulation {
    pacer: Pacer<&'static str>,
    budget: f64,
    origin: Instant,
    now: Instant,
    /// When the last sample ended.
    sampled_ms: u64,
}

impl Simulation {
    fn new() -> Self {
        let origin = Instant::now();
        Self {
            pacer: Pacer::new(origin),
            budget: 1.0,
            origin,
            now: origin,
            sampled_ms: 0,
        }
    }

    /// With a route that usually takes `duration_ms`.
    fn with_boards(duration_ms: u64) -> Self {
        let mut simulation = Self::new();
        simulation.measure(BOARD, &[duration_ms; 2]);
        simulation
    }

    /// Records requests that follow one another.
    fn measure(&mut self, route: &str, durations_ms: &[u64]) {
        for duration_ms in durations_ms {
            let sample = Sample {
                started_at: millis(self.sampled_ms),
                duration: millis(*duration_ms),
            };
            self.pacer.record(route, sample);
            self.sampled_ms += duration_ms;
        }
    }

    /// Records ten requests that arrive within a second, and wait for a lock of 6 s.
    fn measure_lock(&mut self) {
        for start_ms in (0..1_000).step_by(100) {
            let sample = Sample {
                started_at: millis(self.sampled_ms + start_ms),
                duration: millis(6_000 - start_ms),
            };
            self.pacer.record(BOARD, sample);
        }
        self.sampled_ms += 6_000;
    }

    /// Queues changed boards, as `adjust` describes them.
    fn signal(&mut self, count: u64, item: &'static str, adjust: impl Fn(&mut Refetch<&str>, u64)) {
        for index in 0..count {
            let mut refetch = Refetch {
                route: Route::Named(BOARD.into()),
                key: index,
                cost: millis(100),
                own_price: Duration::ZERO,
                urgency: Urgency::Change,
                origin: Origin { seq: 1, result: 1 },
                crowd: None,
                queued_at: self.now,
                item,
            };
            adjust(&mut refetch, index);
            self.pacer.push(refetch);
        }
    }

    /// Returns the next item, after the time at which it is due.
    fn next(&mut self) -> Option<(u64, Due<&'static str>)> {
        loop {
            self.now = self.now.max(self.pacer.next_due(self.budget)?);
            let turn = self
                .pacer
                .pop(self.budget, self.now, |item| *item != "closed");
            if let Some(due) = turn.and_then(|turn| turn.due) {
                return Some(((self.now - self.origin).as_millis() as u64, due));
            }
        }
    }

    /// Takes the turns that are due without a wait, and returns their number.
    fn turns_now(&mut self) -> usize {
        let next = || self.pacer.pop(self.budget, self.now, |_| true);
        std::iter::from_fn(next).take(1_000).count()
    }

    fn take(&mut self, count: usize) -> Vec<(u64, &'static str)> {
        let all = std::iter::from_fn(|| self.next()).take(count);
        all.map(|(time_ms, due)| (time_ms, due.item)).collect()
    }

    fn drain(&mut self) -> Vec<(u64, &'static str)> {
        self.take(usize::MAX)
    }

    fn wait_of(&mut self, item: &str) -> Duration {
        let mut all = std::iter::from_fn(|| self.next());
        all.find(|(_, due)| due.item == item).unwrap().1.waited
    }
}

fn unadjusted(_: &mut Refetch<&str>, _: u64) {}

fn on_route(name: &str) -> impl Fn(&mut Refetch<&str>, u64) {
    move |refetch, _| refetch.route = Route::Named(name.into())
}

fn from(seq: u64, result: u64) -> impl Fn(&mut Refetch<&str>, u64) {
    move |refetch, _| refetch.origin = Origin { seq, result }
}

fn with(urgency: Urgency) -> impl Fn(&mut Refetch<&str>, u64) {
    move |refetch, _| refetch.urgency = urgency
}

fn of_one_entry(refetch: &mut Refetch<&str>, _: u64) {
    refetch.crowd = Some(ENTRY);
}

#[test]
fn a_costly_route_stays_within_the_budget_and_lets_another_pass() {
    let mut simulation = Simulation::with_boards(100);
    simulation.measure("/inbox", &[20]);
    for item in ["board", "closed"].repeat(100) {
        simulation.signal(1, item, unadjusted);
    }
    assert_eq!(simulation.take(11), [(0, "board"); 11]);

    simulation.signal(1, "inbox", on_route("/inbox"));
    let released = simulation.drain();
    assert_eq!(released[..2], [(100, "inbox"), (120, "board")]);
    assert_eq!(released.last(), Some(&(8_920, "board")));
}

#[test]
fn a_slow_refetch_delays_only_its_own_route() {
    let mut simulation = Simulation::with_boards(6_000);
    simulation.measure("/inbox", &[5]);
    simulation.signal(2, "board", unadjusted);
    simulation.turns_now();

    simulation.signal(1, "inbox", on_route("/inbox"));
    assert_eq!(simulation.drain(), [(100, "inbox"), (5_005, "board")]);
}

#[test]
fn unknown_recordings_together_get_the_time_of_one_route() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(1_000, "board", unadjusted);
    simulation.signal(10_000, "unknown", |refetch, index| {
        refetch.route = Route::Claimed((index % 10) as u8);
    });
    let released = simulation.take(1_000);
    let boards = released.iter().filter(|(_, item)| *item == "board");
    assert_eq!(boards.count(), 500);
}

#[test]
fn requests_that_waited_for_a_lock_do_not_set_the_price() {
    let mut simulation = Simulation::new();
    simulation.measure(BOARD, &[10]);
    simulation.measure_lock();
    simulation.signal(11, "board", |refetch, _| refetch.cost = millis(6_000));
    assert_eq!(simulation.drain(), [(0, "board"); 11]);
}

#[test]
fn a_route_that_has_only_waited_is_repriced_by_its_first_refetch() {
    let mut simulation = Simulation::new();
    simulation.measure_lock();
    simulation.signal(11, "board", unadjusted);
    assert_eq!(simulation.take(2), [(0, "board"); 2]);
    simulation.measure(BOARD, &[10]);
    let progress = &mut simulation.pacer.progress;
    progress.start(100, 0, simulation.now);
    progress.finish(100, BOARD, millis(10), simulation.now);
    simulation.pacer.settle(simulation.budget);
    assert_eq!(simulation.drain().last(), Some(&(90, "board")));
}

#[test]
fn the_price_follows_a_route_that_becomes_slow() {
    let mut simulation = Simulation::new();
    simulation.measure(BOARD, &[10; 100]);
    simulation.measure(BOARD, &[2_000; 7]);
    assert_eq!(simulation.pacer.estimate(Some(BOARD)), millis(10));
    simulation.measure(BOARD, &[2_000]);
    assert_eq!(simulation.pacer.estimate(Some(BOARD)), millis(2_000));
}

#[test]
fn another_result_of_the_same_commit_passes_a_crowd() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(1_000, "crowd", from(1, 1));
    simulation.signal(1, "single", from(1, 2));
    assert_eq!(simulation.wait_of("single"), millis(0));
}

#[test]
fn a_later_commit_passes_one_that_has_changed_many_results() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(1_000, "crowd", |refetch, index| {
        refetch.origin.result = index
    });
    simulation.take(50);
    simulation.signal(1, "single", from(2, 1_000));
    assert_eq!(simulation.wait_of("single"), millis(200));
}

#[test]
fn a_result_that_changes_often_gets_no_further_turns() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(300, "crowd", |refetch, index| refetch.origin.seq = index);
    simulation.take(50);
    simulation.signal(1, "single", from(300, 2));
    assert_eq!(simulation.wait_of("single"), millis(200));
}

#[test]
fn sign_outs_precede_changes_and_those_precede_most_doubts() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(3, "d", with(Urgency::Doubt));
    simulation.signal(12, "c", with(Urgency::Change));
    simulation.signal(2, "s", with(Urgency::SignOut));
    let order = String::from_iter(simulation.drain().into_iter().map(|(_, item)| item));
    assert_eq!(order, "sscccccccccdcccdd");
}

#[test]
fn a_sign_out_waits_neither_for_a_debt_nor_for_other_routes() {
    let mut simulation = Simulation::with_boards(6_000);
    simulation.signal(2, "board", unadjusted);
    for route in 0..20 {
        simulation.signal(100, "other", on_route(&format!("/a{route}")));
    }
    simulation.wait_of("board");
    simulation.signal(1, "sign-out", with(Urgency::SignOut));
    assert_eq!(simulation.wait_of("sign-out"), millis(100));
}

#[test]
fn endless_sign_outs_do_not_stop_other_routes() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(1_000, "sign-out", with(Urgency::SignOut));
    simulation.signal(1, "inbox", on_route("/inbox"));
    assert!(simulation.wait_of("inbox") <= millis(100));
}

#[test]
fn the_viewers_of_a_cached_page_follow_its_renewal_at_the_price_of_a_hit() {
    let mut simulation = Simulation::with_boards(100);
    simulation.pacer.note_hit(ENTRY, millis(1), simulation.now);
    simulation.signal(1_000, "viewer", of_one_entry);
    assert_eq!(simulation.take(2), [(0, "viewer"), (450, "viewer")]);
    assert_eq!(simulation.turns_now(), 0);
    assert_eq!(
        simulation.pacer.sweep(simulation.now, |_| true),
        (998, millis(450))
    );

    for cost_ms in [3, 80] {
        simulation
            .pacer
            .note_hit(ENTRY, millis(cost_ms), simulation.now);
    }
    let others = Vec::from_iter(std::iter::from_fn(|| simulation.next()));
    assert!(others.iter().all(|(_, due)| !due.may_render));
    assert_eq!(
        (others.len(), others[0].0, others[997].0),
        (998, 450, 2_541)
    );
}

#[test]
fn without_a_hit_viewers_are_signalled_in_growing_waves() {
    for (urgency, pause_ms) in [(Urgency::Change, 270), (Urgency::Doubt, 1_270)] {
        let mut simulation = Simulation::with_boards(10);
        simulation.signal(9, "viewer", |refetch, _| {
            refetch.crowd = Some(ENTRY);
            refetch.urgency = urgency;
        });
        let viewers = Vec::from_iter(std::iter::from_fn(|| simulation.next()));
        assert!(viewers.iter().all(|(_, due)| due.may_render));
        let times_ms = Vec::from_iter(viewers.iter().map(|(time_ms, _)| *time_ms));
        assert_eq!(
            times_ms,
            [0, 1, 2, 2, 3, 3, 3, 3, 4].map(|wave| wave * pause_ms)
        );
    }
}

proptest! {
    #[test]
    fn every_wanted_refetch_is_signalled_once_and_within_the_budget(
        // An urgency, a commit, a result, a crowd, whether it is wanted, and what follows it.
        steps in prop::collection::vec(
            (0..3_usize, 0..3_u64, 0..5_u64, prop::option::of(0..3_u64), any::<bool>(), 0..5_u8),
            1..100,
        ),
    ) {
        let mut simulation = Simulation::with_boards(100);
        let mut released = Vec::new();
        for (urgency, seq, result, crowd, is_wanted, next) in steps.iter().copied() {
            simulation.signal(1, if is_wanted { "board" } else { "closed" }, |refetch, _| {
                refetch.urgency = [Urgency::Doubt, Urgency::Change, Urgency::SignOut][urgency];
                refetch.origin = Origin { seq, result };
                refetch.crowd = crowd;
            });
            match next {
                0 => released.extend(simulation.take(1)),
                1 => _ = simulation.pacer.sweep(simulation.now, |item| *item != "closed"),
                2 => simulation.pacer.note_hit(seq, millis(100), simulation.now),
                _ => {}
            }
        }
        released.extend(simulation.drain());

        prop_assert_eq!(released.len(), steps.iter().filter(|step| step.4).count());
        for (index, (time_ms, _)) in released.iter().enumerate() {
            prop_assert!(100 * index as u64 <= time_ms + 1_000);
        }
    }
}
