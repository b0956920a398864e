//! The rules in which SQL dialects differ.

use crate::catalog::{Table, quote};

/// The SQL dialect of a database.
///
/// It has no `PartialEq`, because `==` would give a new dialect the rules of another one. A rule is
/// a method here, or a `match` that names every dialect.
#[derive(Clone, Copy, Debug)]
pub enum Dialect {
    /// Parameters are `?1`, and names ignore ASCII case.
    Sqlite,
    /// Parameters are `$1`, and unquoted names are folded to lower case.
    Postgres,
    /// MySQL and MariaDB. Names ignore ASCII case, and only recordings are served.
    ///
    /// The planner expects this of the engine:
    ///
    /// - Parameters are `?1`, and can repeat or come in any order. The engine expands them to `?`.
    ///   The text has no comments. Its strings are in `'` or `"`, with backslash escapes.
    /// - A [description](crate::Description) needs only its columns. Their kinds are those of the
    ///   catalog, or [`Type::Any`](crate::Type::Any). The kinds of parameters are not used.
    /// - Its connections start with `utf8mb4`, the time zone `+00:00` and no `sql_mode`. A session
    ///   has only modes that do not affect a trace, so never `HIGH_NOT_PRECEDENCE`, for example.
    /// - In [`Catalog::session`](crate::Catalog::session), `search_path` is the current database.
    ///   `settings` has the server's `read_only` and `system_time_zone`, and the defaults of
    ///   [`MYSQL_SETTINGS`](crate::MYSQL_SETTINGS).
    /// - A statement runs with the settings of its session. One that the session lacks can have any
    ///   value, except that the time zone is then UTC, and the character set `utf8mb4`.
    /// - [`Catalog::database_id`](crate::Catalog::database_id) is `@@hostname:@@port`.
    /// - [`Table::schema`] is the table's database, and [`Table::view`] its `VIEW_DEFINITION`.
    /// - [`Column::type_name`](crate::Column::type_name) is the `DATA_TYPE`, such as `timestamp`.
    ///   [`Column::collation`](crate::Column::collation) is set for all text and enums.
    ///
    /// A value is the same in a change and in a read:
    ///
    /// | column | kind | comparison | value |
    /// |---|---|---|---|
    /// | integers, `tinyint(1)` | `Int` | `Order` | `Int`, or `Text` of 20 digits |
    /// | `char`, `varchar`, `text` | `Text` | `Folded` or `None` | `Text` |
    /// | `enum` | `Enum` | `Folded` or `None` | `Text`, the label |
    /// | `binary`, `varbinary`, `blob` | `Other` | `Equality` | `Blob` |
    /// | `date`, `datetime`, `timestamp` | `Time` | `Order` | `Text`, with the declared digits |
    /// | MariaDB's `uuid` | `Uuid` | `Equality` | `Text` in lower case, with hyphens |
    /// | any other | `Float`, `Json`, `Other` | `None` | any |
    ///
    /// An integer is text only above `i64::MAX`.
    /// If a statement reads a column that is not [captured](crate::Column::is_captured), every
    /// update of a row that it may read counts as a change.
    Mysql,
}

impl Dialect {
    /// Quotes an identifier.
    pub fn quote(self, name: &str) -> String {
        match self {
            Self::Mysql => format!("`{}`", name.replace('`', "``")),
            Self::Postgres | Self::Sqlite => quote(name),
        }
    }

    /// The quoted and qualified name of `table`.
    pub fn table_name(self, table: &Table) -> String {
        format!("{}.{}", self.quote(&table.schema), self.quote(&table.name))
    }

    /// How we write the parameter with this number.
    pub fn placeholder(self, number: usize) -> String {
        match self {
            Self::Postgres => format!("${number}"),
            Self::Mysql | Self::Sqlite => format!("?{number}"),
        }
    }

    /// True if `identifier`, as written in a statement, refers to the object called `name`.
    pub fn refers_to(self, identifier: &str, is_quoted: bool, name: &str) -> bool {
        match self {
            Self::Postgres if is_quoted => identifier == name,
            Self::Postgres => identifier.to_ascii_lowercase() == name,
            Self::Mysql | Self::Sqlite => identifier.eq_ignore_ascii_case(name),
        }
    }

    /// True if a position stands still for as long as nobody writes, also while tables are polled.
    pub const fn has_write_position(self) -> bool {
        match self {
            Self::Postgres | Self::Sqlite => true,
            Self::Mysql => false,
        }
    }

    /// True if NULL sorts after every value in ascending order.
    pub const fn is_null_greatest(self) -> bool {
        match self {
            Self::Postgres => true,
            Self::Mysql | Self::Sqlite => false,
        }
    }

    /// True if a column, parameter or cast can hold values of any type, whatever it declares.
    pub const fn has_dynamic_types(self) -> bool {
        match self {
            Self::Mysql | Self::Postgres => false,
            Self::Sqlite => true,
        }
    }

    /// True if the database infers the type of each parameter, and converts a value to it.
    pub const fn types_parameters(self) -> bool {
        match self {
            Self::Postgres => true,
            Self::Mysql | Self::Sqlite => false,
        }
    }

    /// True if Tidings can send rows and run writes, and not only follow recordings.
    pub const fn serves_rows(self) -> bool {
        match self {
            Self::Postgres | Self::Sqlite => true,
            Self::Mysql => false,
        }
    }

    /// True if `-1 IN (big, id)` can be true where `big` is an unsigned `bigint` of 2^64 - 1.
    pub const fn ignores_sign_in_lists(self) -> bool {
        match self {
            Self::Mysql => true,
            Self::Postgres | Self::Sqlite => false,
        }
    }

    /// True if an operand of another type is converted, as in `1 || 2`, instead of selecting
    /// another overload or causing an error.
    pub const fn converts_operands(self) -> bool {
        match self {
            Self::Postgres => false,
            Self::Mysql | Self::Sqlite => true,
        }
    }

    /// True if booleans are a type of their own, and not the integers 0 and 1.
    pub const fn has_booleans(self) -> bool {
        match self {
            Self::Postgres => true,
            Self::Mysql | Self::Sqlite => false,
        }
    }

    /// True if a SELECT with aggregates can return a column that varies within a group.
    pub const fn allows_ungrouped_columns(self) -> bool {
        match self {
            Self::Postgres => false,
            Self::Mysql | Self::Sqlite => true,
        }
    }

    /// True if a change has an old key only if that row existed.
    pub const fn tells_inserts_from_updates(self) -> bool {
        match self {
            Self::Mysql | Self::Postgres => true,
            Self::Sqlite => false,
        }
    }

    /// True if changes lack only generated columns, which cannot change alone.
    pub const fn captures_stored_columns(self) -> bool {
        match self {
            Self::Postgres | Self::Sqlite => true,
            Self::Mysql => false,
        }
    }

    /// True if a write to a table that is not captured advances the position.
    pub const fn counts_uncaptured_writes(self) -> bool {
        match self {
            Self::Mysql | Self::Postgres => true,
            Self::Sqlite => false,
        }
    }
}
