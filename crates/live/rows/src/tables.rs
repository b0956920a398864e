//! Resolves the lists of tables in the configuration, such as `live.tables`.

use std::collections::BTreeSet;

use database::{Catalog, TableId};
use source::{Code, Fault};
use sql::Ignored;

use crate::config::{Config, Mode, RouteConfig, matches_route, meaning, split_route};

const TABLE_FORMS: &str = "`TABLE`, `SCHEMA.TABLE`, `SCHEMA.*`, `*.TABLE` or `*`";
const COLUMN_FORMS: &str = "`TABLE.COLUMN`, `*.COLUMN` or `TABLE.COLUMN in ROUTE`";

/// The schemas that a warning lists. A database can have one for each tenant.
const LISTED_SCHEMAS_MAX: usize = 5;

/// The tables that any of `patterns` names.
pub fn allowed(patterns: &[String], catalog: &Catalog) -> BTreeSet<TableId> {
    patterns
        .iter()
        .flat_map(|pattern| find(pattern, catalog).unwrap_or_default())
        .collect()
}

/// What never signals, given `recordings.ignore`.
pub fn ignored(patterns: &[String], catalog: &Catalog) -> Ignored {
    let mut ignored = Ignored::sessions(catalog);
    let everywhere = patterns.iter().filter(|entry| split_route(entry).is_none());
    for pattern in everywhere {
        for (id, column) in find_ignored(pattern, catalog).unwrap_or_default() {
            match column {
                Some(column) => ignored.columns.insert((id, column)),
                None => ignored.tables.insert(id),
            };
        }
    }
    ignored
}

/// The patterns of the entries `PATTERN in ROUTE` that apply to `route`.
pub fn ignored_in_route<'a>(entries: &'a [String], route: &str) -> Vec<&'a str> {
    let scoped = entries.iter().filter_map(|entry| split_route(entry));
    let own = scoped.filter(|(_, routes)| matches_route(routes, route));
    own.map(|(pattern, _)| pattern).collect()
}

/// Why an entry of `recordings.ignore` has no effect.
fn ignore_problem(entry: &str, catalog: &Catalog) -> Option<String> {
    let forms = format!("{TABLE_FORMS}, or for a column {COLUMN_FORMS}");
    let Some((pattern, routes)) = split_route(entry) else {
        let unknown = find_ignored(entry, catalog).err()?;
        return Some(with_forms(unknown, entry, &forms));
    };
    match find_ignored(pattern, catalog) {
        Ok(found) if found.iter().all(|(_, column)| column.is_some()) => route_problem(routes),
        Ok(_) => Some(format!(
            "`{pattern}` is a table, but a route can ignore only columns; write `TABLE.COLUMN`"
        )),
        Err(unknown) => Some(with_forms(unknown, pattern, &forms)),
    }
}

/// Why an entry of `recordings.allow_writes` may have no effect.
fn allowed_write_problem(entry: &str, catalog: &Catalog) -> Option<String> {
    let (pattern, routes) = split_route(entry).unwrap_or((entry, "*"));
    let is_known = pattern.split('.').next().and_then(meaning).is_some()
        || find(pattern, catalog).is_ok()
        || find_ignored(&format!("*.{pattern}"), catalog).is_ok_and(|found| {
            found
                .iter()
                .all(|(_, column)| column.is_some() == pattern.contains('.'))
        });
    let problem = ignore_problem(pattern, catalog).filter(|_| !is_known);
    problem.or_else(|| route_problem(routes))
}

/// Why entries of `recordings.routes` have no effect.
fn route_warnings(routes: &[RouteConfig]) -> impl Iterator<Item = String> {
    routes.iter().enumerate().filter_map(|(index, route)| {
        let name = &route.name;
        // The off switch is meant to override the others.
        let is_off_switch = |route: &RouteConfig| route.name == "*" && route.mode == Mode::Off;
        let earlier = routes[..index].iter().filter(|route| !is_off_switch(route));
        let mut earlier = earlier.map(|route| &route.name);
        let problem = match earlier.find(|earlier| matches_route(earlier, name)) {
            Some(earlier) => format!(
                "`{name}` has no effect while `{earlier}` precedes it, because only the first \
                 match applies"
            ),
            None => route_problem(name)?,
        };
        Some(format!("recordings.routes: {problem}"))
    })
}

/// Only recordings name routes, so this judges the form. A route such as `/files/*path` has a `*`.
fn route_problem(routes: &str) -> Option<String> {
    let cause = if routes.contains("*/") || routes.contains("**") {
        "only its last character can be a wildcard"
    } else if routes.contains('/') && routes.starts_with(char::is_alphanumeric) {
        "our recorders start a path with `/`"
    } else {
        return None;
    };
    Some(format!(
        "`{routes}` is unlikely to match a route, because {cause}; write the route as the console \
         names it, or its start and then `*`, as in `/reports/*`"
    ))
}

/// A warning for each name in the lists of `config` that has no effect.
pub(crate) fn warnings(config: &Config, catalog: &Catalog) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut check =
        |key: &str, patterns: &[String], problem: fn(&str, &Catalog) -> Option<String>| {
            let problems = patterns
                .iter()
                .filter_map(|pattern| problem(pattern, catalog));
            warnings.extend(problems.map(|error| format!("{key}: {error}")));
        };
    check("live.tables", &config.live_tables, problem);
    if let Some(recordings) = &config.recordings {
        check("recordings.tables", &recordings.tables, problem);
        check("recordings.ignore", &recordings.ignore, ignore_problem);
        let allowed = &recordings.allow_writes;
        check("recordings.allow_writes", allowed, allowed_write_problem);
        for route in &recordings.routes {
            check("recordings.routes", &route.follow, problem);
        }
        warnings.extend(route_warnings(&recordings.routes));
    }
    warnings
}

/// Resolves a pattern for tables, which `.COLUMN` can follow.
fn find_ignored(pattern: &str, catalog: &Catalog) -> Result<Vec<(TableId, Option<usize>)>, String> {
    let pattern = pattern.trim();
    let is_table = |id: &TableId| catalog.tables[*id].view.is_none();
    let found = match (find(pattern, catalog), pattern.rsplit_once('.')) {
        (Ok(ids), _) if !ids.is_empty() => Vec::from_iter(ids.into_iter().map(|id| (id, None))),
        (_, Some((tables, name))) if let Ok(ids) = find(tables, catalog) => {
            let position = |id: TableId| {
                let names = || catalog.tables[id].columns.iter().map(|column| &column.name);
                let exact = names().position(|own| own == name.trim_matches('"'));
                exact.or_else(|| names().position(|own| own.eq_ignore_ascii_case(name)))
            };
            let columns = ids
                .into_iter()
                .filter_map(|id| Some((id, Some(position(id)?))));
            let columns = Vec::from_iter(columns);
            if columns.is_empty() && pattern.contains('*') {
                return Err(no_match(pattern, catalog));
            }
            if columns.is_empty() {
                return Err(format!(
                    "`{tables}` has no column `{name}`; correct the name, or remove it"
                ));
            }
            columns
        }
        (unknown, _) => return unknown.map(|_| Vec::new()),
    };
    if !found.iter().any(|(id, _)| is_table(id)) {
        return Err(format!("`{pattern}` names a view; list its tables instead"));
    }
    Ok(found.into_iter().filter(|(id, _)| is_table(id)).collect())
}

/// Why the table that `pattern` names cannot be read. A wildcard may cover such tables.
pub fn problem(pattern: &str, catalog: &Catalog) -> Option<String> {
    match find(pattern, catalog).as_deref() {
        Err(unknown) => Some(with_forms(unknown.clone(), pattern, TABLE_FORMS)),
        Ok([id]) if !pattern.contains('*') && !catalog.tables[*id].can_be_polled => {
            catalog.tables[*id].problem.clone()
        }
        Ok(_) => None,
    }
}

/// Resolves one of the [`TABLE_FORMS`]. Only `*` can match nothing, as before the first migration.
fn find(pattern: &str, catalog: &Catalog) -> Result<Vec<TableId>, String> {
    let pattern = pattern.trim();
    let (schema, name) = pattern.split_once('.').unwrap_or((pattern, pattern));
    if schema != "*" && name != "*" {
        let found = sql::find_table(catalog, pattern);
        let explain = |error: String| match outside_search_path(pattern, catalog) {
            Some(advice) => advice,
            None if is_name(pattern) => error,
            None => no_match(pattern, catalog),
        };
        return Ok(vec![found.map_err(explain)?]);
    }
    let is_match = |id: &TableId| {
        let table = &catalog.tables[*id];
        ["*", &table.schema].contains(&schema) && ["*", &table.name].contains(&name)
    };
    let ids = Vec::from_iter((0..catalog.tables.len()).filter(is_match));
    match ids.is_empty() && pattern != "*" {
        true => Err(no_match(pattern, catalog)),
        false => Ok(ids),
    }
}

fn no_match(pattern: &str, catalog: &Catalog) -> String {
    let is_partial = |name: &str| name != "*" && name.contains('*');
    let schemas = BTreeSet::from_iter(catalog.tables.iter().map(|table| &*table.schema));
    let schemas = Vec::from_iter(schemas.into_iter().filter(|schema| !schema.is_empty()));
    let cause = if pattern.split('.').any(is_partial) {
        ", because `*` stands only for a whole name".to_owned()
    } else if pattern.ends_with(".*") && (1..=LISTED_SCHEMAS_MAX).contains(&schemas.len()) {
        format!(" (the schemas with tables are: {})", schemas.join(", "))
    } else {
        String::new()
    };
    format!("`{pattern}` matches nothing{cause}")
}

/// The error for a misspelt name has its own fix. Any other pattern gets the allowed `forms`.
fn with_forms(error: String, pattern: &str, forms: &str) -> String {
    match is_name(pattern.trim()) {
        true => error,
        false => format!("{error}; write {forms}"),
    }
}

fn is_name(pattern: &str) -> bool {
    let is_plain = |character: char| character.is_alphanumeric() || "_$\"".contains(character);
    let mut parts = pattern.split('.');
    parts.all(|part| !part.is_empty() && part.chars().all(is_plain))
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
pub fn check(patterns: &[String], tables: &[TableId], catalog: &Catalog) -> Result<(), Fault> {
    let allowed = allowed(patterns, catalog);
    let forbidden = tables.iter().find(|id| !allowed.contains(id));
    forbidden.map_or(Ok(()), |id| Err(not_allowed(*id, catalog)))
}

/// The error for a statement that reads this table.
pub fn not_allowed(id: TableId, catalog: &Catalog) -> Fault {
    let table = &catalog.tables[id];
    let name = if table.is_visible {
        table.name.clone()
    } else {
        format!("{}.{}", table.schema, table.name)
    };
    let detail = format!("the statement reads `{name}`, which is not in `live.tables`");
    Fault::detailed(Code::NotPermitted, detail)
}
