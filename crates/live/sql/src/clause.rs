//! Finds and edits the clauses of a SELECT by their reserved words.

use std::ops::Range;

use database::Dialect;
use sqlparser::tokenizer::Token;

use crate::error::PlanError;
use crate::mysql;
use crate::text::{Edit, Text};

pub(crate) const SET_OPERATORS: &str = "union|intersect|except";

/// Rejects anything but a SELECT whose rows depend only on the data.
pub(crate) fn check_select(text: &Text) -> Result<(), PlanError> {
    let has = |pattern| (0..text.len()).any(|index| text.is(index, pattern));
    let updates =
        text.has_keyword("set") && has("as|materialized ( update") || text.has_keyword(") update");
    let writes = updates || text.has_keyword("into") || has("(|) delete from");
    if writes || !text.is(0, "select|with|values|table|(") {
        let message = "a query must be a SELECT; check its spelling, or declare it in [mutations]";
        return Err(PlanError::malformed(message));
    }
    for lock in [
        "FOR UPDATE",
        "FOR SHARE",
        "FOR NO KEY UPDATE",
        "FOR KEY SHARE",
    ] {
        if text.has_keyword(lock) {
            return Err(format!("a live query cannot lock rows; remove `{lock}`").into());
        }
    }
    if text.has_keyword("tablesample * (") {
        return Err("TABLESAMPLE is not deterministic; use ORDER BY and LIMIT".into());
    }
    match text.dialect {
        Dialect::Mysql => Ok(mysql::check_select(text)?),
        Dialect::Postgres | Dialect::Sqlite => Ok(()),
    }
}

/// Adds `condition` to the WHERE clause of each outermost SELECT.
pub(crate) fn restrict(text: &mut Text, condition: &Text) -> Result<(), String> {
    let mut edits = Vec::new();
    let mut queries = vec![0];
    while let Some(start) = queries.pop() {
        for branch in branches(text, start) {
            if text.is(branch, "(") {
                queries.push(branch + 1);
            } else if text.is(branch, "select") {
                edits.extend(add_condition(text, branch, condition)?);
            } else {
                return Err(
                    "a row policy needs a SELECT; write `SELECT * FROM (VALUES …) v`".into(),
                );
            }
        }
    }
    text.apply(edits);
    Ok(())
}

/// For the SELECT at `select`, to which [`restrict`] has added a condition: the positions of the
/// original WHERE condition, if it had one, and of the added one.
pub(crate) fn restriction(text: &Text, select: usize) -> (Option<Range<usize>>, Range<usize>) {
    let start = find(text, select, &["where"]) + 2;
    let first = start..text.level_end(start);
    if !text.is(first.end, ") and (") {
        return (None, first);
    }
    let added = first.end + 3;
    (Some(first), added..text.level_end(added))
}

/// Rewrites `LIMIT ALL`, and OFFSET before LIMIT, for SQLite. Returns a warning for each.
pub(crate) fn translate_limits(text: &mut Text) -> Result<Vec<String>, String> {
    let mut warnings = Vec::new();
    for start in (0..text.len()).rev() {
        // `offset` can also be a column, but no operand follows a column.
        let has_operand = matches!(
            text.token(start + 1),
            Token::Number(..) | Token::Placeholder(_)
        ) || text.is(start + 1, "(|cast");
        if text.is_keyword(start, "limit all") && text.level_end(start) == start + 2 {
            text.apply(vec![text.edit(start..start + 2, "")?]);
            warnings.push("SQLite has no `LIMIT ALL`; remove it".to_owned());
        } else if text.is_keyword(start, "offset") && has_operand {
            let offset = start..find(text, start, &["limit"]);
            let end = text.level_end(start);
            if offset.end < end {
                let moved = (at(end), text.slice(offset.clone()));
                text.apply(vec![text.edit(offset, "")?, moved]);
                warnings.push("SQLite has no OFFSET before LIMIT; write LIMIT first".to_owned());
            }
        }
    }
    Ok(warnings)
}

/// Adds to the select list and the order of a plain SELECT, and optionally removes its LIMIT.
pub(crate) fn extend(
    text: &mut Text,
    columns: &[String],
    order: &[String],
    keeps_limit: bool,
) -> Result<(), String> {
    let from = find(text, 0, &["from"]);
    let limit = find(text, from, &[limit_keywords(text)]);
    let mut edits = Vec::new();

    if !text.is(find(text, limit, &["with ties"]), "with") {
        let is_ordered = find(text, from, &["order by"]) < limit;
        let prefix = if is_ordered { "," } else { "ORDER BY" };
        edits.push(text.edit(at(limit), &format!("{prefix} {}", order.join(", ")))?);
    }
    if !keeps_limit {
        edits.push(text.edit(limit..text.len(), "")?);
    }
    text.apply(edits);
    add_columns(text, columns)
}

/// Adds to the select list of a query that is one SELECT.
pub(crate) fn add_columns(text: &mut Text, columns: &[String]) -> Result<(), String> {
    let is_clause =
        |index: &usize| text.is_keyword(*index, "from") && !text.follows(*index, "distinct");
    let from = text
        .level(0)
        .find(is_clause)
        .ok_or("it has no FROM clause")?;
    let edits = columns
        .iter()
        .map(|column| text.edit(at(from), &format!(", {column}")));
    text.apply(edits.collect::<Result<_, _>>()?);
    Ok(())
}

/// The empty range, for an insertion before `position`.
pub(crate) const fn at(position: usize) -> Range<usize> {
    position..position
}

/// The start of each operand of the set operations in the query at `start`, after any WITH.
fn branches(text: &Text, start: usize) -> Vec<usize> {
    // A CTE ends with the only `)` that neither `AS` nor a comma follows.
    let is_body = |index: &usize| {
        !text.is(start, "with") || text.follows(*index, ")") && !text.is(*index, "as|,")
    };
    let first = text.level(start).find(is_body).unwrap_or(start);
    let operators = text
        .level(first)
        .filter(|index| text.is_keyword(*index, SET_OPERATORS));
    let others = operators.map(|index| index + 1 + usize::from(text.is(index + 1, "all|distinct")));
    [first].into_iter().chain(others).collect()
}

fn add_condition(text: &Text, select: usize, condition: &Text) -> Result<Vec<Edit>, String> {
    let later_clauses = [
        "group|order by",
        "having",
        "window * as",
        SET_OPERATORS,
        limit_keywords(text),
    ];
    let end = find(text, select, &later_clauses);
    let start = find(text, select, &["where"]);
    let mut edits = if start < end {
        vec![
            text.edit(at(start + 1), "(")?,
            text.edit(at(end), ") AND (")?,
        ]
    } else {
        vec![text.edit(at(end), "WHERE (")?]
    };
    edits.extend([(at(end), condition.clone()), text.edit(at(end), ")")?]);
    Ok(edits)
}

/// The first of `keywords` on the level of `start`, or the end of that level.
fn find(text: &Text, start: usize, keywords: &[&str]) -> usize {
    let is_wanted = |index: &usize| keywords.iter().any(|word| text.is_keyword(*index, word));
    text.level(start)
        .find(is_wanted)
        .unwrap_or_else(|| text.level_end(start))
}

/// In SQLite, `offset` and `fetch` can be names.
const fn limit_keywords(text: &Text) -> &'static str {
    match text.dialect {
        Dialect::Postgres => "limit|offset|fetch",
        Dialect::Mysql | Dialect::Sqlite => "limit",
    }
}
