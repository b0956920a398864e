//! Finds the writes of a mutation's statement, and makes them countable for `require_rows`.
//!
//! A database reports one row count for a statement: that of its main clause. On Postgres, a WITH
//! clause can have writes of its own, so this statement reports a row even if no task matches:
//!
//! ```text
//! with done as (update tasks set done = true where id = $1) insert into log values ($1)
//! ```
//!
//! It is therefore rewritten to return rows only if each of its writes has affected one:
//!
//! ```text
//! with done as (update tasks set done = true where id = $1 RETURNING 1),
//!   _tidings_main AS MATERIALIZED (insert into log values ($1) RETURNING 1)
//! SELECT * FROM _tidings_main WHERE EXISTS (SELECT 1 FROM done)
//! ```
//!
//! This works on tokens, because the binder does not know MERGE.

use crate::clause::at;
use crate::text::{Edit, Text};

const WRITE_VERBS: &str = "insert|replace|update|delete|merge";
const OTHER_VERBS: &str = "select|values|table|call";

/// The tokens that the name of a CTE follows.
const BEFORE_CTE_NAME: &str = "with|recursive|,";

/// The INSERT, UPDATE, DELETE and MERGE clauses of one statement.
pub(super) struct Writes<'a> {
    text: &'a Text,
    /// The position of the main clause, which may be a SELECT.
    main: usize,
    /// The name of each CTE that writes, and the position of its verb.
    ctes: Vec<(&'a str, usize)>,
}

impl<'a> Writes<'a> {
    pub(super) fn find(text: &'a Text) -> Self {
        let main = main_clause(text, 0);
        let mut ctes = Vec::new();
        let mut name = "";
        for position in text.level(0).take_while(|position| *position < main) {
            if text.follows(position, BEFORE_CTE_NAME) {
                name = &text.lexemes[position].spelling;
            } else if text.is(position, "(") && text.follows(position, "as|materialized") {
                ctes.push((name, main_clause(text, position + 1)));
            }
        }
        ctes.retain(|(_, verb)| text.is(*verb, WRITE_VERBS));
        Self { text, main, ctes }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.verbs().next().is_none()
    }

    /// A statement with the same effect, which returns or changes a row only if each write affects
    /// one. `None` if the original does that already.
    ///
    /// With `needs_returning`, the database does not count the rows of the main clause.
    pub(super) fn counted(&self, needs_returning: bool) -> Result<Option<Text>, String> {
        let text = self.text;
        let starts_write = |position| {
            text.follows(position, "(") && text.is(position, "insert|update|delete|merge")
        };
        if text.is(0, "(") && (0..text.len()).any(starts_write) {
            return Err("for `require_rows`, remove the parentheses around the statement".into());
        }
        if self.ctes.is_empty() && !needs_returning {
            return Ok(None);
        }
        let mut edits = Vec::new();
        for verb in self.verbs() {
            if !self.has_keyword(verb, "returning") {
                edits.push(text.edit(at(text.level_end(verb)), "RETURNING 1")?);
            }
        }
        if !self.ctes.is_empty() {
            edits.extend(self.wrap_main_clause()?);
        }
        let mut counted = text.clone();
        counted.apply(edits);
        Ok(Some(counted))
    }

    fn wrap_main_clause(&self) -> Result<[Edit; 2], String> {
        let exists = |(name, _): &(&str, usize)| format!("EXISTS (SELECT 1 FROM {name})");
        let condition = Vec::from_iter(self.ctes.iter().map(exists)).join(" AND ");
        let select = if self.text.is(self.main, WRITE_VERBS) {
            "SELECT * FROM _tidings_main WHERE"
        } else {
            // A SELECT need not return a row, but must run to its end for the functions it calls.
            "SELECT count(*) FROM _tidings_main HAVING"
        };
        let start = ", _tidings_main AS MATERIALIZED (";
        let end = format!(") {select} {condition}");
        Ok([
            self.text.edit(at(self.main), start)?,
            self.text.edit(at(self.text.len()), &end)?,
        ])
    }

    /// The position of each write's first keyword.
    fn verbs(&self) -> impl Iterator<Item = usize> {
        let main = self.text.is(self.main, WRITE_VERBS).then_some(self.main);
        self.ctes.iter().map(|(_, verb)| *verb).chain(main)
    }

    /// True if the clause at `verb` has one of `keywords` outside parentheses.
    fn has_keyword(&self, verb: usize, keywords: &str) -> bool {
        let mut positions = self.text.level(verb);
        positions.any(|position| self.text.is_keyword(position, keywords))
    }
}

/// The position after the WITH clause of the statement at `start`, or `start` if it has none.
fn main_clause(text: &Text, start: usize) -> usize {
    let is_main = |position: &usize| {
        let is_verb = text.is(*position, WRITE_VERBS) || text.is(*position, OTHER_VERBS);
        let is_nested_query = text.is(*position, "(") && text.follows(*position, ")");
        is_verb && !text.follows(*position, BEFORE_CTE_NAME) || is_nested_query
    };
    if text.is(start, "with") {
        text.level(start).find(is_main).unwrap_or(start)
    } else {
        start
    }
}
