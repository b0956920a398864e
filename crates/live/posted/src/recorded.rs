//! Plans a statement of a recording. It is kept and planned again like a posted one, but has a
//! quota of its own, and no handle can name it.

use std::collections::BTreeSet;
use std::time::Duration;

use database::identity::Digest;
use database::{Catalog, TableId};
use matcher::{Query, QueryKind};
use rows::{PlanContext, tables};
use sql::{PlanError, Planner};

use crate::analysis::plan_for_connection;
use crate::statement::{Recorded, Statement};

/// How often a statement that calls the database's clock is read.
pub const CLOCK_REFRESH: Duration = Duration::from_secs(60);

/// All recorded statements share it, so that one round reads those of a page.
const LANE: &str = "recordings";

pub(super) async fn plan(
    context: PlanContext<'_>,
    statement: &Statement,
    recorded: &Recorded,
) -> Result<Query, PlanError> {
    let catalog = context.catalog.clone();
    let config = context.config.recordings.as_ref();
    let config = config.ok_or("recordings are off")?;
    let allowed = tables::allowed(&config.tables, &catalog);
    let mut declaration = Digest::new();
    let plan = match recorded {
        Recorded::Select {
            session,
            moving,
            ignored: in_route,
            streamed,
        } => {
            let mut ignored = tables::ignored(&config.ignore, &catalog);
            ignored
                .columns
                .extend(tables::ignored(in_route, &catalog).columns);
            let streamed = streamed.as_ref().map(|names| ids_of(names, &catalog));
            let recorded = sql::Recorded {
                session,
                ignored: &ignored,
                moving,
                streamed: streamed.as_ref(),
            };
            plan_for_connection(context, statement, &allowed, Some(recorded)).await?
        }
        Recorded::Relation {
            schema,
            name,
            is_unpublished,
        } => {
            let mut relations = catalog.tables.iter();
            let id = relations.position(|table| table.schema == *schema && table.name == *name);
            let id = id.ok_or_else(|| format!("{name} no longer exists"))?;
            let relation = &catalog.tables[id];
            let is_unreadable = relation.problem.is_some() && !relation.can_be_polled;
            if relation.view.is_none() && (is_unreadable || !allowed.contains(&id)) {
                return Err(PlanError::NotAllowed(id));
            }
            // With another definition, a view can have other tables, so its pages must expire.
            declaration.string(relation.view.as_deref().unwrap_or_default());
            let is_polled = relation.can_be_polled || *is_unpublished;
            Planner::new(context.database, &catalog, 0).whole_relation(id, is_polled)?
        }
    };
    let reads_clock = plan.recorded.as_ref().is_some_and(|plan| plan.reads_clock);
    // A migration can rename a column of `select *` and leave its values alone.
    for column in &plan.columns {
        declaration.string(&column.name);
    }
    // A result is scheduled once, and has no inputs unless its plan is analysed.
    declaration
        .byte(reads_clock.into())
        .byte(plan.read.is_analyzed.into());
    Ok(Query {
        refresh: reads_clock.then_some(CLOCK_REFRESH),
        declaration: declaration.finish(),
        lane: LANE.into(),
        ..Query::new(
            statement.name(),
            QueryKind::Posted,
            LANE.to_owned(),
            plan,
            catalog,
        )
    })
}

fn ids_of(names: &BTreeSet<String>, catalog: &Catalog) -> BTreeSet<TableId> {
    let is_named = |id: &TableId| names.contains(&catalog.tables[*id].sql_name());
    (0..catalog.tables.len()).filter(is_named).collect()
}
