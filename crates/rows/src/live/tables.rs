//! The tables that posted statements may read: `live.tables`.

use std::collections::BTreeSet;

use database::{Catalog, TableId};
use source::{Code, Fault};

/// The tables that any of `patterns` names.
pub(crate) fn allowed(patterns: &[String], catalog: &Catalog) -> BTreeSet<TableId> {
    patterns
        .iter()
        .flat_map(|pattern| find(pattern, catalog).unwrap_or_default())
        .collect()
}

/// A warning for each of `patterns` that names a table which cannot be read.
pub(crate) fn warnings(patterns: &[String], catalog: &Catalog) -> Vec<String> {
    let problems = patterns
        .iter()
        .filter_map(|pattern| problem(pattern, catalog));
    problems
        .map(|error| format!("live.tables: {error}"))
        .collect()
}

/// Why the table that `pattern` names cannot be read. A wildcard may cover such tables.
pub(crate) fn problem(pattern: &str, catalog: &Catalog) -> Option<String> {
    match find(pattern, catalog).as_deref() {
        Err(unknown) => Some(unknown.clone()),
        Ok([id]) if !pattern.contains('*') => catalog.tables[*id].problem.clone(),
        Ok(_) => None,
    }
}

/// Resolves `TABLE`, `SCHEMA.TABLE`, `SCHEMA.*`, `*.TABLE` or `*`.
fn find(pattern: &str, catalog: &Catalog) -> Result<Vec<TableId>, String> {
    let pattern = pattern.trim();
    let (schema, name) = pattern.split_once('.').unwrap_or((pattern, pattern));
    if schema != "*" && name != "*" {
        let found = sql::find_table(catalog, pattern);
        return Ok(vec![found.map_err(|error| {
            outside_search_path(pattern, catalog).unwrap_or(error)
        })?]);
    }
    let is_match = |id: &TableId| {
        let table = &catalog.tables[*id];
        ["*", &table.schema].contains(&schema) && ["*", &table.name].contains(&name)
    };
    Ok((0..catalog.tables.len()).filter(is_match).collect())
}

/// The error for an unknown `name`, if a schema outside the search path has such a table.
fn outside_search_path(name: &str, catalog: &Catalog) -> Option<String> {
    let mut tables = catalog
        .tables
        .iter()
        .filter(|table| !table.is_placeholder());
    let schema = &tables.find(|table| table.name == name)?.schema;
    Some(format!(
        "unknown table `{name}` in the search path; write \"*.{name}\" for that table in every \
         schema, or \"{schema}.{name}\" for one"
    ))
}

/// Fails unless `patterns` allow all of `tables`.
pub(crate) fn check(
    patterns: &[String],
    tables: &[TableId],
    catalog: &Catalog,
) -> Result<(), Fault> {
    let allowed = allowed(patterns, catalog);
    let forbidden = tables.iter().find(|id| !allowed.contains(id));
    forbidden.map_or(Ok(()), |id| Err(not_allowed(*id, catalog)))
}

/// The error for a statement that reads this table.
pub(crate) fn not_allowed(id: TableId, catalog: &Catalog) -> Fault {
    let table = &catalog.tables[id];
    let name = if table.is_visible {
        table.name.clone()
    } else {
        format!("{}.{}", table.schema, table.name)
    };
    let detail = format!("the statement reads `{name}`, which is not in `live.tables`");
    Fault::detailed(Code::NotPermitted, detail)
}
