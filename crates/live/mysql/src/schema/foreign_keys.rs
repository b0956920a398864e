//! Reads the foreign keys from `information_schema`.

use std::collections::BTreeMap;

use database::Error;

use super::cascade::{Action, ForeignKey, KeyColumn};
use super::{Parts, Schema};
use crate::client::Connection;

const COLUMNS: &str = "select table_name, constraint_name, column_name,
        referenced_table_schema, referenced_table_name, referenced_column_name
    from information_schema.key_column_usage
    where table_schema = database() and referenced_table_name is not null
    order by ordinal_position";

const ACTIONS: &str = "select table_name, constraint_name, delete_rule, update_rule
    from information_schema.referential_constraints where constraint_schema = database()";

pub(super) async fn load(
    connection: &mut Connection,
    schema: &Schema,
    tables: &BTreeMap<String, Parts>,
) -> Result<Vec<ForeignKey>, Error> {
    let normalize = |name: &str| schema.casing.normalize(name);
    let tables = BTreeMap::from_iter(tables.iter().map(|(name, parts)| (normalize(name), parts)));
    let find = |table: &str, name: &str| {
        let mut columns = tables.get(&normalize(table))?.columns.iter().enumerate();
        columns.find(|(_, column)| column.name.to_lowercase() == name.to_lowercase())
    };
    let key_of = |child: &str, parent: Option<&str>| ForeignKey {
        child: normalize(child),
        parent: parent.map(normalize),
        columns: Vec::new(),
        on_delete: Action::Unknown,
        on_update: Action::Unknown,
    };
    let mut keys = BTreeMap::new();
    for row in connection.query(COLUMNS).await? {
        let [child, name, child_column, database, parent, parent_column] = row;
        let key = keys.entry((child.clone(), name));
        let key = key.or_insert_with(|| key_of(&child, Some(&parent)));
        let is_ours = normalize(&database) == normalize(&schema.database);
        let referred = find(&parent, &parent_column).filter(|_| is_ours);
        let own = find(&child, &child_column);
        let both = own.zip(referred);
        key.parent.take_if(|_| both.is_none());
        key.columns.extend(own.map(|(position, _)| KeyColumn {
            child: position,
            parent: referred.map_or(0, |(position, _)| position),
            is_comparable: both.is_some_and(|((_, own), (_, other))| own.compares_like(other)),
        }));
    }
    for [child, name, on_delete, on_update] in connection.query(ACTIONS).await? {
        if let Some(key) = keys.get_mut(&(child, name)) {
            key.on_delete = Action::parse(&on_delete);
            key.on_update = Action::parse(&on_update);
        }
    }
    let partly_granted = partly_granted(connection, schema).await?;
    let hidden = partly_granted.iter().map(|child| key_of(child, None));
    Ok(keys.into_values().chain(hidden).collect())
}

/// The tables on which our user has SELECT by column. The server hides the foreign keys of their
/// other columns. `information_schema` lacks the privileges that come from roles.
async fn partly_granted(
    connection: &mut Connection,
    schema: &Schema,
) -> Result<Vec<String>, Error> {
    let grants = match connection.query::<1>("show grants").await {
        // With `skip_grant_tables`, nothing is hidden.
        Err(Error::Sql(_)) => Vec::new(),
        grants => grants?,
    };
    let normalize = |text: &str| schema.casing.normalize(&text.replace('`', ""));
    let by_column = grants.iter().filter(|[grant]| grant.contains("SELECT ("));
    let by_column = Vec::from_iter(by_column.map(|[grant]| normalize(grant)));
    let is_named = |table: &&String| {
        let target = normalize(&format!(" ON {}.{table} TO ", schema.database));
        by_column.iter().any(|grant| grant.contains(&target))
    };
    Ok(schema.layouts.keys().filter(is_named).cloned().collect())
}
