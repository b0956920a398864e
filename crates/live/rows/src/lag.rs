//! Reports a change stream that is late or behind, and a sampling check that is late.

use database::{CaptureMode, Health};
use tracing::{info, warn};

use crate::service::Rows;
use crate::shared::Shared;

impl Rows {
    /// The value of `database.capture` that is in effect.
    pub fn capture_name(&self) -> &'static str {
        match self.0.limits.database.capture {
            CaptureMode::Stream => "stream",
            CaptureMode::Poll => "poll",
        }
    }

    /// Why results are polled that should be streamed, and how far the stream is behind.
    pub fn lag_warning(&self) -> Option<String> {
        warning(&self.0, &self.0.database.health())
    }

    /// How late the sampling check was at the last sweep, if it misses `database.check_interval`.
    pub fn check_warning(&self) -> Option<String> {
        let bound = self.0.metrics.check_bound.get();
        let interval = self.0.limits.check_interval.as_secs_f64();
        (bound > interval).then(|| {
            format!(
                "a result can lack a write that the database has not reported for {} s or more, \
                 although `database.check_interval` is {interval} s; raise `database.read_budget` \
                 or `database.connections`, make the queries cheaper, or accept a longer interval",
                bound.ceil()
            )
        })
    }
}

/// Logs when the cause of polling differs from the one that was `logged` last.
pub(crate) fn report(shared: &Shared, health: &Health, logged: &mut Option<String>) {
    shared.metrics.stream_lag.set(health.lag.as_secs_f64());
    if *logged == health.polling_cause {
        return;
    }
    logged.clone_from(&health.polling_cause);
    match warning(shared, health) {
        Some(warning) => warn!("{warning}"),
        None if shared.status.borrow().is_following() => {
            info!("the change stream has caught up, so polling has ended");
        }
        None => {}
    }
}

fn warning(shared: &Shared, health: &Health) -> Option<String> {
    let cause = health.polling_cause.as_ref()?;
    let interval = shared.limits.database.poll_interval.as_secs_f64();
    let lag = match health.lag.as_secs() {
        0 => String::new(),
        seconds => format!(" ({seconds} s so far)"),
    };
    Some(format!(
        "{cause}{lag}; meanwhile, results are polled every {interval} s"
    ))
}
