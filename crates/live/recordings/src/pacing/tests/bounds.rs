//! Other budgets, extreme prices, and what the pacer forgets.

use super::*;

#[test]
fn a_smaller_budget_stretches_refetches_but_not_turns() {
    let mut simulation = Simulation::with_boards(6_000);
    simulation.budget = 0.5;
    simulation.measure("/inbox", &[5]);
    simulation.signal(2, "board", unadjusted);
    simulation.turns_now();

    simulation.signal(1, "inbox", on_route("/inbox"));
    assert_eq!(simulation.drain(), [(100, "inbox"), (11_010, "board")]);
}

#[test]
fn even_the_smallest_budget_is_used_up() {
    let mut simulation = Simulation::with_boards(100);
    simulation.budget = 1e-9;
    simulation.signal(2, "board", unadjusted);
    assert_eq!(simulation.turns_now(), 2);
}

#[test]
fn an_idle_budget_saves_no_more_than_a_burst() {
    let mut simulation = Simulation::with_boards(100);
    simulation.now += Duration::from_hours(1);
    simulation.signal(100, "board", unadjusted);
    assert_eq!(simulation.turns_now(), 11);
}

#[test]
fn the_last_refetch_of_a_route_is_paid_in_full() {
    let mut simulation = Simulation::with_boards(6_000);
    simulation.signal(1, "board", unadjusted);
    simulation.drain();
    assert_eq!(simulation.pacer.paid_at, simulation.origin + millis(6_000));
}

#[test]
fn no_price_or_report_delays_a_refetch_for_more_than_a_minute() {
    let mut simulation = Simulation::with_boards(600_000);
    simulation.signal(2, "board", unadjusted);
    assert_eq!(simulation.drain(), [(0, "board"), (59_000, "board")]);

    for (reports, due_ms) in [(1, 59_000), (9, 60_000)] {
        let mut simulation = Simulation::with_boards(100);
        for _ in 0..reports {
            let hour = Duration::from_hours(1);
            simulation.pacer.charge(hour, 1.0, simulation.now);
        }
        simulation.signal(1, "board", unadjusted);
        assert_eq!(simulation.drain(), [(due_ms, "board")]);
    }
}

#[test]
fn a_claimed_cost_counts_for_a_second_at_most() {
    let mut simulation = Simulation::new();
    simulation.signal(3, "board", |refetch, _| refetch.cost = millis(6_000));
    assert_eq!(simulation.drain().last(), Some(&(1_000, "board")));
}

#[test]
fn a_route_that_begins_to_wait_has_saved_no_turns() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(100, "board", unadjusted);
    simulation.take(50);
    simulation.signal(100, "inbox", on_route("/inbox"));
    let released = simulation.take(10);
    let boards = released.iter().filter(|(_, item)| *item == "board");
    assert_eq!(boards.count(), 5);
}

#[test]
fn a_sweep_keeps_a_routes_time_until_nothing_waits() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(100, "board", unadjusted);
    simulation.signal(7, "closed", unadjusted);
    let sweep = |simulation: &mut Simulation| {
        let is_open = |item: &&str| *item != "closed";
        simulation.pacer.sweep(simulation.now, is_open).0
    };
    for passed in 0..10 {
        simulation.signal(1, "other", on_route("/a"));
        simulation.wait_of("other");
        assert_eq!(sweep(&mut simulation), 100 - passed);
    }
    simulation.drain();
    sweep(&mut simulation);
    assert!(simulation.pacer.accounts.is_empty());
}

#[test]
fn a_route_without_a_price_is_estimated_by_the_others() {
    let mut simulation = Simulation::with_boards(500);
    assert_eq!(simulation.pacer.estimate(Some("/new")), millis(500));
    for route in 0..2_000 {
        assert_eq!(simulation.pacer.estimate(Some(BOARD)), millis(500));
        simulation.measure(&format!("/{route}"), &[10]);
    }
    assert_eq!(simulation.pacer.estimate(Some(BOARD)), millis(10));
}

#[test]
fn requests_that_barely_overlap_confirm_a_price() {
    let mut simulation = Simulation::new();
    simulation.measure(BOARD, &[2_000]);
    simulation.sampled_ms -= 100;
    simulation.measure(BOARD, &[2_000]);
    assert_eq!(simulation.pacer.estimate(Some(BOARD)), millis(2_000));
}

#[test]
fn a_crowd_waits_five_seconds_at_most_for_its_renewal() {
    let mut simulation = Simulation::with_boards(3_000);
    simulation.signal(2, "viewer", of_one_entry);
    assert_eq!(simulation.drain(), [(0, "viewer"), (5_000, "viewer")]);
}

#[test]
fn a_hit_costs_no_more_than_a_render() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(13, "viewer", of_one_entry);
    simulation.take(1);
    simulation
        .pacer
        .note_hit(ENTRY, millis(5_000), simulation.now);
    assert_eq!(simulation.drain().last(), Some(&(200, "viewer")));
}

#[test]
fn a_crowd_is_forgotten_a_minute_after_its_last_signal() {
    let origin = Instant::now();
    let mut crowds = Crowds::new();
    let mut hits = Vec::new();
    for time_s in [0, 50, 100, 150, 210] {
        let now = origin + Duration::from_secs(time_s);
        crowds.sweep(now);
        if time_s == 100 {
            crowds.note_hit(ENTRY, millis(1));
        }
        let admission = crowds.admit(ENTRY, (), millis(1), now);
        hits.push(matches!(admission, Admission::Hit(..)));
    }
    assert_eq!(hits, [false, false, true, true, false]);
}

#[test]
fn the_viewers_of_one_crowd_too_many_are_not_held() {
    let now = Instant::now();
    let mut crowds = Crowds::new();
    let mut is_held = |key| matches!(crowds.admit(key, (), millis(1), now), Admission::Held);
    assert!(!(0..=200_000).any(&mut is_held));
    assert_eq!([is_held(199_999), is_held(200_000)], [true, false]);
}
