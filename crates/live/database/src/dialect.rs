//! The rules in which SQL dialects differ.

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
}

impl Dialect {
    /// True if `identifier`, as written in a statement, refers to the object called `name`.
    pub fn refers_to(self, identifier: &str, is_quoted: bool, name: &str) -> bool {
        match self {
            Self::Postgres if is_quoted => identifier == name,
            Self::Postgres => identifier.to_ascii_lowercase() == name,
            Self::Sqlite => identifier.eq_ignore_ascii_case(name),
        }
    }

    /// True if NULL sorts after every value in ascending order.
    pub const fn is_null_greatest(self) -> bool {
        match self {
            Self::Postgres => true,
            Self::Sqlite => false,
        }
    }

    /// True if a column, parameter or cast can hold values of any type, whatever it declares.
    pub const fn has_dynamic_types(self) -> bool {
        match self {
            Self::Postgres => false,
            Self::Sqlite => true,
        }
    }

    /// True if an operand of another type is converted, as in `1 || 2`, instead of selecting
    /// another overload or causing an error.
    pub const fn converts_operands(self) -> bool {
        match self {
            Self::Postgres => false,
            Self::Sqlite => true,
        }
    }

    /// True if booleans are a type of their own, and not the integers 0 and 1.
    pub const fn has_booleans(self) -> bool {
        match self {
            Self::Postgres => true,
            Self::Sqlite => false,
        }
    }

    /// True if a SELECT with aggregates can return a column that varies within a group.
    pub const fn allows_ungrouped_columns(self) -> bool {
        match self {
            Self::Postgres => false,
            Self::Sqlite => true,
        }
    }

    /// True if a change has an old key only if that row existed.
    pub const fn tells_inserts_from_updates(self) -> bool {
        match self {
            Self::Postgres => true,
            Self::Sqlite => false,
        }
    }

    /// True if a write to a table that is not captured advances the position.
    pub const fn counts_uncaptured_writes(self) -> bool {
        match self {
            Self::Postgres => true,
            Self::Sqlite => false,
        }
    }
}
