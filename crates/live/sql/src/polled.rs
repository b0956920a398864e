//! Accepts or refuses the relations whose changes cannot be streamed, such as materialized views.
//!
//! Polling is never a surprise: a query asks for it with `refresh`, and a server with
//! `capture = "poll"`. Only a recorded statement, which has no options, is polled without either.

use database::{CaptureMode, Error, Table, TableId};

use crate::audit::Audit;
use crate::error::PlanError;
use crate::planner::Planner;

impl Planner<'_> {
    /// Adds the names of the audited relations, and finds those to poll. The error has a line for
    /// each one that can be neither streamed nor polled.
    pub(crate) fn check_relations(&self, audit: &mut Audit) -> Result<(), PlanError> {
        let mut refusals = Vec::new();
        for &id in audit.tables.union(&audit.policy_tables) {
            let table = &self.catalog.tables[id];
            // The catalog was read while this view was locked.
            if table.view.as_deref() == Some("") {
                return Err(PlanError::Database(Error::Locked));
            }
            audit.names.insert(table.name.to_ascii_lowercase());
            if let Some(problem) = &table.problem
                && !(table.can_be_polled && self.may_poll())
            {
                refusals.push(self.refusal(table, problem));
            } else if table.problem.is_some() || self.is_unpublished(id) {
                audit.polled.insert(id);
            }
        }
        if refusals.is_empty() {
            Ok(())
        } else {
            Err(refusals.join("\n").into())
        }
    }

    fn may_poll(&self) -> bool {
        let options = &self.options;
        options.follows_clock || options.recorded.is_some() || options.capture == CaptureMode::Poll
    }

    fn is_unpublished(&self, id: TableId) -> bool {
        let streamed = self.options.recorded.and_then(|recorded| recorded.streamed);
        self.catalog.tables[id].view.is_none() && streamed.is_some_and(|ids| !ids.contains(&id))
    }

    /// The fix of the `problem` stays at the end, because it can be SQL to copy.
    fn refusal(&self, table: &Table, problem: &str) -> String {
        let subject = format!("`{}` cannot be kept live", table.name);
        let Some((cause, fix)) = problem.split_once("; ").filter(|_| table.can_be_polled) else {
            return format!("{subject}: {problem}");
        };
        let polling = if self.options.lacks_refresh_key {
            "set `database.capture = \"poll\"` to poll all tables"
        } else {
            "set the query's `refresh`, as in \"5s\", to poll it"
        };
        format!("{subject}: {cause}; {polling}, or {fix}")
    }
}
