//! Spares the read sets that rule out an invalidation's [patterns](database::Commit::patterns).
//!
//! Deleting project 3 cascades to rows of `issues`, of which only `project = 3` is known:
//!
//! | a result reads | effect |
//! |---|---|
//! | `issues where project = 4` | none |
//! | the issues of one team's projects | none, unless it has the join value `issues.project = 3` |
//! | `issues where assignee = 20` | it is read and traced again, as after any invalidation |

use database::{Row, TableId, Value};
use sql::{Link, Path};

use super::index::tuple_term;
use super::read_set::ReadSet;
use super::store::Role;

impl ReadSet {
    /// True if none of its rows of `table` can match one of `patterns`. Without any, all rows can.
    pub(crate) fn rules_out(&self, table: TableId, patterns: &[Row]) -> bool {
        let reaches = self.plan.reaches.iter().enumerate();
        let mut own = reaches.filter(|(_, reach)| reach.id == table && !reach.is_ignored);
        // Otherwise the store can lack join values that the key filter still relies on.
        self.is_clean()
            && !patterns.is_empty()
            && !own.any(|(index, _)| patterns.iter().any(|row| self.may_reach(index, row)))
    }

    /// It disregards the boundary of a LIMIT, because the store can have rows beyond that.
    fn may_reach(&self, index: usize, pattern: &[Value]) -> bool {
        let reach = &self.plan.reaches[index];
        let may_lead_there = |(number, path): (usize, &Path)| {
            let may_join = |link: &Link| {
                let values = link.values(pattern);
                let term = tuple_term(reach.id, &link.columns, &values);
                let mut parents = self.store.find(term, Role::join(index, number));
                !values.contains(&Value::Null)
                    && (values.contains(&Value::Unchanged) || parents.next().is_some())
            };
            path.filter.may_match(pattern, self.bindings())
                && self.usable(path.link.as_ref()).is_none_or(may_join)
        };
        reach.paths.iter().enumerate().any(may_lead_there)
    }
}
