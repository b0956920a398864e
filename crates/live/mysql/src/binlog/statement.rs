//! What a statement does that the log has as text. It looks only at words, and errs towards more.

use std::collections::BTreeSet;

use database::TableId;

use super::coverage::Coverage;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Begin,
    Commit,
    /// It ends the transaction, some of whose logged rows stay.
    Rollback,
    /// It undoes some of the rows so far.
    PartialRollback,
    /// It commits the rows of an earlier transaction.
    XaCommit,
    Invalidate(BTreeSet<TableId>),
    SchemaChange,
}

/// `database` is the session's default.
pub(super) fn effect(sql: &str, database: &str, coverage: &Coverage) -> Effect {
    let sql = sql.to_ascii_lowercase();
    let mut keywords = words(skip_comments(&sql));
    let first = keywords.next().unwrap_or_default();
    let second = keywords.next().unwrap_or_default();
    let all_words = std::cell::LazyCell::new(|| BTreeSet::from_iter(words(&sql)));
    // Another name can be spelled in several ways, by its quotes and the client's character set.
    let mentions = |name: &str| {
        !name.chars().all(is_word_letter) || all_words.contains(&*name.to_ascii_lowercase())
    };
    let may_be_ours = || coverage.is_ours(database) || mentions(&coverage.database);
    let names_our_object = || may_be_ours() && coverage.names.iter().any(|name| mentions(name));
    let nothing = Effect::Invalidate(BTreeSet::new());
    match (first, second) {
        ("begin", _) | ("xa", "start") => Effect::Begin,
        ("commit", _) => Effect::Commit,
        ("rollback", "") => Effect::Rollback,
        ("rollback", _) => Effect::PartialRollback,
        ("xa", "commit") => Effect::XaCommit,
        ("xa" | "savepoint" | "release" | "analyze" | "flush" | "grant" | "revoke", _) => nothing,
        // Sessions in the format STATEMENT log these too.
        ("create" | "drop", "temporary") => nothing,
        ("truncate", _) => {
            let tables = coverage.tables.iter();
            let named = tables.filter(|(name, _)| may_be_ours() && mentions(name));
            Effect::Invalidate(named.filter_map(|(_, table)| table.id).collect())
        }
        ("create" | "drop", "database" | "schema" | "or") if mentions(&coverage.database) => {
            Effect::SchemaChange
        }
        // Through triggers, views and functions, these can write to any table of any database.
        ("insert" | "replace" | "update" | "delete" | "select" | "with", _) => {
            Effect::Invalidate(coverage.captured.clone())
        }
        _ if names_our_object() => Effect::SchemaChange,
        ("create" | "alter" | "drop" | "rename" | "optimize" | "repair", _) => nothing,
        _ => Effect::Invalidate(coverage.captured.clone()),
    }
}

const fn is_word_letter(letter: char) -> bool {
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
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'm', b'!', ..] => return sql,
            [b'/', b'*', ..] => (&sql[2..], "*/"),
            [b'-', b'-', ..] | [b'#', ..] => (sql, "\n"),
            _ => return sql,
        };
        sql = rest.split_once(end).unwrap_or_default().1;
    }
}
