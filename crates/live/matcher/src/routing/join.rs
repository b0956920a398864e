//! The values by which a row leads into the reaches of its children.

use database::{Row, Type, Value};
use sql::{Conversion, Link, ReadPlan};

use super::index::tuple_term;
use super::store::{Entry, PartitionId, Role};
use crate::results::encode::split_element;

/// One value for each column of a link.
pub(super) struct Join {
    pub(super) child: usize,
    pub(super) path: usize,
    /// [`Value::Unchanged`] stands for one that only the database knows.
    pub(super) values: Row,
    pub(super) is_converted: bool,
    term: u64,
}

impl Join {
    pub(super) const fn entry(&self, partition: PartitionId) -> Entry {
        Entry {
            term: self.term,
            role: Role::join(self.child, self.path),
            partition,
        }
    }
}

/// The joins of a row in the reach `parent`. Unless it `converts`, only those of plain columns.
pub(super) fn joins(
    plan: &ReadPlan,
    parent: usize,
    row: &[Value],
    converts: bool,
) -> impl Iterator<Item = Join> {
    let is_followed = move |link: &Link| link.parent == parent && (converts || link.is_plain());
    let links = plan.links().filter(move |(.., link)| is_followed(link));
    links.flat_map(move |(child, path, link)| {
        let reach = &plan.reaches[child];
        let kind = |position: usize| reach.table.columns[link.columns[position]].kind;
        let (single, several) = values(link, row, kind);
        // A trace looks up `"A"` as it is, but changes arrive as `"a"`.
        let folded = single
            .as_ref()
            .filter(|_| !link.is_plain())
            .map(|values| link.fold(values));
        let folded = folded.filter(|folded| Some(folded) != single.as_ref());
        single
            .into_iter()
            .chain(folded)
            .chain(several)
            .map(move |values| Join {
                child,
                path,
                term: tuple_term(reach.id, &link.columns, &values),
                values,
                is_converted: !link.is_plain(),
            })
    })
}

/// Returns one tuple or, for an array, one for each element. `kind` has the child's types.
fn values(link: &Link, row: &[Value], kind: impl Fn(usize) -> Type) -> (Option<Row>, Vec<Row>) {
    let pairs = link.parent_columns.iter().zip(&link.conversions);
    let convert = |(column, conversion): (&usize, &Conversion)| match (&row[*column], conversion) {
        (Value::Int(int), Conversion::Text) => int.to_string().as_str().into(),
        // A column of SQLite can hold these whatever its type.
        (Value::Float(_) | Value::Blob(_), Conversion::Text) => Value::Unchanged,
        (value, _) => value.clone(),
    };
    let tuple = Row::from_iter(pairs.map(convert));
    let mut conversions = link.conversions.iter();
    let position = conversions.position(|conversion| *conversion == Conversion::Elements);
    let Some((position, Value::Text(array))) = position.map(|at| (at, &tuple[at])) else {
        return (Some(tuple), Vec::new());
    };
    let elements = elements(array, kind(position)).unwrap_or_else(|| vec![Value::Unchanged]);
    let with_element = |element| {
        let mut tuple = tuple.clone();
        tuple[position] = element;
        tuple
    };
    (None, elements.into_iter().map(with_element).collect())
}

/// The elements of a Postgres array such as `[0:1][1:2]={{1,2},{NULL,3}}`, without NULL.
fn elements(array: &str, kind: Type) -> Option<Vec<Value>> {
    let mut rest = &array[array.find('{')?..];
    let mut elements = Vec::new();
    loop {
        rest = rest.trim_start_matches(['{', '}', ',']);
        if rest.is_empty() {
            return Some(elements);
        }
        let (element, after) = split_element(rest)?;
        match element {
            Some(digits) if kind == Type::Int => elements.push(Value::Int(digits.parse().ok()?)),
            Some(text) => elements.push(text.as_str().into()),
            None => {}
        }
        rest = after;
    }
}
