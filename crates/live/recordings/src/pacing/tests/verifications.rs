//! Verifications take only the budget that other refetches leave.

use super::*;
use crate::pacing::BUDGET_WAIT;

fn verify(simulation: &mut Simulation, count: u64) {
    simulation.signal(count, "verification", |refetch, _| {
        refetch.urgency = Urgency::Verification;
    });
}

#[test]
fn verifications_wait_for_all_other_refetches_and_become_overdue() {
    let mut simulation = Simulation::with_boards(100);
    verify(&mut simulation, 2);
    simulation.signal(100, "change", |_, _| {});
    let overdue_count = |simulation: &Simulation, elapsed| {
        let now = simulation.origin + elapsed;
        simulation.pacer.overdue_verifications(now).count()
    };
    let changes = simulation.take(100);
    assert!(changes.iter().all(|(_, item)| *item == "change"));
    assert_eq!(overdue_count(&simulation, BUDGET_WAIT - millis(1)), 0);
    assert_eq!(overdue_count(&simulation, BUDGET_WAIT), 2);
    assert_eq!(
        simulation.take(3),
        [(9_900, "verification"), (10_000, "verification")]
    );
}

#[test]
fn verifications_leave_most_of_the_burst_to_a_change() {
    let mut simulation = Simulation::with_boards(100);
    verify(&mut simulation, 1_000);
    assert_eq!(simulation.take(50).len(), 50);
    let now_ms = (simulation.now - simulation.origin).as_millis() as u64;
    simulation.signal(9, "change", |_, _| {});
    assert_eq!(simulation.take(9), [(now_ms, "change"); 9]);
}
