//! What a statement does that the log has as text. It looks only at words, and errs towards more.

use std::collections::BTreeSet;

use database::{Error, TableId};

use super::coverage::Coverage;

/// What the first words of a statement reveal.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Class {
    Begin,
    Commit,
    /// It ends the transaction, some of whose logged rows stay.
    Rollback,
    /// It undoes some of the rows so far.
    PartialRollback,
    /// It commits the rows of an earlier transaction.
    XaCommit,
    Harmless,
    /// Through triggers, views and functions, it can write to any table of any database.
    Write,
    /// See [`invalidated_by`].
    Other,
}

pub(super) fn classify(sql: &str) -> Class {
    let [first, second] = keywords(sql);
    match (&*first, &*second) {
        ("begin", _) | ("xa", "start") => Class::Begin,
        ("commit", _) => Class::Commit,
        ("rollback", "") => Class::Rollback,
        ("rollback", _) => Class::PartialRollback,
        ("xa", "commit") => Class::XaCommit,
        ("xa" | "savepoint" | "release" | "flush" | "grant" | "revoke", _)
        // MariaDB's ANALYZE UPDATE runs its statement.
        | ("analyze", "table" | "tables")
        // Sessions in the format STATEMENT log these too.
        | ("create" | "drop", "temporary")
        // These would seem to name a table called `user` or `password`.
        | ("create" | "alter", "user")
        | ("set", "password") => Class::Harmless,
        ("insert" | "replace" | "update" | "delete" | "select" | "with", _) => Class::Write,
        _ => Class::Other,
    }
}

/// The tables that a statement of [`Class::Other`] can change, if `database` is the session's
/// default. Fails with [`Error::SchemaChanged`] if it can change their definitions.
pub(super) fn invalidated_by(
    sql: &str,
    database: &str,
    coverage: &Coverage,
) -> Result<BTreeSet<TableId>, Error> {
    let [first, second] = keywords(sql);
    let sql = sql.to_ascii_lowercase();
    let all_words = std::cell::LazyCell::new(|| BTreeSet::from_iter(words(&sql)));
    // Another name can be spelled in several ways, by its quotes and the client's character set.
    let mentions = |name: &str| {
        !name.chars().all(is_word_letter) || all_words.contains(&*name.to_ascii_lowercase())
    };
    let may_be_ours = || coverage.is_ours(database) || mentions(&coverage.database);
    let names_our_object = || may_be_ours() && coverage.names.iter().any(|name| mentions(name));
    match (&*first, &*second) {
        ("truncate", _) => {
            let tables = coverage.tables.iter();
            let named = tables.filter(|(name, _)| may_be_ours() && mentions(name));
            Ok(named.filter_map(|(_, table)| table.id).collect())
        }
        ("create" | "drop", "database" | "schema" | "or") if mentions(&coverage.database) => {
            Err(Error::SchemaChanged)
        }
        _ if names_our_object() => Err(Error::SchemaChanged),
        ("create" | "alter" | "drop" | "rename" | "optimize" | "repair", _) => Ok(BTreeSet::new()),
        _ => Ok(coverage.captured.clone()),
    }
}

/// The first two words, in lower case.
fn keywords(sql: &str) -> [String; 2] {
    let mut words = words(skip_comments(sql));
    std::array::from_fn(|_| words.next().unwrap_or_default().to_ascii_lowercase())
}

pub(super) const fn is_word_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_' || letter == '$'
}

/// Also the words of strings and comments.
fn words(sql: &str) -> impl Iterator<Item = &str> {
    let words = sql.split(|letter| !is_word_letter(letter));
    words.filter(|word| !word.is_empty())
}

/// Skips the comments at the start. One that the server runs, such as `/*!40000 ALTER … */`, is
/// kept, so its version is the first word, and its statement counts as unknown.
fn skip_comments(mut sql: &str) -> &str {
    loop {
        sql = sql.trim_start();
        let (rest, end) = match sql.as_bytes() {
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'm' | b'M', b'!', ..] => return sql,
            [b'/', b'*', ..] => (&sql[2..], "*/"),
            [b'-', b'-', ..] | [b'#', ..] => (sql, "\n"),
            _ => return sql,
        };
        sql = rest.split_once(end).unwrap_or_default().1;
    }
}
