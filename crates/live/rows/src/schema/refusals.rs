//! Refuses the declarations that would disclose more than their authors have stated.
//!
//! Each function returns every refusal of one declaration, and each message has the line that
//! allows it. They run on every plan, so they also disable what a migration has made unsafe.

use std::collections::BTreeSet;

use database::{Catalog, TableId};
use sql::{Exposure, MutationPlan, PlanError, QueryPlan};

use crate::config::{EntitySpec, MutationSpec, QuerySpec};
use crate::secret_columns::SecretColumns;

pub(super) fn of_query(spec: &QuerySpec, plan: &QueryPlan, catalog: &Catalog) -> Vec<PlanError> {
    let is_bypass_allowed = spec.bypass_row_security || plan.inputs.role().is_some();
    let bypassed = secured_tables(&plan.source_tables, catalog).filter(|_| !is_bypass_allowed);
    let bypass = bypassed.map(|tables| {
        format!(
            "it would bypass the row-level security of {tables}; add `row_security = \"ROLE\"` to \
             apply it, or `bypass_row_security = true` if the query's own policy is enough"
        )
    });
    let secrets = SecretColumns::find(&plan.exposure.names, &spec.allow_columns);
    let secrets =
        secrets.map(|found| format!("{found}; select other columns, or add {}", found.line()));
    refusals("sql", [wildcard(&[&plan.exposure]), secrets, bypass])
}

pub(super) fn of_mutation(
    spec: &MutationSpec,
    plan: &MutationPlan,
    catalog: &Catalog,
) -> Vec<PlanError> {
    let bypassed = secured_tables(&plan.tables, catalog).filter(|_| !spec.bypass_row_security);
    let bypass = bypassed.map(|tables| {
        format!(
            "it would bypass the row-level security of {tables}; restrict the rows in its SQL, \
             and add `bypass_row_security = true`"
        )
    });
    let returned = plan.steps.iter().flat_map(|step| &step.returning);
    let exposures = Vec::from_iter(returned.map(|returning| &returning.exposure));
    let names = exposures.iter().flat_map(|exposure| &exposure.names);
    let secrets = SecretColumns::find(names, &spec.allow_columns).map(|found| {
        format!(
            "{found}; end the statement with RETURNING and other columns, or add {}",
            found.line()
        )
    });
    refusals("sql", [wildcard(&exposures), secrets, bypass])
}

/// For a shape or a channel's records, which `key` declares. `spec` is that of the entity `name`.
pub(super) fn of_entity(
    key: &'static str,
    name: &str,
    spec: Option<&EntitySpec>,
    plan: &QueryPlan,
    catalog: &Catalog,
) -> Vec<PlanError> {
    let is_bypass_allowed = spec.is_some_and(|spec| spec.bypass_row_security);
    let bypassed = secured_tables(&plan.source_tables, catalog).filter(|_| !is_bypass_allowed);
    let bypass = bypassed.map(|tables| {
        format!(
            "it would bypass the row-level security of {tables}; if its own policy is enough, add \
             `bypass_row_security = true` to [entities.{name}]"
        )
    });
    let allowed = spec.map_or(&[][..], |spec| &spec.allow_columns);
    let secrets = SecretColumns::find(&plan.exposure.names, allowed).map(|found| {
        format!(
            "{found}; in [entities.{name}], list other `columns`, or add {}",
            found.line()
        )
    });
    refusals(key, [secrets, bypass])
}

/// For a declaration that hides a key, on a server that has no secret for that.
pub(super) fn of_hidden_key() -> PlanError {
    PlanError::malformed(
        "a primary key that is not among the columns is sent as a digest, for which a cluster \
         needs `database.key_secret`; add the key to the columns, or set that to the output of \
         `openssl rand -hex 32`, the same on every node",
    )
}

fn wildcard(exposures: &[&Exposure]) -> Option<String> {
    let lists = exposures.iter().map(|exposure| &exposure.wildcard_columns);
    let lists = lists.filter(|columns| !columns.is_empty());
    let lists = Vec::from_iter(lists.map(|columns| columns.join(", ")));
    (!lists.is_empty()).then(|| {
        format!(
            "`*`, or a whole row as JSON, would also send each column that a migration adds; list \
             the columns: {}",
            lists.join("; and ")
        )
    })
}

/// The names of those of `ids` that have row-level security, if any does.
fn secured_tables<'a>(
    ids: impl IntoIterator<Item = &'a TableId>,
    catalog: &Catalog,
) -> Option<String> {
    let tables = ids.into_iter().map(|id| &catalog.tables[*id]);
    let secured = tables.filter(|table| table.has_row_security);
    let names = BTreeSet::from_iter(secured.map(|table| format!("`{}`", table.name)));
    (!names.is_empty()).then(|| Vec::from_iter(names).join(", "))
}

fn refusals<const N: usize>(key: &'static str, messages: [Option<String>; N]) -> Vec<PlanError> {
    let refusal = |message| PlanError::Malformed(key, message);
    messages.into_iter().flatten().map(refusal).collect()
}
