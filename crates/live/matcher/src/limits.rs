//! The limits of live queries.

use std::time::Duration;

/// The limits of live queries.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Rows in one result.
    pub result_rows: usize,
    /// Distinct results on this server.
    pub results: usize,
    /// Distinct posted statements on this server.
    pub statements: usize,
    /// Recordings that this server follows.
    pub recordings: usize,
    /// Distinct shapes on this server.
    pub shapes: usize,
    /// Rows in one shape.
    pub shape_rows: usize,
    /// The size of one shape, by [`database::Value::bytes`].
    pub shape_bytes: usize,
    /// Subscriptions of one user.
    pub per_user: usize,
    /// Subscriptions of one tenant.
    pub per_tenant: usize,
    /// How long a small result without subscribers is kept up to date.
    pub linger: Duration,
    /// How long a request waits for its turn to read.
    pub request_timeout: Duration,
    /// How long the database stays connected without a subscriber or request, if not for ever.
    pub sleep_after: Option<Duration>,
    /// A round of reads that takes this long is logged as slow.
    pub slow_read: Duration,
    /// The seconds of reading per second. Without it, only polling has a budget.
    pub read_budget: Option<f64>,
    /// The time within which the sampling check reads every result, if the budget allows.
    pub check_interval: Duration,
    /// The limits that the database engine applies.
    pub database: database::Options,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            result_rows: 50_000,
            results: 200_000,
            statements: 2_000,
            recordings: 100_000,
            shapes: 50_000,
            shape_rows: 500_000,
            shape_bytes: 128 << 20,
            per_user: 1_024,
            per_tenant: 65_536,
            linger: Duration::from_secs(15),
            request_timeout: Duration::from_secs(10),
            sleep_after: None,
            slow_read: Duration::from_millis(250),
            read_budget: None,
            check_interval: Duration::from_mins(5),
            database: database::Options::default(),
        }
    }
}

/// A threshold that is lower in this crate's tests, so that the simulator's few rows reach it.
pub(crate) const fn lowered_in_tests(value: usize, in_tests: usize) -> usize {
    if cfg!(test) { in_tests } else { value }
}
