//! Reading the schema. Callers hold a transaction.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use database::{
    Catalog, Column, Comparison, Dialect, Error, Keys, LOCAL_TIME_SETTING, Table, quote,
};
use rusqlite::Connection;

use crate::error::{Failure, Result};
use crate::log::KEY_COLUMNS_MAX;
use crate::statement::{describe, integer, select};

pub(crate) fn read(db: &Connection) -> Result<Catalog> {
    let sql = "SELECT name, list.type, sql
        FROM pragma_table_list list JOIN sqlite_schema object USING (name)
        WHERE schema = 'main' AND list.type != 'shadow' AND object.type != 'trigger'
            AND name NOT GLOB 'sqlite_*' AND name NOT GLOB '_tidings_*'
        ORDER BY name";
    let mut tables = Vec::new();
    for (name, kind, definition) in select::<(String, String, String)>(db, sql, [])? {
        let mut table = Table {
            schema: "main".into(),
            name,
            is_visible: true,
            view: (kind == "view").then(|| definition.clone()),
            revision: definition,
            ..Table::default()
        };
        let inspected = inspect(db, &mut table, kind == "virtual");
        let is_readable = inspected.is_ok();
        table.problem = match inspected {
            Ok(()) if kind == "virtual" => Some(format!(
                "`{}` is a virtual table, which cannot have triggers; query an ordinary table",
                table.name
            )),
            Ok(()) => suppressing_trigger(db, &table.name)?,
            Err(Failure(Error::Sql(cause))) => Some(format!(
                "`{}` cannot be read ({cause}); define it with existing tables and SQLite's \
                 built-in functions and collations",
                table.name
            )),
            Err(other) => return Err(other),
        };
        table.can_be_polled = is_readable && table.problem.is_some();
        tables.push(Arc::new(table));
    }
    let mut catalog = Catalog::new(Dialect::Sqlite, tables);
    // Containers can see one file under different paths, and different files under one.
    if let Some(file) = db.path().and_then(|path| std::fs::metadata(path).ok()) {
        catalog.database_id = format!("{}/{}", file.dev(), file.ino());
    }
    let sql = "SELECT datetime('2026-01-01', 'localtime') || ' ' \
        || datetime('2026-07-01', 'localtime')";
    let local_time = db.query_row(sql, [], |row| row.get(0))?;
    let settings = &mut catalog.session.settings;
    settings.insert(LOCAL_TIME_SETTING.to_owned(), local_time);
    Ok(catalog)
}

/// Fills in the columns and the key, and adds the unique indexes to the revision.
fn inspect(db: &Connection, table: &mut Table, is_virtual: bool) -> Result<()> {
    for (name, kind) in describe(db, &format!("SELECT * FROM {}", table.sql_name()))?.columns {
        table.columns.push(Column {
            name,
            kind,
            type_name: String::new(),
            is_nullable: true,
            is_captured: true,
            is_set_on_update: false,
            comparison: Comparison::None,
            collation: None,
        });
    }
    if is_virtual {
        let sql = "SELECT name FROM pragma_table_xinfo(?1) WHERE hidden";
        let hidden = select::<(String,)>(db, sql, [&table.name])?;
        table.hidden_columns = hidden.into_iter().map(|(name,)| name).collect();
    }
    if is_virtual || table.view.is_some() {
        return Ok(());
    }
    let name = table.name.as_str();
    let is_utf8 = integer(db, "SELECT encoding = 'UTF-8' FROM pragma_encoding")? == 1;
    let is_keyed_by_rowid = key_collations(db, name)?.is_empty();
    for column in &mut table.columns {
        let (declared, collation, is_not_null, is_key, _) =
            db.column_metadata(Some("main"), name, column.name.as_str())?;
        column.type_name = declared
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        column.is_nullable = !(is_not_null || is_key && is_keyed_by_rowid);
        column.collation = collation
            .filter(|name| !name.to_bytes().eq_ignore_ascii_case(b"BINARY"))
            .map(|name| quote(&name.to_string_lossy()));
        if is_utf8 && column.collation.is_none() {
            column.comparison = Comparison::Order;
        }
    }
    let sql = "SELECT sql FROM pragma_index_list(?1) JOIN sqlite_schema USING (name)
        WHERE [unique] AND origin = 'c' ORDER BY name";
    for (index,) in select::<(String,)>(db, sql, [name])? {
        table.revision += &format!(";{index}");
    }
    let sql = "SELECT cid FROM pragma_table_xinfo(?1) WHERE pk AND NOT hidden ORDER BY pk";
    let key = select::<(usize,)>(db, sql, [name])?;
    if (1..=KEY_COLUMNS_MAX).contains(&key.len()) && key.iter().all(|it| it.0 < table.columns.len())
    {
        table.key = key.into_iter().map(|(at,)| at).collect();
        describe(db, &lookup_sql(db, table)?)?;
    }
    Ok(())
}

/// The columns of each index, up to its first expression. An alias of the rowid comes first.
pub(crate) fn indexes(db: &Connection, table: &str) -> Result<Vec<Vec<String>>> {
    let sql = "SELECT -1, 0, name FROM pragma_table_info(?1)
        WHERE pk AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk')
        UNION ALL
        SELECT seq, seqno, info.name FROM pragma_index_list(?1) list,
            pragma_index_info(list.name) info
        ORDER BY 1, 2";
    let columns = select::<(i64, i64, Option<String>)>(db, sql, [table])?;
    Ok(columns
        .chunk_by(|left, right| left.0 == right.0)
        .map(|index| Vec::from_iter(index.iter().map_while(|(.., name)| name.clone())))
        .filter(|names| !names.is_empty())
        .collect())
}

pub(crate) fn keys(db: &Connection, table: &str) -> Result<Keys> {
    let sql = "SELECT seq, info.name FROM pragma_index_list(?1) list,
        pragma_index_info(list.name) info WHERE [unique] ORDER BY seq, seqno";
    let columns = select::<(i64, Option<String>)>(db, sql, [table])?;
    let indexes = columns.chunk_by(|left, right| left.0 == right.0);
    let unique = indexes.filter_map(|index| index.iter().map(|(_, name)| name.clone()).collect());
    let sql = "SELECT [from], name FROM pragma_foreign_key_list(?1) list
        JOIN sqlite_schema ON name = [table] COLLATE NOCASE AND type = 'table'
        GROUP BY id HAVING count(*) = 1";
    let parents = select::<(String, String)>(db, sql, [table])?.into_iter();
    let parents = parents.map(|(column, parent)| (column, ("main".to_owned(), parent)));
    Ok(Keys {
        unique: unique.collect(),
        parents: parents.collect(),
    })
}

/// The definitions of a table and of the application's triggers on it.
pub(crate) fn update_rules(db: &Connection, table: &str) -> Result<Vec<String>> {
    let sql = "SELECT sql FROM sqlite_schema WHERE type IN ('table', 'trigger')
        AND tbl_name = ?1 COLLATE NOCASE AND name NOT GLOB '_tidings_*'";
    let definitions = select::<(String,)>(db, sql, [table])?;
    Ok(definitions.into_iter().map(|(sql,)| sql).collect())
}

/// Reports a trigger that can keep a row change and yet skip the triggers that log it.
fn suppressing_trigger(db: &Connection, table: &str) -> Result<Option<String>> {
    let sql = "SELECT name, lower(sql) FROM sqlite_schema
        WHERE type = 'trigger' AND tbl_name = ?1 COLLATE NOCASE";
    let found = select::<(String, String)>(db, sql, [table])?
        .into_iter()
        .find(|(_, sql)| {
            let packed: String = sql.split_whitespace().collect();
            let mut header = sql.split_whitespace().take_while(|it| *it != "on");
            header.any(|it| it == "after")
                && (packed.contains("raise(ignore") || packed.contains("raise(fail"))
        });
    Ok(found.map(|(name, _)| {
        format!(
            "RAISE(IGNORE) or RAISE(FAIL) in the AFTER trigger `{name}` would hide changes; use a \
             WHEN clause or RAISE(ABORT)"
        )
    }))
}

/// The collations of the primary key's index, which can differ from those of its columns.
fn key_collations(db: &Connection, table: &str) -> Result<Vec<(String,)>> {
    let sql = "SELECT coll FROM pragma_index_list(?1) list, pragma_index_xinfo(list.name)
        WHERE origin = 'pk' AND key ORDER BY seqno";
    select(db, sql, [table])
}

/// A query for the row whose key is exactly the parameters, even under NOCASE.
pub(crate) fn lookup_sql(db: &Connection, table: &Table) -> Result<String> {
    let collations = key_collations(db, &table.name)?;
    let mut terms = Vec::new();
    for (at, column) in table.key.iter().enumerate() {
        let equals = format!("{} = ?{}", quote(&table.columns[*column].name), at + 1);
        terms.push(format!("{equals} COLLATE BINARY"));
        // Only a comparison in the index's collation can use the index.
        terms.extend(
            collations
                .get(at)
                .map(|(it,)| format!("{equals} COLLATE {}", quote(it))),
        );
    }
    Ok(format!(
        "SELECT * FROM {} WHERE {}",
        table.sql_name(),
        terms.join(" AND ")
    ))
}

/// The columns through which a row can conflict with, and so replace, one with a different key.
pub(crate) fn conflict_columns(db: &Connection, table: &Table) -> Result<BTreeSet<String>> {
    if table.key.is_empty() {
        return Ok(BTreeSet::new());
    }
    let sql = "SELECT CASE WHEN NOT partial AND NOT hidden THEN part.name END
        FROM pragma_index_list(?1) list, pragma_index_xinfo(list.name) part
            LEFT JOIN pragma_table_xinfo(?1) USING (cid)
        WHERE [unique] AND key AND (origin != 'pk' OR upper(coll) != 'BINARY')";
    let parts = select::<(Option<String>,)>(db, sql, [&table.name])?;
    let plain: Option<_> = parts.into_iter().map(|(name,)| name).collect();
    // A predicate, an expression or a generated column can depend on any column.
    Ok(plain.unwrap_or_else(|| table.columns.iter().map(|it| it.name.clone()).collect()))
}
