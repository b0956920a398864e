//! The tables, views and functions of a database.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::sync::Arc;

use crate::dialect::Dialect;
use crate::session::Session;
use crate::value::Type;

/// The index of a table in [`Catalog::tables`].
pub type TableId = usize;

/// The application's schema, without system tables and those of Tidings.
#[derive(Clone, Debug)]
pub struct Catalog {
    /// The dialect.
    pub dialect: Dialect,
    /// Tables and views.
    pub tables: Vec<Arc<Table>>,
    /// Lower-case names of the functions that are volatile or may read tables. They are used only
    /// if the database cannot say what a statement [reads](crate::Database::reads).
    pub volatile_functions: BTreeSet<String>,
    /// The labels of each enum type.
    pub enums: BTreeMap<String, Vec<String>>,
    /// The revisions of the application's functions, operators and types, by lower-case name.
    /// Those that start with `access ` are the grants, policies and roles of [`crate::RoleReads`].
    pub definitions: BTreeMap<String, String>,
    /// Distinguishes this database from its copies. `docs/protocol/live.md` has its form.
    pub database_id: String,
    /// The state of our own connections.
    pub session: Session,
}

/// A function of the application that is not known to be free of effects.
#[derive(Clone, Debug)]
pub struct Function {
    /// Its name in lower case, without a schema.
    pub name: String,
    /// Its SQL, or `None` if that is hidden, or it is in another language.
    pub body: Option<String>,
}

impl PartialEq for Catalog {
    fn eq(&self, other: &Self) -> bool {
        let Self {
            dialect,
            tables,
            volatile_functions,
            enums,
            definitions,
            database_id,
            session,
        } = self;
        discriminant(dialect) == discriminant(&other.dialect)
            && *tables == other.tables
            && *volatile_functions == other.volatile_functions
            && *enums == other.enums
            && *definitions == other.definitions
            && *database_id == other.database_id
            && *session == other.session
    }
}

impl Eq for Catalog {}

impl Catalog {
    /// A schema of tables and views alone.
    pub fn new(dialect: Dialect, tables: Vec<Arc<Table>>) -> Self {
        Self {
            dialect,
            tables,
            volatile_functions: BTreeSet::new(),
            enums: BTreeMap::new(),
            definitions: BTreeMap::new(),
            database_id: String::new(),
            session: Session::default(),
        }
    }

    /// True if it has the same functions, operators and types as `other`, whatever the grants.
    pub fn has_same_code(&self, other: &Self) -> bool {
        let is_code = |(name, _): &(&String, &String)| !name.starts_with("access ");
        let own = self.definitions.iter().filter(is_code);
        own.eq(other.definitions.iter().filter(is_code))
    }

    /// Renumbers the tables so that those of `earlier` keep their IDs. New tables follow them, and
    /// a dropped one leaves a [placeholder](Table::is_placeholder).
    #[must_use]
    pub fn with_ids_of(mut self, earlier: &Self) -> Self {
        let known = earlier.tables.iter().enumerate();
        let ids = BTreeMap::from_iter(known.map(|(id, table)| ((&table.schema, &table.name), id)));
        let placeholder = Arc::new(Table {
            problem: Some("the table was dropped".into()),
            ..Table::default()
        });
        let mut tables = vec![placeholder; earlier.tables.len()];
        for table in self.tables {
            match ids.get(&(&table.schema, &table.name)) {
                // Plans keep their catalogs, which can share the unchanged tables.
                Some(&id) if table == earlier.tables[id] => tables[id] = earlier.tables[id].clone(),
                Some(&id) => tables[id] = table,
                None => tables.push(table),
            }
        }
        self.tables = tables;
        self
    }
}

/// A table or a view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// Its schema, or `main` in SQLite.
    pub schema: String,
    /// In Postgres, the OID of its schema, which a later schema of the same name does not share.
    pub schema_id: u32,
    /// Its name.
    pub name: String,
    /// True if the name without a schema refers to this table.
    pub is_visible: bool,
    /// The columns of `SELECT *`.
    pub columns: Vec<Column>,
    /// The columns of the primary key. Empty if changes do not identify rows by it; the table's
    /// changes are then reported in [`Commit::invalidated`](crate::Commit::invalidated).
    pub key: Vec<usize>,
    /// Sets of columns that are unique and never NULL. An engine need not list any.
    pub unique_keys: Vec<Vec<usize>>,
    /// For a view, its `SELECT` or `CREATE VIEW` statement.
    pub view: Option<String>,
    /// Why its changes cannot be captured, and the fix. While a lock hides the definition of a
    /// view, it is the message of [`Error::Locked`](crate::Error::Locked).
    pub problem: Option<String>,
    /// True if it has a problem, but can be read, as a materialized view can. Its results are then
    /// polled, and it must not be among [`Capture::tables`](crate::Capture::tables).
    pub can_be_polled: bool,
    /// The columns of an SQLite virtual table that `SELECT *` omits, such as `rank` in FTS5.
    pub hidden_columns: Vec<String>,
    /// True if Postgres row-level security is enabled on it, or on a table that it is a part of.
    pub has_row_security: bool,
    /// Differs after any schema change that can affect results.
    pub revision: String,
}

impl Table {
    /// True if it only reserves the ID of a dropped table.
    pub const fn is_placeholder(&self) -> bool {
        self.schema.is_empty() && self.name.is_empty()
    }

    /// The sets of columns that are known to identify a row.
    pub fn candidate_keys(&self) -> impl Iterator<Item = &[usize]> {
        let keys = [&self.key].into_iter().chain(&self.unique_keys);
        keys.map(Vec::as_slice).filter(|key| !key.is_empty())
    }

    /// The quoted and qualified name, in standard SQL. See also [`Dialect::table_name`].
    pub fn sql_name(&self) -> String {
        sql_name(&self.schema, &self.name)
    }
}

/// The constraints of a table that show how its rows can be joined.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    /// The columns of each unique index, also of a partial one, unless it has an expression.
    pub unique: Vec<Vec<String>>,
    /// Each column that is a foreign key by itself, with the schema and the name of its parent.
    pub parents: Vec<(String, (String, String))>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// Its name.
    pub name: String,
    /// Its type, or the base type of a domain.
    pub kind: Type,
    /// In Postgres, the name of its base type or element type, such as `int4`. In SQLite, its
    /// declared type in lower case.
    pub type_name: String,
    /// False if it is declared NOT NULL.
    pub is_nullable: bool,
    /// False if changes lack its value, as for a generated column in Postgres.
    pub is_captured: bool,
    /// True if every update of its row sets it, as MySQL's `ON UPDATE CURRENT_TIMESTAMP` does.
    pub is_set_on_update: bool,
    /// How far the database's comparison agrees with that of [`Value`](crate::Value).
    pub comparison: Comparison,
    /// Its collation in SQL, if that makes different strings equal.
    pub collation: Option<String>,
}

/// The comparisons that give the same result outside the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Comparison {
    /// None, as for `numeric`, `real` or a case-insensitive collation.
    None,
    /// Strings of printable ASCII are unequal if they differ in more than case and trailing spaces.
    /// It does not matter whether the collation ignores those. This holds for MySQL's `_bin`,
    /// `general`, `unicode`, `0900` and `uca1400` collations, but not for those of a language.
    Folded,
    /// Equality, as for an enum or a deterministic locale collation.
    Equality,
    /// Equality and order. This includes [`Type::Time`], whose years are compared as numbers.
    Order,
}

/// The [`Table::sql_name`] of a table that need not be in the catalog.
pub fn sql_name(schema: &str, name: &str) -> String {
    format!("{}.{}", quote(schema), quote(name))
}

/// Quotes an identifier in standard SQL. See also [`Dialect::quote`].
pub fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}
