//! Conditions in a form that can be compared, and what follows from a set of them.

use std::collections::{BTreeMap, BTreeSet};

use database::Type;

use super::expansion::{Expansion, ReadId};
use crate::routing::are_comparable;

/// In place of a column's index: the row as a whole.
pub(super) const WHOLE_ROW: usize = usize::MAX;

/// An expression without aliases. Equal terms have equal values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Term {
    Column(ReadId, usize),
    /// An input or a literal.
    Value(String),
    Node(Operator, Vec<Self>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operator {
    And,
    /// If one operand is a value, it is the second.
    Equal,
    Or,
    /// Any other, by its SQL.
    Other(String),
    /// A column that is tested only after its row has been combined with others, or ranked.
    TooLate,
}

impl Term {
    pub(super) fn other(label: impl Into<String>, operands: Vec<Self>) -> Self {
        Self::Node(Operator::Other(label.into()), operands)
    }

    /// It and all its operands.
    pub(super) fn parts(&self) -> Vec<&Self> {
        let mut parts = vec![self];
        let mut next = 0;
        while let Some(&part) = parts.get(next) {
            if let Self::Node(_, operands) = part {
                parts.extend(operands);
            }
            next += 1;
        }
        parts
    }

    pub(super) const fn read(&self) -> Option<ReadId> {
        match self {
            Self::Column(read, _) => Some(*read),
            _ => None,
        }
    }

    /// The reads whose columns it has.
    pub(super) fn reads(&self) -> BTreeSet<ReadId> {
        self.parts().into_iter().filter_map(Self::read).collect()
    }

    pub(super) fn equality(&self) -> Option<(&Self, &Self)> {
        match self {
            Self::Node(Operator::Equal, operands) => Some((&operands[0], &operands[1])),
            _ => None,
        }
    }

    fn map_columns(&self, replace: &impl Fn(ReadId, usize) -> Self) -> Self {
        match self {
            Self::Column(read, column) => replace(*read, *column),
            Self::Value(_) => self.clone(),
            Self::Node(operator, operands) => {
                let operands = operands.iter().map(|operand| operand.map_columns(replace));
                Self::Node(operator.clone(), operands.collect())
            }
        }
    }
}

/// What is true whenever a row of one read can affect the result.
pub(super) struct Facts<'a> {
    expansion: &'a Expansion<'a>,
    reads: BTreeSet<ReadId>,
    /// For a column or a value, a smaller term that it equals.
    equals: BTreeMap<Term, Term>,
    /// The conditions, with each column replaced by the smallest that it equals.
    conditions: BTreeSet<Term>,
}

impl<'a> Facts<'a> {
    pub(super) fn new(expansion: &'a Expansion<'a>, conditions: &[Term]) -> Self {
        let mut facts = Self {
            expansion,
            reads: conditions.iter().flat_map(Term::reads).collect(),
            equals: BTreeMap::new(),
            conditions: BTreeSet::new(),
        };
        for (left, right) in conditions.iter().filter_map(Term::equality) {
            facts.add_equality(left, right);
        }
        while let Some((first, second)) = facts.find_same_row() {
            let width = expansion.occurrence(first).fields.len();
            for column in (0..width).chain([WHOLE_ROW]) {
                facts.unite(&Term::Column(first, column), &Term::Column(second, column));
            }
        }
        let mut known = Vec::from(conditions);
        // A column that equals anything is not NULL, and so equals itself.
        for (left, _) in conditions.iter().filter_map(Term::equality) {
            known.push(Term::Node(Operator::Equal, vec![left.clone(); 2]));
        }
        facts.conditions = known.iter().map(|term| facts.canonical(term)).collect();
        facts
    }

    pub(super) fn are_equal(&self, first: &Term, second: &Term) -> bool {
        self.smallest(first) == self.smallest(second)
    }

    pub(super) fn is_same_row(&self, first: ReadId, second: ReadId) -> bool {
        let [first, second] = [first, second].map(|read| Term::Column(read, WHOLE_ROW));
        self.are_equal(&first, &second)
    }

    /// True if `conditions` hold with the reads that `renamed` gives, and with any read of the same
    /// table in place of each other one.
    pub(super) fn satisfy(
        &self,
        conditions: &[Term],
        renamed: &mut BTreeMap<ReadId, ReadId>,
    ) -> bool {
        let Some((first, rest)) = conditions.split_first() else {
            return true;
        };
        let Some(open) = first
            .reads()
            .into_iter()
            .find(|read| !renamed.contains_key(read))
        else {
            let goal = first.map_columns(&|read, column| Term::Column(renamed[&read], column));
            return self.imply(&self.canonical(&goal)) && self.satisfy(rest, renamed);
        };
        let table = self.expansion.table(open);
        for &read in &self.reads {
            if read == open || table.is_some() && self.expansion.table(read) == table {
                renamed.insert(open, read);
                if self.expansion.take_step() && self.satisfy(conditions, renamed) {
                    return true;
                }
            }
        }
        renamed.remove(&open);
        false
    }

    fn imply(&self, goal: &Term) -> bool {
        match goal {
            _ if self.conditions.contains(goal) => true,
            Term::Node(Operator::And, parts) => parts.iter().all(|part| self.imply(part)),
            Term::Node(Operator::Or, choices) => {
                let is_narrower = |known: &Term| match known {
                    Term::Node(Operator::Or, own) => own.iter().all(|one| choices.contains(one)),
                    _ => false,
                };
                choices.iter().any(|choice| self.imply(choice))
                    || self.conditions.iter().any(is_narrower)
            }
            _ => false,
        }
    }

    /// Ignores an equality that can hold between different values, such as `'Ann'` and `'ann'`.
    fn add_equality(&mut self, left: &Term, right: &Term) {
        let expansion = self.expansion;
        let stored = |term: &Term| match term {
            Term::Column(read, column) => expansion.stored_column(*read, *column),
            _ => None,
        };
        let Some(column) = stored(left) else {
            return;
        };
        if let Term::Value(value) = right {
            // The same claim is 7 beside one column, and '07' beside another.
            let type_name = match column.kind {
                Type::Int | Type::Text => "",
                _ => &column.type_name,
            };
            if are_comparable(column, column) {
                let typed = format!("{value} as {:?} {type_name}", column.kind);
                self.unite(left, &Term::Value(typed));
            }
        } else if stored(right).is_some_and(|other| are_comparable(column, other)) {
            self.unite(left, right);
        }
    }

    /// Two reads of one table that have equal keys, and are not yet known to be one row.
    fn find_same_row(&self) -> Option<(ReadId, ReadId)> {
        let is_new_pair = |&(first, second): &(ReadId, ReadId)| {
            let is_equal = |&column: &usize| {
                self.are_equal(&Term::Column(first, column), &Term::Column(second, column))
            };
            self.expansion.table(first) == self.expansion.table(second)
                && !self.is_same_row(first, second)
                && self.expansion.take_step()
                && self
                    .expansion
                    .keys(first)
                    .any(|key| key.iter().all(is_equal))
        };
        let mut pairs = self.reads.iter().flat_map(|&first| {
            let earlier = self.reads.range(..first);
            earlier.map(move |&second| (first, second))
        });
        pairs.find(is_new_pair)
    }

    fn unite(&mut self, first: &Term, second: &Term) {
        let mut pair = [first, second].map(|term| self.smallest(term).clone());
        pair.sort();
        let [smaller, larger] = pair;
        if smaller != larger {
            self.equals.insert(larger, smaller);
        }
    }

    fn smallest<'t>(&'t self, mut term: &'t Term) -> &'t Term {
        while let Some(smaller) = self.equals.get(term) {
            term = smaller;
        }
        term
    }

    fn canonical(&self, term: &Term) -> Term {
        term.map_columns(&|read, column| self.smallest(&Term::Column(read, column)).clone())
    }
}
