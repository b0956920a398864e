//! Reduces the statements that differ only in their values to one *form*, which is planned once.
//!
//! ```text
//! posted   where org = 7 and id in ($1, $2, $3) and rank > $4 limit 20     [4, 5, 6, 0]
//! form     where org = $3 and id in ($2) and rank > $1 limit $4            [0, [4, 5, 6], 7, 20]
//! ```
//!
//! A list keeps one item, and becomes one input for each of its columns. A literal becomes an input
//! if it is compared with something, or is a row count. This works on tokens, and needs no schema.
//!
//! Only our analysis sees the form. The database runs the author's literals and lists, which
//! `restore` puts back, so that it can use a partial index on `org = 7`, for example. MySQL has
//! no such indexes, and gets some integers as parameters; see `mysql::drivers`.
//!
//! What is not recognised stays as it is, and only costs a further plan.

mod lists;
mod restore;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use database::Dialect;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use self::lists::{List, ListColumn};
pub(crate) use self::restore::Original;
pub(crate) use self::values::Literal;
use self::values::{Reader, Value};
use crate::posted::ParamClass;
use crate::text::Text;
use crate::window::SUBQUERY_VALUES_MAX;

/// The items of one list. The database converts some of them for us, as it would a subquery's.
const LIST_LEN_MAX: usize = SUBQUERY_VALUES_MAX;

/// Longer sets of integers are sorted, because a handle holds them as their differences.
const UNSORTED_LEN_MAX: usize = 500;

/// A statement without its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Form {
    /// Its placeholders are `$1` and so on.
    pub sql: String,
    /// The value of each placeholder. That of a list is an array.
    pub params: Vec<Json>,
    /// The class of each value, or of a list's items.
    pub classes: Vec<ParamClass>,
    /// What each placeholder stands for. Empty if all are the author's own.
    pub substitutions: Vec<Substitution>,
    /// The number in the form of each of the author's parameters, unless it is in a list.
    pub numbers: Vec<Option<usize>>,
    /// For each placeholder, the indexes of the author's parameters that give its value.
    sources: Vec<Vec<usize>>,
}

/// What the author wrote in place of a form's placeholder. By default, a parameter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Substitution {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) literal: Option<Literal>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) list: Option<ListSyntax>,
}

impl Substitution {
    /// True if the value is an array, with an element for each item of a list.
    pub const fn is_list(self) -> bool {
        self.list.is_some()
    }
}

/// What separates the items of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ListSyntax {
    Comma,
    /// `a = 1 AND b = 2 OR a = 3 AND b = 4`, which the form has as `(a, b) IN (($1, $2))`.
    Or,
}

/// Identifies a list of parameters, which the author can use several times.
type ListKey = (ListSyntax, Vec<usize>);

impl Form {
    /// The form of a posted statement. Planning reports what is wrong with one that has none.
    pub fn of(sql: &str, params: &[Json], dialect: Dialect) -> Result<Option<Self>, String> {
        let reader = Reader::new(sql, params, dialect).ok();
        let form = reader.map(|reader| Self::read(sql, &reader, reader.variable_literals()));
        form.transpose()
    }

    /// Like [`of`](Self::of), but every literal that can be a reading of the clock is a value.
    pub fn of_recorded(sql: &str, params: &[Json], dialect: Dialect) -> Result<Self, String> {
        let reader = Reader::new(sql, params, dialect)?;
        let mut literals = reader.timestamps();
        literals.extend(reader.variable_literals());
        literals.sort_by_key(|(range, _)| range.end);
        literals.dedup_by_key(|(range, _)| range.end);
        Self::read(sql, &reader, literals)
    }

    /// What the form of one text depends on, of each of its `params`.
    pub fn traits(params: &[Json]) -> Vec<(ParamClass, bool)> {
        let traits = |value| (ParamClass::of(value), value == "0");
        params.iter().map(traits).collect()
    }

    /// The form of the same text with other `params` of the same traits, without reading it again.
    /// Returns `None` if the form can depend on their values.
    pub fn with_values(&self, params: &[Json]) -> Option<Self> {
        let mut form = self.clone();
        for (index, sources) in self.sources.iter().enumerate() {
            let mut values = sources.iter().map(|source| params.get(*source).cloned());
            let is_list = self
                .substitutions
                .get(index)
                .is_some_and(|written| written.is_list());
            form.params[index] = match (is_list, self.classes[index]) {
                _ if sources.is_empty() => continue,
                (true, ParamClass::Real) => return None,
                (true, _) => values.collect::<Option<_>>()?,
                (false, _) => values.next()??,
            };
        }
        Some(form)
    }

    /// `literals` are those that become values, unless they must stay.
    fn read(
        sql: &str,
        reader: &Reader<'_>,
        mut literals: Vec<(Range<usize>, (Literal, Json))>,
    ) -> Result<Self, String> {
        let mut lists = lists::find(reader);
        if let Some(list) = lists.iter().find(|list| list.len() > LIST_LEN_MAX) {
            return Err(format!(
                "a list has {} items, and the limit is {LIST_LEN_MAX}; use a join or a subquery",
                list.len()
            ));
        }
        literals.retain(|(range, _)| !lists.iter().any(|list| list.range.contains(&range.start)));
        let list_ranges = lists.iter().filter(|list| list.has_literals());
        let list_ranges = list_ranges.map(|list| &list.range);
        let repeated = reader.repeated(literals.iter().map(|(range, _)| range).chain(list_ranges));
        literals.retain(|(range, _)| !repeated.contains(&range.start));
        lists.retain(|list| !repeated.contains(&list.range.start));
        while drop_entangled(&mut lists, reader) {}

        let mut builder = Builder::new(reader, &lists);
        for list in &lists {
            builder.add_list(list);
        }
        for (range, (literal, value)) in literals {
            builder.add_literal(range, literal, value);
        }
        builder.finish(sql)
    }

    /// True if a statement that has a form cannot be planned without it.
    pub fn is_too_long(sql: &str, dialect: Dialect) -> bool {
        Text::new(sql, dialect).is_err()
    }
}

/// Removes the lists that have a parameter which is also used outside an equal list, because
/// Postgres gives all its uses one type. Returns true if there were any.
fn drop_entangled(lists: &mut Vec<List>, reader: &Reader<'_>) -> bool {
    let mut uses = vec![0; reader.params.len()];
    for index in reader.placeholders.values() {
        uses[*index] += 1;
    }
    let mut copies: BTreeMap<ListKey, usize> = BTreeMap::new();
    for key in lists.iter().flat_map(List::keys) {
        *copies.entry(key).or_default() += 1;
    }
    let is_entangled = |key: ListKey| {
        let mut own_uses: BTreeMap<usize, usize> = BTreeMap::new();
        for index in &key.1 {
            *own_uses.entry(*index).or_default() += copies[&key];
        }
        own_uses.iter().any(|(index, count)| uses[*index] > *count)
    };
    let count = lists.len();
    lists.retain(|list| !list.keys().any(&is_entangled));
    lists.len() < count
}

/// Numbers the placeholders of a form: the author's own first, so that errors can name them.
struct Builder<'a> {
    reader: &'a Reader<'a>,
    form: Form,
    edits: Vec<(Range<usize>, String)>,
    lists: BTreeMap<ListKey, usize>,
    /// The numbers of the lists whose order matters.
    ordered: BTreeSet<usize>,
}

impl<'a> Builder<'a> {
    fn new(reader: &'a Reader<'a>, lists: &[List]) -> Self {
        let mut builder = Self {
            reader,
            form: Form {
                sql: String::new(),
                params: Vec::new(),
                classes: Vec::new(),
                substitutions: Vec::new(),
                numbers: vec![None; reader.params.len()],
                sources: Vec::new(),
            },
            edits: Vec::new(),
            lists: BTreeMap::new(),
            ordered: BTreeSet::new(),
        };
        let mut kept = reader.placeholders.clone();
        kept.retain(|position, _| !lists.iter().any(|list| list.range.contains(position)));
        for index in BTreeSet::from_iter(kept.values().copied()) {
            let value = reader.params[index].clone();
            let number = builder.add(value, reader.class(index), Substitution::default());
            builder.form.numbers[index] = Some(number);
            builder.form.sources[number - 1] = vec![index];
        }
        for (position, index) in kept {
            let number = builder.form.numbers[index].expect("each kept parameter has a number");
            if reader.text.is_offset(position) {
                builder.form.classes[number - 1] = reader.offset_class(index);
            }
            let placeholder = format!("${number}");
            builder.edits.push((position..position + 1, placeholder));
        }
        builder
    }

    fn add_literal(&mut self, range: Range<usize>, literal: Literal, value: Json) {
        let substitution = Substitution {
            literal: Some(literal),
            list: None,
        };
        let number = self.add(value, literal.class(), substitution);
        let text = &self.reader.text;
        let placeholder = if text.is(range.start, "timestamp|timestamptz") {
            format!("${number}::{}", text.lexemes[range.start].spelling)
        } else {
            format!("${number}")
        };
        self.edits.push((range, placeholder));
    }

    fn add_list(&mut self, list: &List) {
        let fields = list.columns.iter().map(|column| {
            let number = self.add_column(list.syntax, column);
            self.ordered.extend((!list.is_set()).then_some(number));
            format!("{}${number}{}", column.before, column.after)
        });
        let fields = Vec::from_iter(fields).join(", ");
        let item = format!("{}{fields}{}", list.before, list.after);
        self.edits.push((list.range.clone(), item));
    }

    fn add_column(&mut self, syntax: ListSyntax, column: &ListColumn) -> usize {
        let key = column.key(syntax);
        if let Some(number) = key.as_ref().and_then(|key| self.lists.get(key)) {
            return *number;
        }
        let values = column.values.iter().map(|value| match value {
            Value::Param(index) => self.reader.params[*index].clone(),
            Value::Literal(_, json) => json.clone(),
        });
        let substitution = Substitution {
            literal: column.literal,
            list: Some(syntax),
        };
        let number = self.add(values.collect(), column.class, substitution);
        if let Some(key) = key {
            self.form.sources[number - 1].clone_from(&key.1);
            self.lists.insert(key, number);
        }
        number
    }

    /// Returns the new placeholder's number.
    fn add(&mut self, value: Json, class: ParamClass, substitution: Substitution) -> usize {
        self.form.params.push(value);
        self.form.sources.push(Vec::new());
        self.form.classes.push(class);
        self.form.substitutions.push(substitution);
        self.form.params.len()
    }

    fn sort_long_sets(&mut self) {
        for (index, substitution) in self.form.substitutions.iter().enumerate() {
            if let Json::Array(values) = &mut self.form.params[index]
                && substitution.is_list()
                && values.len() > UNSORTED_LEN_MAX
                && !self.ordered.contains(&(index + 1))
            {
                values.sort_by_key(|value| value.as_i64().or_else(|| Some(value.as_f64()? as i64)));
            }
        }
    }

    fn finish(mut self, original: &str) -> Result<Form, String> {
        let mut substitutions = self.form.substitutions.iter();
        if substitutions.all(|substitution| *substitution == Substitution::default()) {
            self.form.substitutions.clear();
            let has_hash_comment = match self.reader.text.dialect {
                Dialect::Mysql => original.contains('#'),
                Dialect::Postgres | Dialect::Sqlite => false,
            };
            // A comment can differ for each request, as one with a trace ID does.
            let has_comment =
                original.contains("/*") || original.contains("--") || has_hash_comment;
            if !has_comment && self.form.params.len() == self.reader.params.len() {
                original.clone_into(&mut self.form.sql);
                return Ok(self.form);
            }
        }
        self.sort_long_sets();
        let mut text = self.reader.text.clone();
        let edits = self.edits.into_iter();
        let edits = edits.map(|(range, sql)| text.edit(range, &sql));
        text.apply(edits.collect::<Result<_, _>>()?);
        self.form.sql = text.to_string();
        Ok(self.form)
    }
}

#[cfg(test)]
mod tests;
