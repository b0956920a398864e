//! Reports a change stream that is late or behind, and a sampling check that is late.

use database::Health;
use tracing::{info, warn};

use crate::state::Core;

/// Logs when the cause of polling differs from the one that was `logged` last.
pub(crate) fn report(core: &Core, health: &Health, logged: &mut Option<String>) {
    core.metrics.stream_lag.set(health.lag.as_secs_f64());
    if *logged == health.polling_cause {
        return;
    }
    logged.clone_from(&health.polling_cause);
    match warning(core, health) {
        Some(warning) => warn!("{warning}"),
        None if core.status.borrow().is_following() => {
            info!("the change stream has caught up, so polling has ended");
        }
        None => {}
    }
}

/// Why results are polled that should be streamed, and how far the stream is behind.
pub(crate) fn warning(core: &Core, health: &Health) -> Option<String> {
    let cause = health.polling_cause.as_ref()?;
    let interval = core.limits.database.poll_interval.as_secs_f64();
    let lag = match health.lag.as_secs() {
        0 => String::new(),
        seconds => format!(" ({seconds} s so far)"),
    };
    Some(format!(
        "{cause}{lag}; meanwhile, results are polled every {interval} s"
    ))
}

/// How late the sampling check was at the last sweep, if it misses `database.check_interval`.
pub(crate) fn check_warning(core: &Core) -> Option<String> {
    let bound = core.metrics.check_bound.get();
    let interval = core.limits.check_interval.as_secs_f64();
    (bound > interval).then(|| {
        format!(
            "a result can lack a write that the database has not reported for {} s or more, \
             although `database.check_interval` is {interval} s; raise `database.read_budget` \
             or `database.connections`, make the queries cheaper, or accept a longer interval",
            bound.ceil()
        )
    })
}
