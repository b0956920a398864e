//! Benchmarks of the event log. `bench/README.md` describes the method of each.

pub(crate) mod append;
mod bare;
pub(crate) mod embedded;
mod http;
pub(crate) mod jetstream;
pub(crate) mod watch;
pub(crate) mod webhook;

use std::sync::LazyLock;
use std::time::Duration;

/// A JSON payload of 256 bytes.
static PAYLOAD: LazyLock<String> = LazyLock::new(|| format!(r#"{{"note":"{}"}}"#, "x".repeat(245)));

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// A permutation of the numbers below `count`, which must be a power of ten, that looks random.
fn scatter(number: u64, count: u64) -> u64 {
    const ODD_AND_NO_MULTIPLE_OF_FIVE: u128 = 0x9e37_79b9_7f4a_7c17;
    (u128::from(number) * ODD_AND_NO_MULTIPLE_OF_FIVE % u128::from(count)) as u64
}
