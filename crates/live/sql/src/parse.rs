//! Parses a [`Text`]. In the syntax tree, a span's column is the position of a token.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use database::{Catalog, Dialect, Table, TableId};
use sqlparser::ast::{Expr, Statement, Visit, Visitor};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer};

use crate::input::Inputs;
use crate::text::{Lexeme, Text, grammar};
use crate::{bind, placeholder};

/// Syntax trees are printed, copied and dropped recursively.
const DEPTH_MAX: usize = 100;

/// The parser recurses once for a pair of brackets, and twice for a subquery.
const PARSER_DEPTH_MAX: usize = 50;

/// Ordinary names that sqlparser reserves for the sake of other databases.
const FOREIGN_KEYWORDS: &str = "anti|asof|cluster|connect|distribute|div|exclude|explain|format|\
    global|map|member|minus|open|output|pivot|prewhere|prior|qualify|rlike|sample|semi|settings|\
    sort|start|struct|top|unpivot|view|xor";

#[derive(Debug, thiserror::Error)]
pub(crate) enum ParseError {
    /// The text is wrong, or uses grammar that sqlparser lacks.
    #[error("{0}")]
    Syntax(String),
    #[error("an expression chains over {DEPTH_MAX} operators; bracket them in groups, or use IN")]
    TooDeep,
    #[error("brackets and subqueries nest beyond the parser's limit of {PARSER_DEPTH_MAX} levels")]
    TooNested,
}

/// The objects that `sql` may refer to, directly or through views, in lower case.
pub fn names(catalog: &Catalog, sql: &str, names: &mut BTreeSet<String>) {
    for lexeme in lexemes(sql, catalog.dialect) {
        let Token::Word(word) = lexeme.token else {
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
    let tables = catalog.tables.iter().enumerate();
    let mut visible = tables.filter(|(_, table)| table.is_visible);
    if let Some((id, _)) = visible.clone().find(|(_, table)| table.name == name) {
        return Ok(id);
    }
    let text = Text::new(name, catalog.dialect)?;
    let sql_name = parse(&text, |parser| parser.parse_object_name(false));
    let sql_name = sql_name.map_err(|error| error.to_string())?;
    bind::find_table(catalog, &sql_name).map_err(|error| {
        // In SQL the fix would be quotes, but here the exact name is enough.
        match visible.find(|(_, table)| table.name.eq_ignore_ascii_case(name)) {
            Some((_, table)) => format!("unknown table `{name}`; did you mean `{}`?", table.name),
            None => error,
        }
    })
}

pub(crate) fn statement(text: &Text) -> Result<Statement, ParseError> {
    parse(text, Parser::parse_statement)
}

pub(crate) fn expression(text: &Text) -> Result<Expr, ParseError> {
    parse(text, Parser::parse_expr)
}

/// The SELECT that defines a view.
pub(crate) fn view_text(view: &Table, dialect: Dialect) -> Result<Text, String> {
    let text = Text::new(view.view.as_deref().unwrap_or_default(), dialect)?;
    let header_end = text
        .level(0)
        .find(|index| text.is(0, "create") && text.is(*index, "as"));
    Ok(text.slice(header_end.map_or(0, |index| index + 1)..text.len()))
}

/// The position of the token with this span.
pub(crate) const fn position(span: Span) -> usize {
    span.start.column as usize
}

/// Parses a policy as SQL. `contains` becomes `<=>`, which has the precedence of a comparison.
pub(crate) fn policy(text: &str, catalog: &Catalog, inputs: &mut Inputs) -> Result<Expr, String> {
    let mut text = placeholder::substitute(text, catalog, inputs)?;
    let tokens = &mut text.lexemes;
    for Lexeme {
        token, spelling, ..
    } in &*tokens
    {
        // sqlparser would print it with an extra quote.
        if matches!(token, Token::SingleQuotedString(string) if string.contains("\\'")) {
            return Err(format!(
                "split {spelling} with concat() between the backslash and the quote"
            ));
        }
    }
    if has_mistaken_and(tokens, catalog.dialect) {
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
    parse(&text, Parser::parse_expr).map_err(|error| error.to_string())
}

/// True if a `&&` cannot be the overlap operator. SQLite has none. In Postgres, it binds more
/// tightly than comparisons, so one between two of them chains them, which is a syntax error.
fn has_mistaken_and(tokens: &[Lexeme], dialect: Dialect) -> bool {
    let mut overlaps = (0..tokens.len()).filter(|at| tokens[*at].token == Token::Overlap);
    overlaps.any(|at| match dialect {
        Dialect::Mysql | Dialect::Postgres => {
            is_compared(tokens[..at].iter().rev()) && is_compared(tokens[at + 1..].iter())
        }
        Dialect::Sqlite => true,
    })
}

/// True if `tokens` start with one value, such as `1` or `tasks.id`, and a comparison operator.
fn is_compared<'a>(mut tokens: impl Iterator<Item = &'a Lexeme>) -> bool {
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
    for pair in lexemes(text, catalog.dialect).windows(2) {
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

fn lexemes(sql: &str, dialect: Dialect) -> Vec<Lexeme> {
    Text::new(sql, dialect)
        .map(|text| text.lexemes)
        .unwrap_or_default()
}

fn parse<T: Visit>(
    text: &Text,
    rule: impl FnOnce(&mut Parser<'static>) -> Result<T, ParserError>,
) -> Result<T, ParseError> {
    let tokens = (0..text.len()).map(|position| {
        let mut token = text.token(position).clone();
        if let Token::Word(word) = &mut token
            && is_ordinary_name(text, position)
        {
            word.keyword = Keyword::NoKeyword;
        }
        let location = Location::new(1, position as u64);
        TokenWithSpan::new(token, Span::new(location, location))
    });
    let mut parser = Parser::new(grammar(text.dialect))
        .with_recursion_limit(PARSER_DEPTH_MAX)
        .with_tokens_with_locations(tokens.collect());
    let parsed = rule(&mut parser).and_then(|parsed| match parser.peek_token() {
        next if next.token == Token::EOF => Ok(parsed),
        next => parser.expected("the end", next),
    });
    let parsed = parsed.map_err(|error| match error {
        ParserError::RecursionLimitExceeded => ParseError::TooNested,
        _ => ParseError::Syntax(describe(&error, text)),
    })?;
    if parsed.visit(&mut Depth(0)).is_break() {
        return Err(ParseError::TooDeep);
    }
    Ok(parsed)
}

/// True for a word that is no keyword to the database, although it may be one to sqlparser.
fn is_ordinary_name(text: &Text, position: usize) -> bool {
    let is_operator = match text.dialect {
        Dialect::Mysql => text.is(position, "div|rlike") || text.is(position, "member of"),
        Dialect::Postgres | Dialect::Sqlite => false,
    };
    let is_type = || {
        let next = text.token(position + 1);
        let starts_literal = matches!(next, Token::SingleQuotedString(_) | Token::LParen);
        match text.dialect {
            Dialect::Mysql => true,
            Dialect::Postgres => starts_literal || text.follows(position, "::|as"),
            Dialect::Sqlite => false,
        }
    };
    text.is(position, FOREIGN_KEYWORDS) && !is_operator
        || text.follows(position, ".")
        || text.is(position, "interval") && !is_type()
}

/// Replaces the position in the parser's message with the tokens around it.
fn describe(error: &ParserError, text: &Text) -> String {
    let message = error.to_string().replace("sql parser", "syntax");
    let located = message
        .rsplit_once(" at Line: 1, Column: ")
        .and_then(|(cause, position)| {
            let position = text.len().min(position.parse().ok()?);
            let context = text.slice(position.saturating_sub(3)..text.len().min(position + 3));
            Some(format!(
                "{cause}, near `{}`",
                context.render(|_, _| "…".to_owned())
            ))
        });
    located.unwrap_or(message)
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
