//! Parses declared SQL, with `:name`, `params.name` and `claims.name` replaced by inputs.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use database::{Catalog, Dialect, TableId};
use sqlparser::ast::{Expr, Statement, Visit, Visitor};
use sqlparser::dialect::{self, PostgreSqlDialect, SQLiteDialect};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

use crate::input::{Inputs, MARK, Source};
use crate::relation;

/// Syntax trees are printed, copied and dropped recursively.
const DEPTH_MAX: usize = 100;
const TOKENS_MAX: usize = 8_000;

/// The tables and views that `text` may refer to, directly or through views, in lower case.
pub fn names(catalog: &Catalog, text: &str, names: &mut BTreeSet<String>) {
    for token in tokenize(text, catalog.dialect).unwrap_or_default() {
        let Token::Word(word) = token.token else {
            continue;
        };
        let name = word.value.replace("\"\"", "\"").to_ascii_lowercase();
        if names.insert(name.clone()) {
            let tables = catalog
                .tables
                .iter()
                .filter(|it| it.name.eq_ignore_ascii_case(&name));
            for view in tables.filter_map(|it| it.view.as_ref()) {
                self::names(catalog, view, names);
            }
        }
    }
}

/// The line on which the statement with `index` starts in a Postgres script.
pub fn statement_line(script: &str, index: usize) -> Option<usize> {
    let mut tokens = Tokenizer::new(&PostgreSqlDialect {}, script)
        .tokenize_with_location()
        .ok()?;
    tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
    let statements = tokens.split(|token| token.token == Token::SemiColon);
    let first = statements.filter_map(<[_]>::first).nth(index)?;
    first.span.start.line.try_into().ok()
}

/// Finds a table by its exact name, or by its name in SQL.
pub fn find_table(catalog: &Catalog, name: &str) -> Result<TableId, String> {
    let exact = catalog
        .tables
        .iter()
        .position(|it| it.is_visible && it.name == name);
    exact.map(Ok).unwrap_or_else(|| {
        let tokens = tokenize(name, catalog.dialect)?;
        relation::find(
            catalog,
            &parse(tokens, catalog.dialect, |it| it.parse_object_name(false))?,
        )
    })
}

pub(crate) fn statement(
    text: &str,
    catalog: &Catalog,
    inputs: &mut Inputs,
) -> Result<Statement, String> {
    parse(
        with_inputs(text, catalog, inputs)?,
        catalog.dialect,
        Parser::parse_statement,
    )
}

pub(crate) fn view(text: &str, dialect: Dialect) -> Result<Statement, String> {
    parse(tokenize(text, dialect)?, dialect, Parser::parse_statement)
}

/// Parses a policy as SQL. `contains` becomes `<=>`, which has the precedence of a comparison.
pub(crate) fn policy(text: &str, catalog: &Catalog, inputs: &mut Inputs) -> Result<Expr, String> {
    let mut tokens = with_inputs(text, catalog, inputs)?;
    if has_mistaken_and(&tokens, catalog.dialect) {
        return Err("write `and` instead of `&&`".to_owned());
    }
    for index in 1..tokens.len() {
        let Token::Word(word) = &tokens[index].token else {
            continue;
        };
        tokens[index].token = match (&tokens[index - 1].token, word.quote_style) {
            (Token::Placeholder(_), None) if word.value.eq_ignore_ascii_case("contains") => {
                Token::Spaceship
            }
            (Token::DoubleEq | Token::Neq | Token::Spaceship, Some('"'))
                if tokens
                    .get(index + 1)
                    .is_none_or(|it| it.token != Token::Period) =>
            {
                Token::SingleQuotedString(word.value.replace('\'', "''"))
            }
            _ => continue,
        };
    }
    parse(tokens, catalog.dialect, Parser::parse_expr)
}

/// True if a `&&` cannot be the overlap operator. SQLite has none. In Postgres, it binds more
/// tightly than comparisons, so one between two of them chains them, which is a syntax error.
fn has_mistaken_and(tokens: &[TokenWithSpan], dialect: Dialect) -> bool {
    let mut overlaps = (0..tokens.len()).filter(|at| tokens[*at].token == Token::Overlap);
    overlaps.any(|at| {
        dialect == Dialect::Sqlite
            || is_compared(tokens[..at].iter().rev()) && is_compared(tokens[at + 1..].iter())
    })
}

/// True if `tokens` start with one value, such as `1` or `tasks.id`, and a comparison operator.
fn is_compared<'a>(mut tokens: impl Iterator<Item = &'a TokenWithSpan>) -> bool {
    loop {
        match tokens.nth(1).map(|it| &it.token) {
            Some(Token::Period) => {}
            Some(Token::Eq | Token::DoubleEq | Token::Neq) => return true,
            next => {
                return matches!(
                    next,
                    Some(Token::Lt | Token::LtEq | Token::Gt | Token::GtEq)
                );
            }
        }
    }
}

/// Rejects a double-quoted string in a policy that was probably meant as a column.
pub(crate) fn check_quotes(text: &str, catalog: &Catalog) -> Result<(), String> {
    let columns = catalog.tables.iter().flat_map(|it| &it.columns);
    for pair in tokenize(text, catalog.dialect)
        .unwrap_or_default()
        .windows(2)
    {
        if let (op, Token::Word(word)) = (&pair[0].token, &pair[1].token)
            && word.quote_style == Some('"')
            && ["==", "<>", "contains"].contains(&&*op.to_string())
            // A plain name needs no quotes, but after `!=` a mistake would allow every row.
            && (*op == Token::Neq || word.value.contains(|it: char| it.is_uppercase() || it == ' '))
            && columns.clone().any(|it| it.name == word.value)
        {
            let name = &word.value;
            return Err(format!(
                "{word} is ambiguous; write '{name}' for a string, or ({word}) for the column"
            ));
        }
    }
    Ok(())
}

fn with_inputs(
    text: &str,
    catalog: &Catalog,
    inputs: &mut Inputs,
) -> Result<Vec<TokenWithSpan>, String> {
    let (tokens, spans): (Vec<_>, Vec<_>) = tokenize(text, catalog.dialect)?
        .into_iter()
        .map(|it| (it.token, it.span))
        .unzip();
    let (mut out, mut at) = (Vec::new(), 0);
    while at < tokens.len() {
        let (token, len) = match input(&tokens[at..], catalog)? {
            Some((source, len)) => (Token::Placeholder(inputs.add(source)), len),
            None => (tokens[at].clone(), 1),
        };
        out.push(TokenWithSpan::new(token, spans[at]));
        at += len;
    }
    Ok(out)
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
        // sqlparser would print it with an extra quote.
        [Token::SingleQuotedString(text), ..] if text.contains("\\'") => {
            return Err(format!(
                "split '{text}' with `||` between the backslash and the quote"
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

fn tokenize(text: &str, dialect: Dialect) -> Result<Vec<TokenWithSpan>, String> {
    let mut tokenizer = Tokenizer::new(grammar(dialect), text).with_unescape(false);
    let mut tokens = tokenizer
        .tokenize_with_location()
        .map_err(|error| format!("syntax error: {error}"))?;
    tokens.retain(|it| !matches!(it.token, Token::Whitespace(_)));
    for TokenWithSpan { token, span } in &mut tokens {
        // sqlparser reads the integer 0x04 as the blob X'04', which is one character longer.
        if let Token::HexStringLiteral(digits) = token
            && span.end.column == span.start.column + digits.len() as u64 + 2
        {
            *token = Token::Number(format!("0x{digits}"), false);
        }
    }
    if tokens.len() > TOKENS_MAX || tokens.iter().any(|it| it.to_string().contains(MARK)) {
        return Err(format!(
            "SQL must have at most {TOKENS_MAX} tokens and no NUL character"
        ));
    }
    Ok(tokens)
}

fn parse<T: Visit>(
    tokens: Vec<TokenWithSpan>,
    dialect: Dialect,
    rule: impl FnOnce(&mut Parser<'static>) -> Result<T, ParserError>,
) -> Result<T, String> {
    let mut parser = Parser::new(grammar(dialect)).with_tokens_with_locations(tokens);
    let parsed = rule(&mut parser).and_then(|parsed| {
        let expected = match parser.consume_token(&Token::SemiColon) {
            true => "one statement per string",
            false => "the end",
        };
        match parser.peek_token() {
            next if next.token == Token::EOF => Ok(parsed),
            next => parser.expected(expected, next),
        }
    });
    if parsed
        .as_ref()
        .is_ok_and(|it| it.visit(&mut Depth(0)).is_break())
    {
        return Err(format!(
            "an expression chains over {DEPTH_MAX} operators; use IN, or group them"
        ));
    }
    parsed.map_err(|error| {
        let message = error.to_string().replace("sql parser", "syntax");
        message
            .split(MARK)
            .step_by(2)
            .collect::<Vec<_>>()
            .join("a parameter")
    })
}

struct Depth(usize);

impl Visitor for Depth {
    type Break = ();

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.0 += 1;
        if self.0 > DEPTH_MAX {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.0 -= 1;
        ControlFlow::Continue(())
    }
}

fn grammar(dialect: Dialect) -> &'static dyn dialect::Dialect {
    match dialect {
        Dialect::Sqlite => &SQLiteDialect {},
        Dialect::Postgres => &PostgreSqlDialect {},
    }
}
