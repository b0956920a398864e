//! Finds what a write changes besides the columns that it names, and what to ignore for it.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use database::TableId;
use mutex::lock;
use sql::{UpdateEffects, UpdateRules};

use super::Resolved;
use super::Resolver;
use super::scope::Scope;
use crate::policy::{IgnoreKind, Write};

/// The stream does not notice a new trigger, so a table's rules are read again after this long.
const RULES_RETENTION: Duration = Duration::from_secs(60);

/// The rules of the tables that requests have updated, each with the time at which it was read.
#[derive(Debug, Default)]
pub(super) struct RuleCache(Mutex<HashMap<TableId, (Instant, Arc<UpdateRules>)>>);

/// Reads the rules of a table unless they are recent. A failure only costs refetches. Cancel-safe.
pub(super) async fn load_rules(resolver: &Resolver, scope: &Scope, id: TableId) {
    let read_at = lock(&scope.rules.0).get(&id).map(|(read_at, _)| *read_at);
    let table = &scope.catalog.tables[id];
    if read_at.is_none_or(|time| time.elapsed() >= RULES_RETENTION)
        && let Ok(texts) = resolver.core.database().update_rules(table).await
    {
        let rules = UpdateRules::parse(&texts, table, scope.catalog.dialect);
        lock(&scope.rules.0).insert(id, (Instant::now(), rules.into()));
    }
}

/// What an update of the `assigned` columns changes, by the rules that have been loaded.
pub(super) fn of_update(scope: &Scope, id: TableId, assigned: &BTreeSet<String>) -> UpdateEffects {
    let rules = lock(&scope.rules.0).get(&id).cloned();
    let rules = rules.map(|(_, rules)| rules).unwrap_or_default();
    rules.effects(&scope.catalog.tables[id], assigned)
}

/// Fills in [`Write::ignore`] for the writes of a recording.
pub(crate) fn add_ignore_entries(resolver: &Resolver, resolved: &Resolved, writes: &mut [Write]) {
    let Some(scope) = lock(&resolver.scope).clone() else {
        return;
    };
    for write in writes {
        let id = scope.id(Some(&write.schema), &write.table, &[]);
        let is_table = |id: &TableId| scope.catalog.tables[*id].view.is_none();
        let Some(id) = id.filter(is_table).filter(|id| !scope.is_ignored(*id)) else {
            continue;
        };
        let table = &scope.catalog.tables[id];
        // Like the entry of `allow_writes`, it applies to the schemas of all tenants.
        let prefix = if table.is_visible { "" } else { "*." };
        let table_name = format!("{prefix}{}", table.name);
        if write.columns.is_empty() {
            let mut plans = resolved.results.iter().map(|(query, _)| &query.plan);
            let is_read = plans.any(|plan| plan.tables().any(|read| read == id));
            write.ignore = Vec::from_iter(is_read.then_some((IgnoreKind::Table, table_name)));
            continue;
        }
        let changed = of_update(&scope, id, &write.columns).columns.into_iter();
        for column in changed.filter(|column| !scope.is_column_ignored(id, *column)) {
            let name = &table.columns[column].name;
            let kind = if write.columns.contains(&name.to_lowercase()) {
                IgnoreKind::Assigned
            } else {
                IgnoreKind::Automatic
            };
            write.ignore.push((kind, format!("{table_name}.{name}")));
        }
    }
}
