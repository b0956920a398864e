//! Replaces `:name`, `params.name` and `claims.name` with inputs.
//!
//! This works on tokens, so that SQL which the parser does not know can have parameters too.

use std::ops::Range;

use auth::policy::Expression;
use database::{Catalog, Dialect, Type};
use sqlparser::tokenizer::Token;

use crate::input::{Inputs, Source};
use crate::text::Text;

/// The tokens that a whole expression follows, rather than an operand of a tighter operator.
pub(crate) const BEFORE_EXPRESSION: &str =
    "(|[|,|and|by|case|distinct|else|having|not|on|or|select|then|when|where";

/// Tokenizes declared SQL or a policy, and adds its inputs to `inputs`.
pub(crate) fn substitute(
    sql: &str,
    catalog: &Catalog,
    inputs: &mut Inputs,
) -> Result<Text, String> {
    let mut text = Text::statement(sql, catalog.dialect)?;
    let tokens = Vec::from_iter(text.lexemes.iter().map(|lexeme| lexeme.token.clone()));
    let separators = separating_colons(&text);
    let mut edits = Vec::new();
    let mut start = 0;
    while start < tokens.len() {
        match input(&tokens[start..], catalog)?.filter(|_| !separators.contains(&start)) {
            Some((source, len)) => {
                edits.push(text.edit(start..start + len, &format!("${}", inputs.add(source)))?);
                start += len;
            }
            None => {
                if let Some((len, standard)) = standard_form(&text, start) {
                    edits.push(text.edit(start..start + len, standard)?);
                }
                start += 1;
            }
        }
    }
    text.apply(edits);
    Ok(text)
}

/// Recognises optional parameters, lists and row counts, and rewrites the forms that a database
/// lacks. `limit_max` is the ceiling of `LIMIT :n`.
pub(crate) fn interpret(
    text: &mut Text,
    inputs: &mut Inputs,
    limit_max: i64,
) -> Result<(), String> {
    let mut edits = Vec::new();
    for position in 0..text.len() {
        let Some(index) = text.input(position) else {
            continue;
        };
        let input = &mut inputs.all[index];
        let Range { start, end } = with_parentheses(text, position);
        let with_cast = with_integer_cast(text, start..end);
        if text.follows(start, "=|== any|some") && start < position {
            input.is_list = true;
            match text.dialect {
                Dialect::Mysql | Dialect::Postgres => {}
                Dialect::Sqlite => {
                    edits.push(text.edit(start - 2..end, &format!("IN (${index})"))?)
                }
            }
        } else if text.follows(start, "coalesce|ifnull (") && text.is(end, ",") {
            input.is_optional = true;
        } else if let Some(max) = row_count_max(text, with_cast.clone(), limit_max) {
            if with_cast.end > end {
                edits.push(text.edit(with_cast, &format!("${index}"))?);
            }
            input.kind = Type::Int;
            input.max = Some(max);
        } else if let Some((operator, len)) = null_test(text, start..end)
            && let Some(path) = input.path()
            && let Ok(check) = Expression::parse(&format!("{path} {operator} null"))
        {
            // Postgres cannot infer a type for `$1 IS NULL`.
            input.is_optional = true;
            let check = inputs.add(Source::Check(check));
            edits.push(text.edit(start..end + len, &format!("${check}"))?);
        }
    }
    text.apply(edits);
    Ok(())
}

fn with_parentheses(text: &Text, position: usize) -> Range<usize> {
    let mut range = position..position + 1;
    while text.follows(range.start, "(") && text.is(range.end, ")") {
        range = range.start - 1..range.end + 1;
    }
    range
}

/// SQLAlchemy writes `LIMIT :n::INTEGER`.
fn with_integer_cast(text: &Text, Range { start, end }: Range<usize>) -> Range<usize> {
    let is_integer = text.is(end + 1, "int|int2|int4|int8|integer|bigint|smallint");
    if is_integer && text.is(end, "::") {
        start..end + 2
    } else if is_integer && text.follows(start, "cast (") && text.is(end, "as * )") {
        start - 2..end + 3
    } else {
        start..end
    }
}

/// The ceiling of the operand, if it is a whole LIMIT or OFFSET.
fn row_count_max(text: &Text, operand: Range<usize>, limit_max: i64) -> Option<i64> {
    const ENDS: &str = ")|,|fetch|for|limit|offset|on|returning|row|rows";
    let follows = |pattern| text.follows(operand.start, pattern);
    if operand.end < text.len() && !text.is(operand.end, ENDS) {
        return None;
    }
    // In SQLite's `LIMIT a, b`, the offset comes first.
    if follows("offset") || follows("limit") && text.is(operand.end, ",") {
        return Some(i64::MAX);
    }
    (follows("limit") || follows("limit * ,") || follows("fetch first|next")).then_some(limit_max)
}

/// If the operand is tested for NULL, the operator in the policy language and the test's length.
fn null_test(text: &Text, operand: Range<usize>) -> Option<(&'static str, usize)> {
    let is_assigned = || {
        let target = operand.start.saturating_sub(2);
        text.follows(operand.start, "=") && text.follows(target, "set|,") && text.has_keyword("set")
    };
    if operand.start > 0 && !text.follows(operand.start, BEFORE_EXPRESSION) && !is_assigned() {
        return None;
    }
    let tests = [
        ("is null", "=="),
        ("isnull", "=="),
        ("is not null", "!="),
        ("not null", "!="),
        ("notnull", "!="),
    ];
    let (words, operator) = tests
        .into_iter()
        .find(|(words, _)| text.is(operand.end, words))?;
    Some((operator, words.split(' ').count()))
}

/// The length and the standard spelling of a synonym that the parser lacks or prints differently.
fn standard_form(text: &Text, start: usize) -> Option<(usize, &'static str)> {
    let synonyms = [
        ("isnull", "IS NULL"),
        ("notnull", "IS NOT NULL"),
        ("full outer join", "FULL JOIN"),
    ];
    let (words, standard) = synonyms
        .into_iter()
        .find(|(words, _)| text.is_keyword(start, words))?;
    // In SQLite, an operator after `IS NULL` would apply to the NULL.
    let len = words.split(' ').count();
    let ends_operand = matches!(
        text.token(start + len),
        Token::Word(_) | Token::RParen | Token::Comma | Token::EOF
    );
    ends_operand.then_some((len, standard))
}

/// The colons of `tags[1:n]` and `json_object('a': id)`, which start no parameter.
fn separating_colons(text: &Text) -> Vec<usize> {
    let follows_operand = |index: usize| match text.token(index - 1) {
        Token::Word(_) => {
            !text.follows(index, BEFORE_EXPRESSION)
                && !text.follows(
                    index,
                    "between|escape|from|glob|ilike|is|like|to|value|zone",
                )
        }
        Token::Number(..) | Token::SingleQuotedString(_) | Token::RParen | Token::RBracket => true,
        _ => false,
    };
    let is_list = |start: &usize| {
        text.follows(*start, "[") || text.follows(*start, "json_object|json_objectagg (")
    };
    let members = (0..text.len())
        .filter(is_list)
        .flat_map(|start| text.level(start));
    members
        .filter(|index| text.is(*index, ":") && follows_operand(*index))
        .collect()
}

/// The input that `tokens` begin with, and how many of them it takes.
fn input(tokens: &[Token], catalog: &Catalog) -> Result<Option<(Source, usize)>, String> {
    let root = match tokens {
        [Token::Colon, Token::Word(name), ..] => {
            return Ok(Some((Source::Param(name.value.clone()), 2)));
        }
        [Token::Placeholder(text), ..] => {
            return Err(format!(
                "`{text}` is not supported; name the parameter, as in `:team`"
            ));
        }
        [Token::Word(word), ..] if word.quote_style.is_none() => word.value.to_ascii_lowercase(),
        _ => return Ok(None),
    };
    if root != "claims" && root != "params" {
        return Ok(None);
    }
    let tables = catalog
        .tables
        .iter()
        .filter(|it| it.name.eq_ignore_ascii_case(&root));
    let is_column = |name| {
        tables
            .clone()
            .flat_map(|it| &it.columns)
            .any(|it| it.name == name)
    };
    let (mut path, mut len) = (Vec::new(), 1);
    loop {
        let (name, step) = match &tokens[len..] {
            [Token::Period, Token::Word(name), ..] if len == 1 && is_column(&*name.value) => {
                return Err(format!(
                    "`{root}.{name}` is ambiguous; write `\"{root}\".{name}` for the column, or \
                     `{root}[\"{name}\"]` for the caller's value"
                ));
            }
            [Token::Period, Token::Word(name), ..] => (&*name.value, 2),
            [Token::LBracket, Token::Word(name), Token::RBracket, ..] => (&*name.value, 3),
            [
                Token::LBracket,
                Token::SingleQuotedString(name),
                Token::RBracket,
                ..,
            ] => (&**name, 3),
            // Brackets quote an identifier in SQLite.
            [Token::Word(name), ..] if name.quote_style == Some('[') => {
                (name.value.trim_matches(['"', '\'']), 1)
            }
            _ => break,
        };
        path.push(name.to_owned());
        len += step;
    }
    match (&*root, &path[..]) {
        (_, []) => Ok(None),
        ("claims", _) => Ok(Some((Source::Claim(path), len))),
        (_, [name]) => Ok(Some((Source::Param(name.clone()), len))),
        _ => Err(format!(
            "pass `params.{}` as a parameter of its own",
            path.join(".")
        )),
    }
}
