//! Infers from two versions of the schema that our triggers were in place in between.
//!
//! A tool can drop a trigger, write to its table, and create the trigger again. That leaves no
//! trace, except that every DDL statement adds one to `schema_version`. So the differences must
//! account for each version:
//!
//! ```text
//! version 7 to 9    `orders` has a new column and a new index    nothing else has happened
//! version 7 to 10   `orders` has a new column                    two statements are unknown
//! ```

use std::collections::{BTreeMap, BTreeSet};

use rusqlite::Connection;

use crate::error::Result;
use crate::statement::{integer, select};

/// The definitions of all objects at one `schema_version`.
#[derive(Debug)]
pub(crate) struct Schema {
    pub version: i64,
    /// The name, the table and the SQL of each.
    objects: BTreeSet<(String, String, String)>,
    /// The number of columns of each ordinary table, by its name and its row in `sqlite_schema`.
    widths: BTreeMap<(String, i64), usize>,
}

impl Schema {
    pub(crate) fn read(db: &Connection) -> Result<Self> {
        let sql = "SELECT name, tbl_name, sql FROM sqlite_schema WHERE sql IS NOT NULL";
        let objects = select(db, sql, [])?;
        let sql = "SELECT name, rowid, (SELECT count(*) FROM pragma_table_xinfo(object.name))
            FROM sqlite_schema object WHERE type = 'table' AND rootpage > 0";
        let widths = select::<(String, i64, usize)>(db, sql, [])?.into_iter();
        Ok(Self {
            version: integer(db, "PRAGMA schema_version")?,
            objects: objects.into_iter().collect(),
            widths: widths
                .map(|(name, row, width)| ((name, row), width))
                .collect(),
        })
    }

    /// True if new objects account for every version since `earlier`.
    pub(crate) fn only_extends(&self, earlier: &Self) -> bool {
        self.objects.is_superset(&earlier.objects)
            && self.version - earlier.version == (self.objects.len() - earlier.objects.len()) as i64
    }

    /// True if no statement since `earlier` can have touched our objects, or an unchanged table.
    pub(crate) fn explains_versions_since(&self, earlier: &Self) -> bool {
        let mut replaced = earlier.objects.difference(&self.objects);
        replaced.all(|(name, ..)| !name.starts_with("_tidings_"))
            // The foreign key actions of DROP TABLE can change the rows of other tables.
            && earlier.widths.keys().all(|table| self.widths.contains_key(table))
            && self.version - earlier.version == self.statements_since(earlier) as i64
    }

    /// At least this many DDL statements have run since `earlier`.
    fn statements_since(&self, earlier: &Self) -> usize {
        let known = BTreeSet::from_iter(earlier.objects.iter().map(|(name, ..)| name));
        let names = self.objects.iter().map(|(name, ..)| name);
        let created = names.filter(|name| !known.contains(name) && !name.starts_with("sqlite_"));
        let altered = self.widths.iter().map(|(identity, width)| {
            let earlier_width = earlier.widths.get(identity).unwrap_or(width);
            // The other way is to drop the table, and create it and its indexes and triggers again.
            let kept = self.objects.intersection(&earlier.objects);
            let attached = kept.filter(|(_, table, _)| *table == identity.0);
            match width.abs_diff(*earlier_width) {
                0 => 0,
                columns => columns.min(2 + attached.count()),
            }
        });
        let count = created.count() + altered.sum::<usize>();
        count.max(usize::from(self.objects != earlier.objects))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRIGGER: &str = "CREATE TRIGGER _tidings_insert_t AFTER INSERT ON t BEGIN SELECT 1; END";

    fn is_explained(migration: &str) -> bool {
        let db = Connection::open_in_memory().unwrap();
        let tables = "CREATE TABLE t (a, b); CREATE TABLE u (a, b)";
        db.execute_batch(&format!("{tables}; {TRIGGER}")).unwrap();
        let earlier = Schema::read(&db).unwrap();
        db.execute_batch(migration).unwrap();
        Schema::read(&db).unwrap().explains_versions_since(&earlier)
    }

    #[test]
    fn only_statements_that_leave_a_trace_are_explained() {
        let add = "ALTER TABLE u ADD c; ALTER TABLE u ADD d";
        let recreate = format!("DROP TRIGGER _tidings_insert_t; {TRIGGER}");
        for (migration, expected) in [
            (add, true),
            ("ALTER TABLE t ADD c; CREATE INDEX i ON t (c)", true),
            ("ALTER TABLE u RENAME a TO c", true),
            ("DROP TABLE u", false),
            ("DROP TRIGGER _tidings_insert_t", false),
            ("VACUUM", false),
            (&recreate, false),
            (&format!("{add}; {recreate}"), false),
            (
                &format!("DROP TABLE u; {recreate}; CREATE TABLE u (a, b, c, d, e, f)"),
                false,
            ),
        ] {
            assert_eq!(is_explained(migration), expected, "{migration}");
        }
    }
}
