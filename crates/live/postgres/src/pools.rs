//! The settings of the pools for reads and for our own queries.

use std::sync::Arc;

use database::Options;

use crate::client::address::Address;
use crate::client::pool::Pool;

/// The stream ignores row-level security, so a read that it would filter must fail. A read that
/// waited for a lock would keep its connection from the queries on other tables.
const READ_SETTINGS: &[(&str, &str)] = &[("row_security", "off"), ("lock_timeout", "10ms")];

/// Planning the monitor's catalog queries costs more than running them. The catalogs are in memory,
/// where index scans are cheaper than the planner assumes.
pub(crate) const CONTROL_SETTINGS: &[(&str, &str)] = &[
    ("plan_cache_mode", "force_generic_plan"),
    ("random_page_cost", "1"),
];

pub(crate) fn read_pool(address: &Address, options: Options, control: &Arc<Pool>) -> Pool {
    let pool = Pool::new(address, options, READ_SETTINGS);
    pool.with_sessions().with_preemption(control.clone())
}
