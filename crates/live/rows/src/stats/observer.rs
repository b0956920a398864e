//! Turns the matcher's events into statistics, metrics and log lines.

use std::time::Instant;

use database::{Error, TableId};
use matcher::{Event, Observer, Query, Role, Unlisted};
use sql::Template;
use tracing::{debug, warn};

use super::old_values::explain_unlisted;
use super::recorder::{Example, Recorder};
use crate::fault::{self, redact};

const REPAIR_ADVICE: &str = "unless a write has bypassed the database's log or triggers, check \
    that the query's LIMITs and aggregates have a complete ORDER BY and that its IMMUTABLE \
    functions read no table, and otherwise report this as a bug";

/// Logs that a sampling check has found a difference in a result of `query`.
pub fn warn_of_repair(query: &Query, title: Option<&str>, advice: &str) {
    warn!(
        name = query.name,
        title, "repaired a result that differed from the database; {advice}"
    );
}

impl Observer for Recorder {
    fn observe(&self, event: Event<'_>) {
        let metrics = &self.metrics;
        match event {
            Event::Added(role) => {
                metrics.results.inc_by((role == Role::Direct).into());
                self.add_result(role);
            }
            Event::Removed(role) => {
                metrics.results.dec_by((role == Role::Direct).into());
                self.remove_result(role);
            }
            Event::Subscribed => self.add_subscriber(),
            Event::Unsubscribed => self.remove_subscriber(),
            Event::MadeStale {
                table,
                role,
                count,
                now,
            } => self.record_commit(table, count, role, now),
            Event::RoundEnded {
                query,
                inputs,
                count,
                elapsed,
                listing_time,
                now,
            } => {
                let elapsed = elapsed.saturating_sub(listing_time);
                self.record_listing(listing_time);
                self.record_time(&query.plan.select.sql, count, elapsed, now);
                if let Some(inputs) = inputs {
                    self.offer_example(Example::new(query, inputs, elapsed / count as u32, now));
                }
            }
            Event::Read {
                has_changed,
                table,
                lag,
            } => {
                metrics.reads.inc();
                self.record_read(has_changed, table, lag);
            }
            Event::LagChanged { from, to, .. } => self.record_lag_change(from, to),
            Event::Checked => _ = metrics.checks.inc(),
            Event::Repaired(query) => {
                metrics.repairs.inc();
                warn_of_repair(query, self.title_of(query).as_deref(), REPAIR_ADVICE);
            }
            Event::Overflowed => _ = metrics.overflows.inc(),
            Event::Unlisted {
                query,
                table,
                cause,
            } => self.report_unlisted(query, table, cause),
            Event::TraceFailed {
                query,
                error,
                template,
            } => self.report_trace_failure(query, error, template),
            Event::Untraced => _ = metrics.untraced.inc(),
            Event::Failed {
                query,
                error,
                template,
                now,
            } => self.report_failure(query, error, template, now),
        }
    }
}

impl Recorder {
    fn report_unlisted(&self, query: &Query, table: TableId, cause: Unlisted) {
        let table = &query.catalog.tables[table];
        let text = explain_unlisted(table, query.catalog.dialect, cause);
        if self.record_unlisted(table, &text) {
            let title = self.title_of(query);
            warn!(
                query = self.name(),
                title = title.as_deref(),
                "large read set: {text}"
            );
        }
    }

    fn report_trace_failure(&self, query: &Query, error: &Error, template: &Template) {
        let error = redact(error, &[&template.sql]);
        debug!(
            name = query.name,
            title = self.title_of(query).as_deref(),
            error,
            "reading a result again without a trace"
        );
    }

    fn report_failure(
        &self,
        query: &Query,
        error: &Error,
        template: Option<&Template>,
        now: Instant,
    ) {
        self.metrics.failures.inc();
        self.record_failure(error);
        if self.should_log(error, now) {
            let title = self.title_of(query);
            fault::log_read(query, error, title.as_deref(), template.as_slice());
        }
    }
}
