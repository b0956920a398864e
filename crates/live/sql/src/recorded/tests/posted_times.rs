//! Which times in a posted statement move with the clock.

use super::*;

#[test]
fn a_posted_time_moves_if_it_can_come_from_the_clock_or_the_calendar() {
    let now: Timestamp = "2026-01-09T12:00:03Z".parse().unwrap();
    for (operator, value, is_moving) in [
        (">", json!("2026-01-02 12:00:01.250"), true),
        ("<", json!(1_767_960_003), true),
        (">", json!("2025-12-10"), true),
        (">=", json!("2026-01-09T00:00:00+09:00"), true),
        ("=", json!("2026-01-09"), true),
        ("=", json!("2026-01-08"), true),
        ("=", json!("2026-01-02"), false),
        ("=", json!("2026-01-09 12:00:03"), false),
        (">", json!("2026-01-05 09:41:27"), false),
        (">", json!("2025-06-01"), false),
        (">", json!(60), false),
    ] {
        let sql = format!("select from t where at {operator} $1");
        let params = [value];
        let found = MovingBounds::default().has_moving_time(&sql, Dialect::Postgres, &params, now);
        assert_eq!(found, is_moving, "{sql} {params:?}");
    }
}
