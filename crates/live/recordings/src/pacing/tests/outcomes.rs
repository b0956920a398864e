//! Pages that respond to their signals, with a budget of 2 and a round trip of 100 ms.

use super::*;

const ROUND_TRIP_MS: u64 = 100;

/// Added to the key of a recording for that of its refetch.
const REFETCH: u64 = 1_000_000;

#[derive(Clone, Copy)]
enum Tab {
    Refetches { duration_ms: u64 },
    Declines,
    Silent,
}

struct Run {
    current_after_ms: u64,
    running_max: usize,
}

/// Signals `tabs`, of a route that usually takes 20 ms.
fn run(own_price_ms: u64, tabs: &[Tab]) -> Run {
    let mut simulation = Simulation::with_boards(20);
    simulation.signal(tabs.len() as u64, "board", |refetch, _| {
        refetch.own_price = millis(own_price_ms);
    });
    let pacer = &mut simulation.pacer;
    let mut unsignalled = (0..).zip(tabs).peekable();
    let mut signalled = Vec::new();
    let mut run = Run {
        current_after_ms: 0,
        running_max: 0,
    };
    for time_ms in (0..).step_by(10) {
        let now = simulation.origin + millis(time_ms);
        let mut running = 0;
        signalled.retain(|&(key, tab, start_ms)| {
            match tab {
                _ if time_ms < start_ms => return true,
                Tab::Refetches { duration_ms } if time_ms < start_ms + duration_ms => {
                    pacer.progress.start(REFETCH + key, key, now);
                    running += 1;
                    return true;
                }
                Tab::Refetches { duration_ms } => {
                    pacer
                        .progress
                        .finish(REFETCH + key, BOARD, millis(duration_ms), now);
                    run.current_after_ms = time_ms;
                }
                Tab::Declines => pacer.progress.report(key, Outcome::Declined, now),
                Tab::Silent => {}
            }
            false
        });
        run.running_max = run.running_max.max(running);
        if time_ms % 1_000 == 0 {
            pacer.sweep(now, |_| true);
        }
        pacer.settle(2.0);
        while let Some(turn) = pacer.pop(2.0, now, |_| true) {
            let next = turn.due.and_then(|_| unsignalled.next());
            signalled.extend(next.map(|(key, tab)| (key, *tab, time_ms + ROUND_TRIP_MS)));
        }
        if signalled.is_empty() && unsignalled.peek().is_none() {
            break;
        }
    }
    run
}

#[test]
fn the_slow_pages_of_a_quick_route_occupy_three_workers() {
    let run = run(2_000, &[Tab::Refetches { duration_ms: 2_000 }; 30]);
    assert!(run.running_max <= 3, "{}", run.running_max);
    assert!(run.current_after_ms <= 31_000, "{}", run.current_after_ms);
}

#[test]
fn hidden_tabs_cost_nothing_if_they_say_so_and_otherwise_their_price() {
    let visible = Tab::Refetches { duration_ms: 20 };
    let time_with = |hidden| {
        let tabs = (0..1_000).map(|index| if index % 10 < 7 { hidden } else { visible });
        run(20, &Vec::from_iter(tabs)).current_after_ms
    };
    let all_visible = time_with(visible);
    assert!(all_visible <= 10_000, "{all_visible}");
    assert!(10 * time_with(Tab::Declines) <= 4 * all_visible);
    assert!(time_with(Tab::Silent) <= all_visible + ROUND_TRIP_MS);
}

#[test]
fn first_views_that_waited_for_a_lock_are_refunded() {
    let run = run(6_000, &[Tab::Refetches { duration_ms: 20 }; 10]);
    assert_eq!(run.current_after_ms, 10 * (ROUND_TRIP_MS + 20));
}

#[test]
fn every_attempt_has_one_outcome() {
    let mut simulation = Simulation::with_boards(100);
    simulation.signal(4, "board", unadjusted);
    simulation.drain();
    let at = |seconds| simulation.origin + Duration::from_secs(seconds);
    let progress = &mut simulation.pacer.progress;
    progress.start(REFETCH, 0, at(0));
    for _ in 0..2 {
        progress.report(1, Outcome::Declined, at(1));
        progress.report(2, Outcome::Failed, at(1));
        progress.report(99, Outcome::Failed, at(1));
    }
    progress.start(REFETCH + 2, 2, at(2));
    progress.finish(REFETCH + 2, BOARD, millis(60), at(3));
    assert_eq!(progress.previous_duration(REFETCH + 2), Some(millis(100)));
    for seconds in [30, 120, 240] {
        progress.sweep(at(seconds));
    }

    let events = Vec::from_iter(progress.events.drain(..).map(|(_, event)| event));
    let expected = [
        Event::Refund(millis(100)),
        Event::Ended(Outcome::Declined),
        Event::Ended(Outcome::Failed),
        Event::Charge(millis(100)),
        Event::Refund(millis(40)),
        Event::Lag(millis(3_000)),
        Event::Ended(Outcome::Refetched),
        Event::Ended(Outcome::Failed),
        Event::Ended(Outcome::Unanswered),
    ];
    assert_eq!(events, expected);
    assert_eq!(progress.running_count(&Route::Named(BOARD.into())), 0);
}
