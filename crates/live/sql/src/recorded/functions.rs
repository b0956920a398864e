//! Finds the functions of a database that can write, by the tokens of their bodies.
//!
//! ```text
//! stamp     update visits set …          writes
//! greet     return concat(stamp(), …)    writes, because `stamp` does
//! lookup    execute 'select …'           may write, because its statement is not visible
//! total     select … for update          only reads
//! ```
//!
//! A doubt counts as a write, which costs a page its refetches, but never the database a row.

use std::collections::BTreeSet;

use database::{Dialect, Function};
use sqlparser::tokenizer::Token;

use super::outline::name_at;
use crate::text::Text;

/// The first words of further statements with an effect. They are also common names.
const COMMANDS: &str = "alter|call|copy|create|do|drop|grant|notify|refresh|revoke";

/// The tokens after which a statement of a body begins.
const BEFORE_STATEMENT: &str = ";|atomic|begin|do|else|loop|repeat|then";

/// The lower-case names of the built-in functions that write, and of those `functions` that can.
pub fn writing_functions(functions: &[Function], dialect: Dialect) -> BTreeSet<String> {
    let mut writing = BTreeSet::from_iter(built_in(dialect).iter().map(ToString::to_string));
    let mut callers = Vec::new();
    for function in functions {
        let body = function.body.as_deref();
        match body.and_then(|body| Text::unlimited(body, dialect).ok()) {
            Some(text) if !has_write(&text) => callers.push((&function.name, calls(&text))),
            _ => _ = writing.insert(function.name.clone()),
        }
    }
    while let Some(index) = callers
        .iter()
        .position(|(_, calls)| !calls.is_disjoint(&writing))
    {
        writing.insert(callers.swap_remove(index).0.clone());
    }
    writing
}

/// True if `sql` calls one of the functions with these lower-case `names`.
pub fn calls_any(sql: &str, names: &BTreeSet<String>, dialect: Dialect) -> bool {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"_$".contains(letter);
    let ends_with_name = |before: &str| {
        let name = before.trim_end_matches(is_separator);
        let name = name.rsplit(is_separator).next().unwrap_or_default();
        names.contains(&name.to_lowercase())
    };
    // Most statements are ruled out without the tokenizer.
    sql.split('(').any(ends_with_name)
        && Text::unlimited(sql, dialect).map_or(true, |text| !calls(&text).is_disjoint(names))
}

const fn built_in(dialect: Dialect) -> &'static [&'static str] {
    match dialect {
        Dialect::Postgres => &[
            "dblink_exec",
            "lo_create",
            "lo_from_bytea",
            "lo_import",
            "lo_put",
            "lo_unlink",
            "nextval",
            "pg_logical_emit_message",
            "pg_notify",
            "setval",
        ],
        // MariaDB has sequences.
        Dialect::Mysql => &["nextval", "setval"],
        Dialect::Sqlite => &[],
    }
}

fn has_write(text: &Text) -> bool {
    (0..text.len()).any(|position| {
        let is = |pattern| text.is_keyword(position, pattern);
        let is_first = position == 0 || text.follows(position, BEFORE_STATEMENT);
        // With a bracket, some of these are functions for strings and numbers.
        is("delete|insert|merge|replace|truncate") && !text.is(position + 1, "(")
            || is("update") && !text.follows(position, "for|key")
            || is("execute")
            || is_first && is(COMMANDS)
    })
}

fn calls(text: &Text) -> BTreeSet<String> {
    let is_called = |position: &usize| *text.token(position + 1) == Token::LParen;
    let positions = (0..text.len()).filter(is_called);
    let names = positions.filter_map(|position| name_at(text, position));
    names.map(|name| name.to_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_writes_if_its_body_or_a_function_in_it_can() {
        let cases = [
            ("outer", Some("begin return \"Inner\"(); end"), true),
            ("inner", Some("select public.stamp(1)"), true),
            ("stamp", Some("update visits set n = n + 1"), true),
            ("cte", Some("with a as (delete from t) select 1"), true),
            ("dynamic", Some("begin execute 'select 1'; end"), true),
            ("procedure", Some("begin call archive(); end"), true),
            ("number", Some("select nextval('numbers')"), true),
            ("unclosed", Some("select '"), true),
            ("hidden", None, true),
            ("locks", Some("select n from t for no key update"), false),
            ("strings", Some("select replace(copy, 'delete', '')"), false),
            ("recursive", Some("select recursive() -- stamp()"), false),
        ];
        let functions = cases.map(|(name, body, _)| Function {
            name: name.to_owned(),
            body: body.map(str::to_owned),
        });
        let writing = writing_functions(&functions, Dialect::Postgres);
        for (name, _, writes) in cases {
            assert_eq!(writing.contains(name), writes, "{name}");
        }
    }

    #[test]
    fn only_a_call_outside_strings_and_comments_counts() {
        let names = BTreeSet::from(["stamp".to_owned()]);
        for (sql, expected) in [
            ("select STAMP (1)", true),
            ("select * from app.\"stamp\"()", true),
            ("select stamp, timestamp(1)", false),
            ("select 'stamp()' /* stamp() */", false),
        ] {
            assert_eq!(calls_any(sql, &names, Dialect::Postgres), expected, "{sql}");
        }
    }
}
