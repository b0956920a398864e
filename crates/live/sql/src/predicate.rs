//! Conditions on one row that are evaluated without the database, in three-valued logic.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use database::{Row, Value};
use jiff::SignedDuration;
use jiff::civil::DateTime;

/// A condition on the columns of one table.
#[derive(Clone, Debug)]
pub struct Predicate(pub(crate) Node);

#[derive(Clone, Debug)]
pub(crate) enum Node {
    All(Vec<Self>),
    Any(Vec<Self>),
    Not(Box<Self>),
    IsNull(usize),
    /// A column as a condition.
    IsSet(usize),
    Constant(Operand),
    /// The column compares in this way to one of the operand's values.
    Compare(usize, Ordering, Collation, Operand),
    /// `(a, b) IN ((1, 2), (3, 4))`. Each column has an operand with its field of every item.
    InRows(Vec<(usize, Collation, Operand)>),
}

/// How the database compares a column with a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Collation {
    Plain,
    /// In Postgres, after converting an enum to text.
    Label,
    /// In SQLite, after converting text to a number if it looks like one.
    Numeric,
    /// In Postgres, as dates or timestamps.
    Time,
    /// In MySQL, as dates or timestamps, which can have different numbers of digits.
    DateTime,
    /// For equality alone, in a [folded](database::Comparison::Folded) column.
    Folded,
}

#[derive(Clone, Debug)]
pub(crate) enum Operand {
    Literal(Value),
    Input(usize),
    /// An input in place of a literal. Like that literal, it does not count as selective.
    FormerLiteral(usize),
    Subquery(usize),
}

/// The values that a predicate compares rows with.
#[derive(Clone, Copy, Debug)]
pub struct Bindings<'a> {
    /// The result of [`Inputs::bind`](crate::Inputs::bind).
    pub inputs: &'a [Row],
    /// The values that each subquery returned.
    pub subqueries: &'a [Row],
}

/// Only the database can decide, for example because a change lacks a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Undecidable;

type Truth = Result<Option<bool>, Undecidable>;

/// A column and a value that it may equal.
type Term<'a> = (usize, &'a Value);

impl Predicate {
    /// True if `row`, which has every column of the table, meets the condition.
    pub fn matches(&self, row: &[Value], bindings: Bindings<'_>) -> Result<bool, Undecidable> {
        Ok(self.0.truth(row, bindings)? == Some(true))
    }

    /// False if `row` fails the condition whatever its missing values are. Unlike
    /// [`matches`](Self::matches), it allows for one of them to be NULL.
    pub fn may_match(&self, row: &[Value], bindings: Bindings<'_>) -> bool {
        let truth = self.0.evaluate::<true>(row, bindings);
        matches!(truth, Ok(Some(true)) | Err(Undecidable))
    }

    /// Equalities of which every matching row satisfies at least one, at the lowest total `cost`.
    pub fn terms<'a>(
        &'a self,
        bindings: Bindings<'a>,
        cost: &dyn Fn(&Term<'_>) -> usize,
    ) -> Option<Vec<Term<'a>>> {
        self.0.terms(bindings, cost)
    }

    /// The columns that it equates with an input.
    pub fn input_columns(&self) -> BTreeSet<usize> {
        self.0.input_columns().into_iter().collect()
    }

    /// The columns that [`terms`](Self::terms) can use.
    pub fn equalities(&self) -> Vec<usize> {
        let (mut columns, mut pending) = (Vec::new(), vec![&self.0]);
        while let Some(node) = pending.pop() {
            match node {
                Node::All(nodes) | Node::Any(nodes) => pending.extend(nodes),
                Node::Compare(column, Ordering::Equal, ..) => columns.push(*column),
                Node::InRows(fields) => columns.extend(fields.iter().map(|(column, ..)| column)),
                _ => {}
            }
        }
        columns
    }
}

impl Node {
    pub(crate) fn truth(&self, row: &[Value], bindings: Bindings<'_>) -> Truth {
        self.evaluate::<false>(row, bindings)
    }

    fn evaluate<const MAY_LACK_NULLS: bool>(&self, row: &[Value], bindings: Bindings<'_>) -> Truth {
        let truth = |node: &Self| node.evaluate::<MAY_LACK_NULLS>(row, bindings);
        let not = |truth: Truth| Ok(truth?.map(|it| !it));
        let is_set = |value: &Value| match value {
            Value::Null => Ok(None),
            Value::Int(int) => Ok(Some(*int != 0)),
            _ => Err(Undecidable),
        };
        match self {
            Self::All(nodes) => not(any(nodes.iter().map(truth).map(not))),
            Self::Any(nodes) => any(nodes.iter().map(truth)),
            Self::Not(node) => not(truth(node)),
            Self::IsNull(column) if MAY_LACK_NULLS && row[*column] == Value::Unchanged => {
                Err(Undecidable)
            }
            // Only large values are omitted from a change, so an unchanged one is not NULL.
            Self::IsNull(column) => Ok(Some(row[*column] == Value::Null)),
            Self::IsSet(column) => is_set(&row[*column]),
            Self::Constant(operand) => is_set(&operand.values(bindings)[0]),
            Self::Compare(column, wanted, collation, operand) => {
                let others = operand.values(bindings).iter();
                any(others.map(|other| collation.truth(&row[*column], *wanted, other)))
            }
            Self::InRows(fields) => {
                let is_item = |item: usize| {
                    let differs = |(column, collation, operand): &(usize, Collation, Operand)| {
                        let other = operand.values(bindings).get(item).ok_or(Undecidable)?;
                        not(collation.truth(&row[*column], Ordering::Equal, other))
                    };
                    not(any(fields.iter().map(differs)))
                };
                any((0..item_count(fields, bindings)).map(is_item))
            }
        }
    }

    fn terms<'a>(
        &'a self,
        bindings: Bindings<'a>,
        cost: &dyn Fn(&Term<'_>) -> usize,
    ) -> Option<Vec<Term<'a>>> {
        let terms = |node: &'a Self| node.terms(bindings, cost);
        let total_cost = |terms: &Vec<Term<'a>>| terms.iter().map(cost).sum::<usize>();
        let equalities = |column: usize, collation: Collation, operand: &'a Operand| {
            let term = |value| collation.can_route(value).then_some((column, value));
            operand.values(bindings).iter().map(term).collect()
        };
        match self {
            Self::All(nodes) => nodes.iter().filter_map(terms).min_by_key(total_cost),
            Self::Any(nodes) => Some(
                nodes
                    .iter()
                    .map(terms)
                    .collect::<Option<Vec<_>>>()?
                    .concat(),
            ),
            Self::Compare(column, Ordering::Equal, collation, operand) => {
                equalities(*column, *collation, operand)
            }
            Self::InRows(fields) => fields
                .iter()
                .filter_map(|(column, collation, operand)| equalities(*column, *collation, operand))
                .min_by_key(total_cost),
            Self::Constant(_) => (self.truth(&[], bindings).ok()? != Some(true)).then(Vec::new),
            _ => None,
        }
    }

    /// This condition on one column, applied to another.
    pub(crate) fn on_column(&self, column: usize) -> Self {
        let convert = |nodes: &[Self]| nodes.iter().map(|node| node.on_column(column)).collect();
        match self {
            Self::All(nodes) => Self::All(convert(nodes)),
            Self::Any(nodes) => Self::Any(convert(nodes)),
            Self::Not(node) => node.on_column(column).negated(true),
            Self::IsNull(_) => Self::IsNull(column),
            Self::IsSet(_) => Self::IsSet(column),
            Self::Constant(_) => self.clone(),
            Self::Compare(_, wanted, collation, operand) => {
                Self::Compare(column, *wanted, *collation, operand.clone())
            }
            Self::InRows(fields) => {
                let moved = |(_, collation, operand): &(usize, Collation, Operand)| {
                    (column, *collation, operand.clone())
                };
                Self::InRows(fields.iter().map(moved).collect())
            }
        }
    }

    /// The columns that it equates with an input. Each side of OR must have some.
    pub(crate) fn input_columns(&self) -> Vec<usize> {
        match self {
            Self::All(nodes) => nodes.iter().flat_map(Self::input_columns).collect(),
            Self::Any(nodes) => {
                let on_rows = nodes
                    .iter()
                    .filter(|node| !matches!(node, Self::Constant(_)));
                on_rows
                    .map(Self::input_columns)
                    .min_by_key(Vec::len)
                    .unwrap_or_default()
            }
            Self::Compare(column, Ordering::Equal, _, operand) if operand.is_input() => {
                vec![*column]
            }
            Self::InRows(fields) => {
                let inputs = fields.iter().filter(|(.., operand)| operand.is_input());
                inputs.map(|(column, ..)| *column).collect()
            }
            _ => Vec::new(),
        }
    }

    pub(crate) fn negated(self, is_negated: bool) -> Self {
        if is_negated {
            Self::Not(Box::new(self))
        } else {
            self
        }
    }
}

/// The length of the list in a [`Node::InRows`].
pub(crate) fn item_count(fields: &[(usize, Collation, Operand)], bindings: Bindings<'_>) -> usize {
    let counts = fields
        .iter()
        .map(|(.., operand)| operand.values(bindings).len());
    counts.max().unwrap_or(0)
}

fn any(truths: impl Iterator<Item = Truth>) -> Truth {
    let mut result = Ok(Some(false));
    for truth in truths {
        match truth {
            Ok(Some(true)) => return truth,
            Ok(Some(false)) => {}
            Ok(None) | Err(_) => result = result.and(truth),
        }
    }
    result
}

impl Operand {
    const fn is_input(&self) -> bool {
        matches!(self, Self::Input(_) | Self::Subquery(_))
    }

    pub(crate) fn values<'a>(&'a self, bindings: Bindings<'a>) -> &'a [Value] {
        match self {
            Self::Literal(value) => std::slice::from_ref(value),
            Self::Input(index) | Self::FormerLiteral(index) => &bindings.inputs[*index],
            Self::Subquery(index) => &bindings.subqueries[*index],
        }
    }
}

impl Collation {
    pub(crate) fn compare(self, first: &Value, second: &Value) -> Ordering {
        match (self, first, second) {
            (Self::Time, Value::Text(first), Value::Text(second)) => {
                instant(first).cmp(&instant(second))
            }
            _ => first.cmp(second),
        }
    }

    fn truth(self, value: &Value, wanted: Ordering, operand: &Value) -> Truth {
        match (value, operand) {
            (Value::Null, _) | (_, Value::Null) => Ok(None),
            (Value::Unchanged, _) => Err(Undecidable),
            _ if !self.can_compare(operand) => Err(Undecidable),
            (Value::Text(value), Value::Text(operand)) if matches!(self, Self::DateTime) => {
                Ok(Some(compare_times(value, operand)? == wanted))
            }
            _ if matches!(self, Self::Folded) && value != operand => {
                let folded = value.folded();
                let differs = folded != Value::Unchanged && folded != operand.folded();
                differs.then_some(Some(false)).ok_or(Undecidable)
            }
            _ => Ok(Some(self.compare(value, operand) == wanted)),
        }
    }

    /// True if the rows that equal `operand` can be found by its value.
    fn can_route(self, operand: &Value) -> bool {
        !matches!(self, Self::DateTime) && self.can_compare(operand)
    }

    fn can_compare(self, operand: &Value) -> bool {
        match (self, operand) {
            (_, Value::Unchanged) => false,
            (Self::Folded, _) => operand.folded() != Value::Unchanged,
            (Self::Numeric, Value::Text(text)) => text.trim().parse::<f64>().is_err(),
            _ => true,
        }
    }
}

/// Orders a `value` of a MySQL column and an `operand`, which the server can round to the precision
/// of that column.
fn compare_times(value: &str, operand: &str) -> Result<Ordering, Undecidable> {
    let parse = |text: &str| {
        let is_plain = |(index, byte): (usize, u8)| match index {
            4 | 7 => byte == b'-',
            10 => byte == b' ',
            _ => byte.is_ascii_digit() || b":.".contains(&byte),
        };
        let time = text.parse::<DateTime>().ok();
        time.filter(|_| text.bytes().enumerate().all(is_plain))
            .ok_or(Undecidable)
    };
    let distance = parse(value)?.duration_since(parse(operand)?);
    let step_s = if value.contains(':') { 1 } else { 86_400 };
    let may_be_rounded = operand.len() > value.len() && distance.as_secs().abs() < step_s;
    if may_be_rounded && !distance.is_zero() {
        return Err(Undecidable);
    }
    Ok(distance.cmp(&SignedDuration::ZERO))
}

/// Splits a Postgres date or timestamp into its signed year and a remainder that sorts as text.
fn instant(text: &str) -> (i64, &str) {
    match text
        .split_once('-')
        .map(|(year, rest)| (year.parse::<i64>(), rest))
    {
        Some((Ok(year), rest)) if rest.ends_with("BC") => (-year, rest),
        Some((Ok(year), rest)) => (year, rest),
        _ if text == "infinity" => (i64::MAX, ""),
        _ => (i64::MIN, ""),
    }
}
