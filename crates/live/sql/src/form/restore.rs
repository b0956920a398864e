//! Puts the author's literals and lists back into a form, or into a statement derived from it.

use std::collections::HashMap;
use std::ops::Range;

use database::{Dialect, Row, Statement, Value};

use super::lists::split;
use super::{ListSyntax, Literal};
use crate::input::Inputs;
use crate::text::{Text, hex, string_literal};

/// Further literals stay in the text. MySQL allows 65,535 parameters, and a long list rarely has
/// the same length twice.
const BOUND_LITERALS_MAX: usize = 200;

/// A statement as the database runs it, with gaps for the values.
#[derive(Debug)]
pub(crate) struct Original(Vec<Piece>);

#[derive(Debug)]
enum Piece {
    Sql(String),
    Input(usize),
    /// Repeats `item` for each value of `input`. All inputs in it have as many values.
    List {
        input: usize,
        item: Vec<Self>,
        separator: &'static str,
    },
}

impl Original {
    pub(crate) fn of(text: &Text, inputs: &Inputs) -> Self {
        let mut pieces = Vec::new();
        let mut copied = 0;
        for position in 0..text.len() {
            let Some(input) = text.input(position).filter(|_| position >= copied) else {
                continue;
            };
            let Some(syntax) = inputs.substitution(input).list else {
                continue;
            };
            // No item has one of these words, so the nearest one opens the list.
            let keyword = (0..position)
                .rfind(|before| text.is_keyword(*before, "in|values|array"))
                .expect("a list's input is only ever copied with its list, or into VALUES");
            let is_values = text.is(keyword, "values");
            let start = keyword + if is_values { 1 } else { 2 };
            let mut replaced = start..text.level_end(start);
            let mut item = Vec::new();
            let is_chain = syntax == ListSyntax::Or && !is_values;
            if is_chain {
                replaced = push_equalities(&mut item, text, keyword);
            } else {
                push(&mut item, text, replaced.clone());
            }
            let [opening, separator, closing] = if is_chain {
                [" (", " OR ", ")"]
            } else {
                ["", ", ", ""]
            };
            push(&mut pieces, text, copied..replaced.start);
            push_sql(&mut pieces, opening);
            pieces.push(Piece::List {
                input,
                item,
                separator,
            });
            push_sql(&mut pieces, closing);
            copied = replaced.end;
        }
        push(&mut pieces, text, copied..text.len());
        Self(pieces)
    }

    /// Fills the gaps with the result of [`Inputs::bind`].
    pub(crate) fn statement(&self, inputs: &Inputs, bound: &[Row]) -> Statement {
        let mut printer = Printer {
            inputs,
            bound,
            sql: String::new(),
            params: Vec::new(),
            numbers: HashMap::new(),
        };
        printer.print(&self.0, 0);
        Statement {
            sql: printer.sql.into(),
            params: printer.params,
        }
    }
}

/// Adds the tokens in `range`.
fn push(pieces: &mut Vec<Piece>, text: &Text, range: Range<usize>) {
    for position in range {
        let lexeme = &text.lexemes[position];
        push_sql(pieces, if position > 0 { lexeme.separator } else { "" });
        match text.input(position) {
            Some(input) => pieces.push(Piece::Input(input)),
            None => push_sql(pieces, &lexeme.spelling),
        }
    }
}

fn push_sql(pieces: &mut Vec<Piece>, sql: &str) {
    match pieces.last_mut() {
        Some(Piece::Sql(last)) => *last += sql,
        _ => pieces.push(Piece::Sql(sql.to_owned())),
    }
}

/// For `(a, b) IN (($1, $2))`, adds `(a = $1 AND b = $2)`, and returns the tokens of that test.
fn push_equalities(item: &mut Vec<Piece>, text: &Text, keyword: usize) -> Range<usize> {
    let opening = (0..keyword).rfind(|position| text.is(*position, "("));
    let opening = opening.expect("the columns are in brackets");
    let columns = split(text, opening + 1..keyword - 1, ",");
    let fields_end = text.level_end(keyword + 3);
    let fields = split(text, keyword + 3..fields_end, ",");
    for (index, (column, field)) in columns.into_iter().zip(fields).enumerate() {
        push_sql(item, if index == 0 { "(" } else { " AND " });
        push(item, text, column);
        push_sql(item, " = ");
        push(item, text, field);
    }
    push_sql(item, ")");
    opening..fields_end + 2
}

struct Printer<'a> {
    inputs: &'a Inputs,
    bound: &'a [Row],
    sql: String,
    params: Vec<Value>,
    /// The number of each parameter, by its input and its index in a list.
    numbers: HashMap<(usize, usize), usize>,
}

impl Printer<'_> {
    fn print(&mut self, pieces: &[Piece], element: usize) {
        for piece in pieces {
            match piece {
                Piece::Sql(sql) => self.sql += sql,
                Piece::Input(input) => self.print_input(*input, element),
                Piece::List {
                    input,
                    item,
                    separator,
                } => {
                    for element in 0..self.bound[*input].len() {
                        self.sql += if element == 0 { "" } else { separator };
                        self.print(item, element);
                    }
                }
            }
        }
    }

    fn print_input(&mut self, input: usize, element: usize) {
        if let Some(literal) = self.inputs.substitution(input).literal
            && (!self.inputs.all[input].is_bindable_literal
                || self.params.len() >= BOUND_LITERALS_MAX)
        {
            self.sql += &spell(literal, &self.bound[input][element], self.inputs.dialect);
            return;
        }
        let number = self.numbers.entry((input, element)).or_insert_with(|| {
            self.params
                .push(self.inputs.value(self.bound, input, element));
            self.params.len()
        });
        self.sql += &self.inputs.dialect.placeholder(*number);
    }
}

/// `value` is the literal after its conversion to the type in which it is compared.
fn spell(literal: Literal, value: &Value, dialect: Dialect) -> String {
    let plain = match value {
        Value::Int(integer) if literal == Literal::Boolean => (*integer != 0).to_string(),
        Value::Int(integer) => integer.to_string(),
        Value::Float(float) => float.to_string(),
        Value::Text(text) => text.to_string(),
        Value::Blob(bytes) => return format!("x'{}'", hex(bytes)),
        Value::Null | Value::Unchanged => return "NULL".to_owned(),
    };
    match literal {
        Literal::Bytes | Literal::String => string_literal(&plain, dialect),
        Literal::Integer | Literal::BigInteger | Literal::Decimal | Literal::Boolean => plain,
    }
}
