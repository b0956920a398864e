//! Divides the application's `sql_mode` into what a read adopts, and what prevents a plan.
//!
//! | mode | statement | outcome |
//! |---|---|---|
//! | `NO_ZERO_DATE` | `where date(text) is null` | It is read in that mode |
//! | `ANSI_QUOTES` | `where title = 'a'` | It is read without the mode, and means the same |
//! | `ANSI_QUOTES` | `where "title" = 'a'` | By tables, because our parser sees a string |
//! | `EMPTY_STRING_IS_NULL` | any | By tables, because our predicates compare `''` as text |
//!
//! A mode that is not listed here is treated like the last. So are `ORACLE` and `MSSQL`, which have
//! a grammar of their own, and the modes in which the server reads a value otherwise than our
//! predicates do: `ALLOW_INVALID_DATES`, `PAD_CHAR_TO_FULL_LENGTH` and `TIME_…_FRACTIONAL`.

use std::collections::BTreeSet;

/// These change only what the server computes or writes. They make no difference to a trace.
const ADOPTED: &str = "ERROR_FOR_DIVISION_BY_ZERO IGNORE_BAD_TABLE_OPTIONS NO_AUTO_CREATE_USER \
    NO_AUTO_VALUE_ON_ZERO NO_BACKSLASH_ESCAPES NO_DIR_IN_CREATE NO_ENGINE_SUBSTITUTION \
    NO_FIELD_OPTIONS NO_KEY_OPTIONS NO_TABLE_OPTIONS NO_UNSIGNED_SUBTRACTION NO_ZERO_DATE \
    NO_ZERO_IN_DATE REAL_AS_FLOAT SIMULTANEOUS_ASSIGNMENT STRICT_ALL_TABLES STRICT_TRANS_TABLES";

/// These only decide how a text is parsed, or whether it is accepted, and could break the SQL that
/// we derive. `ANSI` and `TRADITIONAL` stand for other modes, which the server lists too.
const OMITTED: &str = "ANSI ANSI_QUOTES HIGH_NOT_PRECEDENCE IGNORE_SPACE ONLY_FULL_GROUP_BY \
    PIPES_AS_CONCAT TRADITIONAL";

/// The text that the server parses otherwise than we do in each mode. We write a NUL as `\0`.
const SYNTAX: [(&str, &str); 5] = [
    ("ANSI_QUOTES", "\""),
    ("HIGH_NOT_PRECEDENCE", "not"),
    ("NO_BACKSLASH_ESCAPES", "\\"),
    ("NO_BACKSLASH_ESCAPES", "\0"),
    ("PIPES_AS_CONCAT", "||"),
];

#[derive(Debug)]
pub(super) struct SqlMode(BTreeSet<String>);

impl SqlMode {
    /// Takes the value of `@@sql_mode`.
    pub(super) fn new(value: &str) -> Self {
        Self(value.split_terminator(',').map(str::to_owned).collect())
    }

    /// The `sql_mode` of our reads.
    pub(super) fn adopted(&self) -> String {
        let modes = self.0.iter().map(String::as_str);
        Vec::from_iter(modes.filter(|mode| is_among(mode, ADOPTED))).join(",")
    }

    /// A mode under which the statement `sql` must not be planned.
    pub(super) fn obstacle(&self, sql: &str) -> Option<&str> {
        self.0.iter().map(String::as_str).find(|mode| {
            let is_known = is_among(mode, ADOPTED) || is_among(mode, OMITTED);
            let mut syntax = SYNTAX.iter().filter(|(name, _)| name == mode);
            !is_known || syntax.any(|(_, text)| sql.to_ascii_lowercase().contains(text))
        })
    }
}

fn is_among(mode: &str, modes: &str) -> bool {
    modes.split(' ').any(|listed| listed == mode)
}
