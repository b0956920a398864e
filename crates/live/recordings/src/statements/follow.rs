//! Follows one group of statements by its plan or, failing that, by its tables.

use std::collections::BTreeSet;
use std::sync::Arc;

use database::{Catalog, Error, Row, TableId};
use matcher::Query;
use posted::Recorded;
use posted::Statement;
use rows::fault::redact;
use rows::{fault, planning};
use serde_json::Value as Json;
use source::{Code, Fault};
use sql::{Advice, StatementKind};

use super::Precision;
use super::Resolver;
use super::groups::{Group, Source};
use super::scope::{Relations, Scope, Subject};
use super::session::Target;

/// The results of one form in one recording. Each costs a read and memory, unlike a table.
const EXECUTIONS_MAX: usize = 200;

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) results: Vec<(Arc<Query>, Vec<Row>)>,
    /// The relations to follow as a whole.
    pub(super) whole: BTreeSet<TableId>,
    pub(super) findings: Vec<(Precision, Advice)>,
}

/// `reads` are the group's relations, which the stream covers as far as it can.
pub(super) async fn follow(
    resolver: &Arc<Resolver>,
    scope: &Scope,
    group: &Group,
    reads: &Relations,
) -> Result<Outcome, Fault> {
    let mut outcome = Outcome::default();
    let target = group.session.target;
    if target == Target::Other {
        let mut names = group.outline.reads.iter();
        if names.any(|name| !name.is_system()) {
            outcome.add_gaps(target.advice(resolver.core.database().name()));
        }
        return Ok(outcome);
    }
    if is_silent(scope, group, reads) {
        return Ok(outcome);
    }
    let mut obstacles = scope
        .tables(reads)
        .into_iter()
        .filter_map(|id| scope.obstacle(id));
    let hidden = hidden_reads(scope, group, reads);
    // Only a plan reveals the tables of a function that is wrongly declared IMMUTABLE.
    let is_defined = |name: &String| scope.catalog.definitions.contains_key(name);
    let may_read_more = hidden.is_some() || group.outline.calls.iter().any(is_defined);
    let reason = match (&group.source, obstacles.next()) {
        (Source::Named(_), _) => None,
        (_, Some(obstacle)) => Some(obstacle),
        (Source::Unplannable(advice), None) => Some(advice.clone()),
        (Source::Form(_, executions), None) if executions.is_empty() && !may_read_more => {
            Some(without_values())
        }
        (Source::Form(statement, executions), None) => {
            match plan_form(resolver, scope, group, statement, reads, may_read_more).await? {
                Ok(query) => {
                    outcome.add_polled(scope, &query.catalog, &query.plan.audit.polled);
                    outcome.add_plan(&query, executions);
                    outcome.add_gaps(target.advice(resolver.core.database().name()));
                    return Ok(outcome);
                }
                Err(advice) => Some(advice),
            }
        }
    };
    outcome.add_gaps(hidden.into_iter().chain(reads.unknown_advice()));
    outcome.add_tables(scope, reads, reason);
    if !outcome.whole.is_empty() {
        outcome.add_gaps(target.advice(resolver.core.database().name()));
    }
    Ok(outcome)
}

/// The query that stands for all rows of a table, or for the definition of a view.
pub(super) async fn follow_relation(
    resolver: &Arc<Resolver>,
    scope: &Scope,
    id: TableId,
) -> Result<Result<Arc<Query>, Advice>, Fault> {
    // A plan can be for a newer catalog than the scope.
    let relation = scope
        .catalog
        .tables
        .get(id)
        .ok_or_else(fault::unavailable)?;
    let statement = Statement {
        recorded: Some(Recorded::Relation {
            schema: relation.schema.clone(),
            name: relation.name.clone(),
            is_unpublished: scope.publication_refusal(id).is_some(),
        }),
        ..Statement::default()
    };
    let outcome = plan(resolver, scope, statement.into(), &relation.name).await?;
    Ok(outcome.map_err(|advice| Advice {
        cause: format!(
            "`{}` cannot be captured, because {}",
            relation.name, advice.cause
        ),
        ..advice
    }))
}

impl Outcome {
    fn add_plan(&mut self, query: &Arc<Query>, executions: &[Vec<Json>]) {
        let plan = &query.plan;
        let Some(recorded) = &plan.recorded else {
            return;
        };
        self.add_gaps(recorded.gap.clone());
        if plan.tables().next().is_none() {
            return;
        }
        let inputs = executions.iter().map(|params| plan.recorded_inputs(params));
        let reason = match inputs.collect::<Option<BTreeSet<_>>>() {
            _ if executions.is_empty() => without_values(),
            None => Advice::new(
                "one of its values does not fit the type of its placeholder",
                "cast the placeholder, or send the value as the driver does",
            ),
            Some(inputs) if inputs.len() > EXECUTIONS_MAX => Advice::new(
                format!("the request ran it with more than {EXECUTIONS_MAX} different values"),
                "load those rows with one statement",
            ),
            Some(inputs) => {
                self.results
                    .extend(inputs.into_iter().map(|inputs| (query.clone(), inputs)));
                let precision = if plan.read.is_analyzed {
                    Precision::Touch
                } else {
                    Precision::Tables
                };
                let coarseness = recorded
                    .coarseness
                    .clone()
                    .filter(|_| recorded.gap.is_none());
                return self
                    .findings
                    .extend(coarseness.map(|advice| (precision, advice)));
            }
        };
        let relations = query.catalog.tables.iter().enumerate();
        let views = relations.filter(|(_, relation)| {
            relation.view.is_some()
                && plan
                    .audit
                    .names
                    .contains(&relation.name.to_ascii_lowercase())
        });
        self.whole
            .extend(plan.tables().chain(views.map(|(id, _)| id)));
        self.findings.push((Precision::Tables, reason));
    }

    /// Follows what it can of `reads`, and reports the rest. Otherwise it reports `reason`.
    fn add_tables(&mut self, scope: &Scope, reads: &Relations, reason: Option<Advice>) {
        let mut tables = scope.tables(reads);
        tables.retain(|id| !scope.is_ignored(*id));
        self.add_gaps(tables.iter().filter_map(|id| scope.obstacle(*id)));
        self.whole
            .extend(reads.ids.iter().filter(|id| scope.is_followed(**id)));
        if self.findings.is_empty() && !tables.is_empty() {
            self.findings
                .extend(reason.map(|advice| (Precision::Tables, advice)));
        }
        let mut polled = self.whole.clone();
        polled.retain(|id| {
            scope.catalog.tables[*id].can_be_polled || scope.publication_refusal(*id).is_some()
        });
        self.add_polled(scope, &scope.catalog, &polled);
    }

    fn add_polled(&mut self, scope: &Scope, catalog: &Catalog, polled: &BTreeSet<TableId>) {
        for &id in polled {
            let table = &catalog.tables[id];
            let problem = table.problem.as_deref().map(Advice::of_problem);
            let reason = problem.or_else(|| scope.publication_refusal(id));
            let Advice { cause, fix } = reason.unwrap_or_else(|| {
                Advice::new(
                    "one of its tables cannot be captured",
                    "run the script of `tidings doctor`",
                )
            });
            let advice = Advice::new(
                format!("it is polled, because {cause}"),
                format!("to have changes arrive at once, {fix}"),
            );
            self.findings.push((Precision::Polled, advice));
        }
    }

    fn add_gaps(&mut self, gaps: impl IntoIterator<Item = Advice>) {
        let findings = gaps
            .into_iter()
            .map(|advice| (Precision::Unfollowed, advice));
        self.findings.extend(findings);
    }
}

/// True if it returns nothing that counts: it is a write, a catalog lookup, or the like.
fn is_silent(scope: &Scope, group: &Group, reads: &Relations) -> bool {
    let outline = &group.outline;
    // The function of `select report()` can be newer than our catalog, so the database is asked.
    let is_call = outline.reads.is_empty()
        && !outline.calls.is_empty()
        && matches!(group.source, Source::Form(..));
    scope
        .tables(reads)
        .into_iter()
        .all(|id| scope.is_ignored(id))
        && reads.unknown.is_none()
        && reads.function.is_none()
        && outline.kind != StatementKind::Procedure
        && !is_call
}

/// Why it may read further tables than its text names.
fn hidden_reads(scope: &Scope, group: &Group, reads: &Relations) -> Option<Advice> {
    if group.outline.kind == StatementKind::Procedure {
        let fix = "name those that it reads with the recorder's `follow`";
        return Some(Advice::new("it runs code whose tables are unknown", fix));
    }
    if let Some(function) = &reads.function {
        return Some(Advice::of_opaque_function(function, scope.catalog.dialect));
    }
    let catalog = &scope.catalog;
    let mut tables = reads.ids.iter().map(|id| &catalog.tables[*id]);
    let secured = tables.find(|table| table.has_row_security)?;
    let is_filtered =
        group.session.may_have_other_role(catalog) && !matches!(group.source, Source::Named(_));
    is_filtered.then(|| {
        Advice::new(
            format!(
                "it has no plan, so the tables of the row policies of `{}` are unknown",
                secured.name
            ),
            "name them with the recorder's `follow`",
        )
    })
}

/// Plans the `statement` of a group. If the database refuses to stream a table, it is planned with
/// the list of those that are streamed. Only a failed plan reveals that for a table that its text
/// does not name, which is possible if it `may_read_more`.
async fn plan_form(
    resolver: &Arc<Resolver>,
    scope: &Scope,
    group: &Group,
    statement: &Arc<Statement>,
    reads: &Relations,
    may_read_more: bool,
) -> Result<Result<Arc<Query>, Advice>, Fault> {
    let public_sql = &group.outline.redacted;
    let is_published = |id: &&TableId| scope.publication_refusal(**id).is_none();
    let published = Vec::from_iter(reads.ids.iter().filter(is_published));
    if published.len() == reads.ids.len() {
        let outcome = plan(resolver, scope, statement.clone(), public_sql).await?;
        if outcome.is_ok() || !may_read_more {
            return Ok(outcome);
        }
    }
    let mut statement = Statement::clone(statement);
    if let Some(Recorded::Select { streamed, .. }) = &mut statement.recorded {
        let name = |id: &TableId| scope.catalog.tables[*id].sql_name();
        *streamed = Some(published.into_iter().map(name).collect());
    }
    plan(resolver, scope, statement.into(), public_sql).await
}

/// Returns the plan, or why there is none. `public_sql` has the names that the reason may quote.
async fn plan(
    resolver: &Arc<Resolver>,
    scope: &Scope,
    statement: Arc<Statement>,
    public_sql: &str,
) -> Result<Result<Arc<Query>, Advice>, Fault> {
    let subject = Subject::Statement(statement.name());
    if let Some(advice) = scope.refusal(&subject) {
        return Ok(Err(advice));
    }
    let fault = match planning::plan(&resolver.core, statement).await {
        Ok(query) => return Ok(Ok(query)),
        Err(fault) if fault.retry_after.is_some() => return Err(fault),
        Err(fault) => fault,
    };
    let advice = if fault.code == Code::SubscriptionLimit {
        let limit = resolver.core.limits().statements;
        let cause = format!("recordings already use {limit} distinct statements");
        Advice::new(cause, "raise `limits.queries.statements`")
    } else {
        let detail = fault
            .detail
            .unwrap_or_else(|| fault.code.message().to_owned());
        let message = detail.trim_start_matches("sql: ").split("; ").next();
        let error = Error::Sql(message.unwrap_or_default().to_owned());
        let cause = format!("Tidings cannot plan it ({})", redact(&error, &[public_sql]));
        Advice::new(
            cause,
            "check that the role of Tidings can run it, or simplify it",
        )
    };
    scope.refuse(subject, advice.clone());
    Ok(Err(advice))
}

fn without_values() -> Advice {
    Advice::new(
        "the recorder has sent it without its values",
        "run it less often in one request, with values that JSON can express",
    )
}
