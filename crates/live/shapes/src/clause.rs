//! Parses a client's `where`, `order_by` and column lists into a small tree. No I/O.
//!
//! The grammar is a subset of Postgres's. It has no arithmetic or subqueries, and casts only to
//! text, because no expression may fail on one row and succeed on another: the database is free to
//! evaluate it on rows that the policy hides. Only sqlparser's tokenizer is used, since its parser
//! backtracks.

use std::collections::BTreeMap;

use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::tokenizer::{Token, Tokenizer};

use crate::limits::{
    CLAUSE_BYTES_MAX, CLAUSE_DEPTH_MAX, CLAUSE_HEIGHT_MAX, CLAUSE_JOINS_MAX, CLAUSE_TERMS_MAX,
    VALUES_BYTES_MAX,
};
use crate::value::parse_array;

pub(crate) const UNSUPPORTED_CAST: &str =
    "a cast is supported only from an enum column to text, or from an array column to text[]";

/// The values of `$1`, `$2` and so on, by their number.
pub(crate) type Params = BTreeMap<String, Option<String>>;

/// A parsed condition, with the values of its parameters.
#[derive(Clone, Debug)]
pub struct Clause(pub(crate) Expr);

#[derive(Clone, Debug)]
pub(crate) enum Expr {
    /// `value = ANY(array)`, where the array is a column.
    Any(Option<String>, Box<Self>),
    Call(Function, Vec<Self>),
    /// A cast to `text` or `text[]`.
    Cast {
        column: Name,
        is_array: bool,
    },
    Column(Name),
    Compare(Box<Self>, &'static str, Box<Self>),
    /// An array column, then `@>`, `<@` or `&&`, then the elements of an array value.
    CompareArray(Box<Self>, &'static str, Vec<Option<String>>),
    In(Box<Self>, Vec<Option<String>>),
    /// `IS NULL`, `IS TRUE` or `IS FALSE`.
    Is(Box<Self>, &'static str),
    /// Conditions joined by `AND` or `OR`.
    Join(&'static str, Vec<Self>),
    Like {
        text: Box<Self>,
        pattern: String,
        ignores_case: bool,
    },
    Not(Box<Self>),
    /// A literal or a parameter in text form, or NULL. Its use gives it a type.
    Value(Option<String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Coalesce,
    Concat,
    Length,
    Lower,
    Upper,
}

/// A column name as the client wrote it.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) text: String,
    pub(crate) is_quoted: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct SortKey {
    pub(crate) expr: Expr,
    pub(crate) is_descending: bool,
    pub(crate) nulls_first: bool,
}

impl Clause {
    /// Parses a condition. The error names the construct that is not supported.
    pub fn parse(text: &str, params: &BTreeMap<String, Option<String>>) -> Result<Self, String> {
        Parser::run(text, params, Parser::or).map(Self)
    }
}

impl Expr {
    /// The number of operators and calls on the longest path to a column or value.
    fn height(&self) -> usize {
        1 + match self {
            Self::Column(_) | Self::Value(_) => return 0,
            Self::Cast { .. } => 0,
            Self::Call(_, parts) | Self::Join(_, parts) => {
                parts.iter().map(Self::height).max().unwrap_or(0)
            }
            Self::Compare(left, _, right) => left.height().max(right.height()),
            Self::Any(_, inner)
            | Self::CompareArray(inner, ..)
            | Self::In(inner, _)
            | Self::Is(inner, _)
            | Self::Like { text: inner, .. }
            | Self::Not(inner) => inner.height(),
        }
    }
}

pub(crate) fn parse_order(text: &str, params: &Params) -> Result<Vec<SortKey>, String> {
    Parser::run(text, params, |it| it.list(Parser::sort_key))
}

pub(crate) fn parse_names(text: &str) -> Result<Vec<Name>, String> {
    Parser::run(text, &Params::new(), |it| it.list(Parser::name))
}

struct Parser<'a> {
    /// The remaining tokens, in reverse.
    tokens: Vec<Token>,
    params: &'a Params,
    depth: usize,
    joins: usize,
    terms: usize,
    value_bytes: usize,
}

type Parsed<T = Expr> = Result<T, String>;

impl<'a> Parser<'a> {
    fn run<T>(
        text: &str,
        params: &'a Params,
        rule: impl FnOnce(&mut Self) -> Parsed<T>,
    ) -> Parsed<T> {
        if text.len() > CLAUSE_BYTES_MAX {
            return Err(format!(
                "longer than {CLAUSE_BYTES_MAX} bytes; use `= ANY($1)`"
            ));
        }
        let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize();
        let mut tokens = tokens.map_err(|error| format!("syntax error: {}", error.message))?;
        tokens.retain(|it| !matches!(it, Token::Whitespace(_)));
        tokens.reverse();
        let mut parser = Self {
            tokens,
            params,
            depth: 0,
            joins: 0,
            terms: 0,
            value_bytes: 0,
        };
        let parsed = rule(&mut parser)?;
        match parser.tokens.is_empty() {
            true => Ok(parsed),
            false => Err(parser.unexpected("the end")),
        }
    }

    fn or(&mut self) -> Parsed {
        let expr = self.join("OR", |it| it.join("AND", Self::not))?;
        match expr.height() > CLAUSE_HEIGHT_MAX {
            true => Err(format!(
                "operators and functions are nested more than {CLAUSE_HEIGHT_MAX} levels deep"
            )),
            false => Ok(expr),
        }
    }

    fn join(&mut self, word: &'static str, rule: fn(&mut Self) -> Parsed) -> Parsed {
        let mut next = rule(self)?;
        if !self.is_word(word) {
            return Ok(next);
        }
        let mut parts = Vec::new();
        loop {
            match next {
                Expr::Join(inner, nested) if inner == word => parts.extend(nested),
                other => parts.push(other),
            }
            if !self.word(word) {
                return Ok(Expr::Join(word, parts));
            }
            self.count_join()?;
            next = rule(self)?;
        }
    }

    fn count_join(&mut self) -> Parsed<()> {
        self.joins += 1;
        match self.joins > CLAUSE_JOINS_MAX {
            true => Err(format!("more than {CLAUSE_JOINS_MAX} ANDs and ORs; use IN")),
            false => Ok(()),
        }
    }

    fn not(&mut self) -> Parsed {
        match self.word("NOT") {
            true => Ok(Expr::Not(self.nested(Self::not)?.into())),
            false => self.predicate(),
        }
    }

    fn predicate(&mut self) -> Parsed {
        let left = Box::new(self.operand()?);
        if let Some(op) = self.tokens.last().and_then(comparison) {
            self.tokens.pop();
            return self.compare(left, op);
        }
        if let Some((op, commuted)) = self.tokens.last().and_then(array_operator) {
            self.tokens.pop();
            return Ok(if let Expr::Value(array) = &*left {
                Expr::CompareArray(
                    self.operand()?.into(),
                    commuted,
                    elements(array.as_deref())?,
                )
            } else {
                Expr::CompareArray(left, op, self.array()?)
            });
        }
        let is_test = self.word("IS");
        let is_negated = self.word("NOT");
        let predicate = if is_test {
            let test = ["NULL", "TRUE", "FALSE"]
                .into_iter()
                .find(|it| self.word(it));
            Expr::Is(
                left,
                test.ok_or_else(|| self.unexpected("NULL, TRUE or FALSE"))?,
            )
        } else if self.word("IN") {
            Expr::In(left, self.parenthesized(|it| it.list(Self::value))?)
        } else if self.word("BETWEEN") {
            self.between(left)?
        } else if let Some(word) = ["LIKE", "ILIKE"].into_iter().find(|it| self.word(it)) {
            Expr::Like {
                text: left,
                pattern: self.value()?.ok_or("a LIKE pattern cannot be NULL")?,
                ignores_case: word == "ILIKE",
            }
        } else if is_negated {
            return Err(self.unexpected("IN, BETWEEN or LIKE"));
        } else {
            *left
        };
        Ok(if is_negated {
            Expr::Not(predicate.into())
        } else {
            predicate
        })
    }

    fn compare(&mut self, left: Box<Expr>, op: &'static str) -> Parsed {
        if op == "=" && self.word("ANY") {
            if let Expr::Value(value) = &*left {
                let array = self.parenthesized(Self::operand)?;
                return Ok(Expr::Any(value.clone(), array.into()));
            }
            let array = self.parenthesized(Self::value)?;
            let items = array.map_or_else(|| Some(vec![None]), |it| parse_array(&it));
            return Ok(Expr::In(
                left,
                items.ok_or("ANY needs an array such as {1,2}")?,
            ));
        }
        Ok(Expr::Compare(left, op, self.operand()?.into()))
    }

    fn between(&mut self, left: Box<Expr>) -> Parsed {
        // It is copied, so nesting it would double the tree at each level.
        if !matches!(*left, Expr::Column(_) | Expr::Cast { .. }) {
            return Err("BETWEEN needs a column on its left".into());
        }
        let low = Expr::Compare(left.clone(), ">=", self.operand()?.into());
        if !self.word("AND") {
            return Err(self.unexpected("AND"));
        }
        self.count_join()?;
        let high = Expr::Compare(left, "<=", self.operand()?.into());
        Ok(Expr::Join("AND", vec![low, high]))
    }

    fn operand(&mut self) -> Parsed {
        const RESERVED: [&str; 9] = [
            "ARRAY", "CASE", "EXISTS", "FALSE", "NULL", "SELECT", "TRUE", "VALUES", "WITH",
        ];
        if self.tokens.last() == Some(&Token::LParen) {
            return self.parenthesized(Self::or);
        }
        self.terms += 1;
        if self.terms > CLAUSE_TERMS_MAX {
            return Err(format!(
                "more than {CLAUSE_TERMS_MAX} columns and values; use IN"
            ));
        }
        let is_reserved = RESERVED.iter().any(|it| self.is_word(it));
        if is_reserved || !matches!(self.tokens.last(), Some(Token::Word(_))) {
            return self.value().map(Expr::Value);
        }
        let name = self.name()?;
        if self.token(&Token::DoubleColon) {
            return self.cast_type(name);
        }
        if self.tokens.last() != Some(&Token::LParen) {
            return Ok(Expr::Column(name));
        }
        let function = match &*name.text.to_ascii_lowercase() {
            "cast" => return self.parenthesized(Self::cast),
            "coalesce" => Function::Coalesce,
            "concat" => Function::Concat,
            "length" => Function::Length,
            "lower" => Function::Lower,
            "upper" => Function::Upper,
            other => {
                let known = "coalesce, concat, length, lower or upper";
                return Err(format!(
                    "the function `{other}` is not supported; use {known}"
                ));
            }
        };
        Ok(Expr::Call(
            function,
            self.parenthesized(|it| it.list(Self::or))?,
        ))
    }

    fn cast(&mut self) -> Parsed {
        let column = self.name()?;
        if !self.word("AS") {
            return Err(self.unexpected("AS"));
        }
        self.cast_type(column)
    }

    fn cast_type(&mut self, column: Name) -> Parsed {
        if !self.word("TEXT") {
            return Err(UNSUPPORTED_CAST.into());
        }
        let is_array = self.token(&Token::LBracket);
        if is_array && !self.token(&Token::RBracket) {
            return Err(self.unexpected("`]`"));
        }
        Ok(Expr::Cast { column, is_array })
    }

    /// The elements of `ARRAY[1, 2]`, or of a value such as `'{1,2}'`.
    fn array(&mut self) -> Parsed<Vec<Option<String>>> {
        if !self.word("ARRAY") {
            return elements(self.value()?.as_deref());
        }
        if !self.token(&Token::LBracket) {
            return Err(self.unexpected("`[`"));
        }
        let items = self.list(Self::value)?;
        if !self.token(&Token::RBracket) {
            return Err(self.unexpected("`]`"));
        }
        Ok(items)
    }

    fn value(&mut self) -> Parsed<Option<String>> {
        let sign = if self.token(&Token::Minus) { "-" } else { "" };
        let value = match self.tokens.last() {
            Some(Token::Number(digits, false)) => Some(format!("{sign}{digits}")),
            _ if !sign.is_empty() => return Err("the operator `-` is not supported".into()),
            Some(Token::SingleQuotedString(text)) => Some(text.clone()),
            Some(Token::Placeholder(name)) => {
                let value = name.strip_prefix('$').and_then(|it| self.params.get(it));
                value
                    .ok_or_else(|| format!("`{name}` has no value in `params`"))?
                    .clone()
            }
            _ if self.is_word("NULL") => None,
            _ if self.is_word("TRUE") => Some("true".to_owned()),
            _ if self.is_word("FALSE") => Some("false".to_owned()),
            _ => return Err(self.unexpected("a value")),
        };
        self.tokens.pop();
        self.value_bytes += value.as_ref().map_or(0, String::len);
        match self.value_bytes > VALUES_BYTES_MAX {
            true => Err(format!("its values exceed {VALUES_BYTES_MAX} bytes")),
            false => Ok(value),
        }
    }

    fn name(&mut self) -> Parsed<Name> {
        match self.tokens.pop_if(|it| matches!(it, Token::Word(_))) {
            Some(Token::Word(word)) => Ok(Name {
                text: word.value,
                is_quoted: word.quote_style.is_some(),
            }),
            _ => Err(self.unexpected("a column")),
        }
    }

    fn sort_key(&mut self) -> Parsed<SortKey> {
        let expr = self.or()?;
        let is_descending = !self.word("ASC") && self.word("DESC");
        let nulls_first = match self.word("NULLS") {
            false => is_descending,
            true if self.word("FIRST") => true,
            true if self.word("LAST") => false,
            true => return Err(self.unexpected("FIRST or LAST")),
        };
        Ok(SortKey {
            expr,
            is_descending,
            nulls_first,
        })
    }

    fn list<T>(&mut self, rule: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![rule(self)?];
        while self.token(&Token::Comma) {
            items.push(rule(self)?);
        }
        Ok(items)
    }

    fn parenthesized<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if !self.token(&Token::LParen) {
            return Err(self.unexpected("`(`"));
        }
        let parsed = self.nested(rule)?;
        match self.token(&Token::RParen) {
            true => Ok(parsed),
            false => Err(self.unexpected("`)`")),
        }
    }

    fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.depth == CLAUSE_DEPTH_MAX {
            return Err(format!("nested more than {CLAUSE_DEPTH_MAX} levels deep"));
        }
        self.depth += 1;
        let parsed = rule(self);
        self.depth -= 1;
        parsed
    }

    fn token(&mut self, token: &Token) -> bool {
        self.tokens.pop_if(|it| *it == *token).is_some()
    }

    fn word(&mut self, word: &str) -> bool {
        self.is_word(word) && self.tokens.pop().is_some()
    }

    fn is_word(&self, word: &str) -> bool {
        matches!(self.tokens.last(), Some(Token::Word(it))
            if it.quote_style.is_none() && it.value.eq_ignore_ascii_case(word))
    }

    fn unexpected(&self, expected: &str) -> String {
        match self.tokens.last() {
            None => format!("expected {expected}, found the end"),
            Some(Token::DoubleColon) => UNSUPPORTED_CAST.to_owned(),
            Some(Token::Period) => "a qualified name (`.`) is not supported".to_owned(),
            _ if ["SELECT", "EXISTS", "WITH"]
                .iter()
                .any(|it| self.is_word(it)) =>
            {
                "a subquery is not supported; put it in the entity's `shape` policy".to_owned()
            }
            Some(token) => format!("`{token}` is not supported here; expected {expected}"),
        }
    }
}

const fn comparison(token: &Token) -> Option<&'static str> {
    Some(match token {
        Token::Eq => "=",
        Token::Neq => "<>",
        Token::Lt => "<",
        Token::LtEq => "<=",
        Token::Gt => ">",
        Token::GtEq => ">=",
        _ => return None,
    })
}

/// An operator on arrays, and the one that means the same with its sides swapped.
const fn array_operator(token: &Token) -> Option<(&'static str, &'static str)> {
    Some(match token {
        Token::AtArrow => ("@>", "<@"),
        Token::ArrowAt => ("<@", "@>"),
        Token::Overlap => ("&&", "&&"),
        _ => return None,
    })
}

fn elements(array: Option<&str>) -> Parsed<Vec<Option<String>>> {
    array
        .and_then(parse_array)
        .ok_or_else(|| "expected an array such as {1,2}".to_owned())
}
