//! Finds the lists of a posted statement: items that are spelled alike, apart from their values.
//!
//! | SQL | in the form |
//! |---|---|
//! | `a IN ($1::int, $2::int)` | `a IN ($1::int)` |
//! | `a = ANY (ARRAY[1, 2])` | `a = ANY (ARRAY[$1])` |
//! | `(a, b) IN ((1, 2), (3, 4))` | `(a, b) IN (($1, $2))` |
//! | `(VALUES (1, 2), (3, 4))` | `(VALUES ($1, $2))` |
//! | `(a = 1 AND b = 2 OR a = 3 AND b = 4)` | `((a, b) IN (($1, $2)))` |

use std::ops::Range;

use database::Dialect;
use sqlparser::tokenizer::Token;

use super::values::{Literal, Reader, Value};
use super::{ListKey, ListSyntax};
use crate::posted::ParamClass;
use crate::text::Text;

/// Drivers cast each number to the narrowest of these. Postgres converts a list to its widest.
const NUMBER_TYPES: [&str; 4] = ["smallint", "integer", "bigint", "numeric"];

/// A whole real below this has at most 15 digits, which every parser reads exactly.
const WHOLE_REAL_MAX: f64 = 1e15;

pub(super) struct List {
    /// The tokens of all items.
    pub(super) range: Range<usize>,
    pub(super) syntax: ListSyntax,
    /// The SQL around the fields of the form's only item.
    pub(super) before: String,
    pub(super) after: &'static str,
    pub(super) columns: Vec<ListColumn>,
}

/// The same field of every item.
pub(super) struct ListColumn {
    /// The SQL around each value, such as a cast.
    pub(super) before: String,
    pub(super) after: String,
    pub(super) values: Vec<Value>,
    pub(super) class: ParamClass,
    /// Set if the values are literals.
    pub(super) literal: Option<Literal>,
}

/// One value, and the tokens around it.
struct Field {
    before: Range<usize>,
    value: Value,
    after: Range<usize>,
}

impl List {
    pub(super) fn len(&self) -> usize {
        self.columns[0].values.len()
    }

    /// True if the order of its items means nothing, not even to the order of unsorted rows.
    pub(super) const fn is_set(&self) -> bool {
        self.before.is_empty()
    }

    pub(super) fn has_literals(&self) -> bool {
        self.columns.iter().any(|column| column.literal.is_some())
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = ListKey> {
        let columns = self.columns.iter();
        columns.filter_map(|column| column.key(self.syntax))
    }
}

impl ListColumn {
    /// Returns `None` for literals.
    pub(super) fn key(&self, syntax: ListSyntax) -> Option<ListKey> {
        let indexes = self.values.iter().map(|value| match value {
            Value::Param(index) => Some(*index),
            Value::Literal(..) => None,
        });
        Some((syntax, indexes.collect::<Option<_>>()?))
    }
}

pub(super) fn find(reader: &Reader<'_>) -> Vec<List> {
    let mut lists = Vec::new();
    let mut position = 1;
    while position < reader.text.len() {
        let list = comma_list(reader, position).or_else(|| or_list(reader, position));
        position = list.as_ref().map_or(position + 1, |list| list.range.end);
        lists.extend(list);
    }
    lists
}

fn comma_list(reader: &Reader<'_>, start: usize) -> Option<List> {
    let text = &reader.text;
    let is_values = text.follows(start, "( values");
    let is_in = text.is_keyword(start.wrapping_sub(2), "in (");
    if !is_values && !is_in && !text.follows(start, "any|all ( array [") {
        return None;
    }
    let mut range = start..text.level_end(start);
    let items = split(text, range.clone(), ",").into_iter().map(|item| {
        let fields = inside(text, &item).map(|inner| split(text, inner, ","));
        match fields {
            Some(fields) if is_values || fields.len() > 1 => Some(fields),
            _ => (!is_values).then(|| vec![item]),
        }
    });
    let columns = columns(reader, &items.collect::<Option<Vec<_>>>()?)?;
    // SQLite describes no types, so those of the columns of VALUES come from its literals.
    let is_table = is_values && !text.follows(start, "in ( values");
    let has_literals = columns.iter().any(|column| column.literal.is_some());
    if is_table && has_literals && text.dialect.has_dynamic_types() {
        return None;
    }
    let is_values_optional = match text.dialect {
        Dialect::Mysql | Dialect::Postgres => false,
        // It reads a list of rows as VALUES, but only the list can be routed.
        Dialect::Sqlite => columns.len() > 1 && text.follows(start, "in ( values"),
    };
    range.start -= usize::from(is_values_optional);
    let is_row = is_values || columns.len() > 1;
    Some(List {
        range,
        syntax: ListSyntax::Comma,
        before: if is_row { "(" } else { "" }.to_owned(),
        after: if is_row { ")" } else { "" },
        columns,
    })
}

/// A whole condition whose alternatives all equate the same columns of one table with values.
fn or_list(reader: &Reader<'_>, start: usize) -> Option<List> {
    let text = &reader.text;
    let range = match text.token(start - 1) {
        Token::LParen => start..text.level_end(start),
        _ if text.is_keyword(start - 1, "where") => start..reader.clause_end(start),
        _ => return None,
    };
    let alternatives = split(text, range.clone(), "or");
    if alternatives.len() < 2 {
        return None;
    }
    let mut names = None;
    let mut items = Vec::new();
    for alternative in alternatives {
        let tests = split(text, unbracketed(text, alternative), "and").into_iter();
        let tests = tests.map(|test| equality(text, unbracketed(text, test)));
        let (own_names, fields): (Vec<_>, Vec<_>) = tests.collect::<Option<_>>()?;
        if *names.get_or_insert_with(|| own_names.clone()) != own_names {
            return None;
        }
        items.push(fields);
    }
    let names = names?;
    let table = |name: &String| name.rsplit_once('.').map(|(table, _)| table.to_owned());
    if names.iter().any(|name| table(name) != table(&names[0])) {
        return None;
    }
    Some(List {
        range,
        syntax: ListSyntax::Or,
        before: format!("({}) IN ((", names.join(", ")),
        after: "))",
        columns: columns(reader, &items)?,
    })
}

/// Divides `t.a = 1` into the column's name and the tokens of the other side.
fn equality(text: &Text, range: Range<usize>) -> Option<(String, Range<usize>)> {
    let mut end = range.start + 1;
    while text.is(end, ".") {
        end += 2;
    }
    let is_name = (range.start..end)
        .step_by(2)
        .all(|position| matches!(text.token(position), Token::Word(_)));
    (is_name && end < range.end && text.is(end, "="))
        .then(|| (text.slice(range.start..end).to_string(), end + 1..range.end))
}

/// `items` has the tokens of each field of each item.
fn columns(reader: &Reader<'_>, items: &[Vec<Range<usize>>]) -> Option<Vec<ListColumn>> {
    let width = items.first()?.len();
    if items.iter().any(|fields| fields.len() != width) {
        return None;
    }
    let column = |index: usize| {
        let fields = items.iter().map(|item| field(reader, item[index].clone()));
        column(reader, fields.collect::<Option<_>>()?)
    };
    (0..width).map(column).collect()
}

fn column(reader: &Reader<'_>, fields: Vec<Field>) -> Option<ListColumn> {
    let text = &reader.text;
    let number_width = |position: usize| {
        let width = NUMBER_TYPES.iter().position(|name| text.is(position, name));
        let is_param_type = reader.placeholders.contains_key(&position.wrapping_sub(2))
            && text.follows(position, "::")
            && !text.is(position + 1, "(");
        width.filter(|_| is_param_type)
    };
    let shape = |field: &Field| {
        let spelling = |position| match number_width(position) {
            Some(_) => NUMBER_TYPES[0],
            None => &*text.lexemes[position].spelling,
        };
        [&field.before, &field.after].map(|range| Vec::from_iter(range.clone().map(spelling)))
    };
    let widest = fields
        .iter()
        .max_by_key(|field| field.after.clone().filter_map(number_width).max())?;
    let common_shape = shape(widest);
    if fields.iter().any(|field| shape(field) != common_shape) {
        return None;
    }
    let before = text.slice(widest.before.clone()).to_string();
    let gap = if text.is(widest.after.start, "as") {
        " "
    } else {
        ""
    };
    let after = format!("{gap}{}", text.slice(widest.after.clone()));
    let values = Vec::from_iter(fields.into_iter().map(|field| field.value));
    let (class, literal) = common_type(reader, &values)?;
    Some(ListColumn {
        before,
        after,
        values,
        class,
        literal,
    })
}

/// Returns `None` unless one plan is right for each of `values`.
fn common_type(reader: &Reader<'_>, values: &[Value]) -> Option<(ParamClass, Option<Literal>)> {
    if let Value::Literal(first, _) = values[0] {
        let literal = values.iter().try_fold(first, |common, value| match value {
            Value::Literal(literal, _) => common.common(*literal),
            Value::Param(_) => None,
        })?;
        return Some((literal.class(), Some(literal)));
    }
    let dialect = reader.text.dialect;
    let class = values.iter().try_fold(ParamClass::Null, |common, value| {
        let Value::Param(index) = value else {
            return None;
        };
        let is_whole = |real: f64| real.fract() == 0.0 && real.abs() < WHOLE_REAL_MAX;
        let is_exact = reader.params[*index].as_f64().is_some_and(is_whole);
        match (common, reader.class(*index)) {
            // A trace has a list as JSON, whose fractions SQLite may round differently. Some
            // drivers bind every number as a real, even an ID.
            (_, ParamClass::Real) if dialect.has_dynamic_types() && !is_exact => None,
            (ParamClass::Null, class) | (class, ParamClass::Null) => Some(class),
            (_, class) if class == common => Some(class),
            (ParamClass::Integer | ParamClass::Real, ParamClass::Integer | ParamClass::Real) => {
                Some(ParamClass::Real)
            }
            _ => dialect.types_parameters().then_some(ParamClass::Text),
        }
    })?;
    Some((class, None))
}

/// Reads a value that can have casts, brackets and a change of case around it.
fn field(reader: &Reader<'_>, range: Range<usize>) -> Option<Field> {
    let text = &reader.text;
    let is_opening = |position| text.is(position, "(") || text.is(position, "cast|lower|upper (");
    let start = range.clone().find(|position| !is_opening(*position))?;
    let (value, end) = reader.value(start)?;
    let is_closing = |position: usize| match text.token(position) {
        Token::Word(_) => {
            text.follows(position, "::|as|.")
                || text.is(position, "as|precision|time|varying|with|without|zone")
        }
        Token::Number(..) => text.follows(position, "("),
        _ => text.is(position, "(|)|::|."),
    };
    (end <= range.end && (end..range.end).all(is_closing)).then_some(Field {
        before: range.start..start,
        value,
        after: end..range.end,
    })
}

/// Divides `range` at each `separator` outside brackets.
pub(super) fn split(text: &Text, range: Range<usize>, separator: &str) -> Vec<Range<usize>> {
    let level = text.level(range.start);
    let ends = level
        .take_while(|position| *position < range.end)
        .filter(|position| text.is_keyword(*position, separator));
    let mut start = range.start;
    let part = |end: usize| std::mem::replace(&mut start, end + 1)..end;
    ends.chain([range.end]).map(part).collect()
}

/// The contents of `range`, if it is one pair of brackets.
fn inside(text: &Text, range: &Range<usize>) -> Option<Range<usize>> {
    let start = range.start + 1;
    let is_enclosed = text.is(range.start, "(") && text.level_end(start) + 1 == range.end;
    is_enclosed.then(|| start..range.end - 1)
}

fn unbracketed(text: &Text, mut range: Range<usize>) -> Range<usize> {
    while let Some(inner) = inside(text, &range) {
        range = inner;
    }
    range
}
