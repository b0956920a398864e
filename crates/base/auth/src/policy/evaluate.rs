//! Evaluates the tree of an expression. The parent module has the rules.

use std::cmp::Ordering;

use serde_json::{Map, Value};

use super::parser::{Comparison, Node, Root};
use super::value::{Equality, Term, is_equal, is_same_id};
use crate::Claims;

/// The inputs of one evaluation.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) claims: &'a Claims,
    pub(super) params: &'a Map<String, Value>,
    /// What a param that is not in `params` evaluates to.
    pub(super) absent_param: Term<'a>,
}

impl<'a> Context<'a> {
    pub(super) fn truth(self, node: &'a Node) -> Option<bool> {
        match node {
            Node::All(nodes) => combine(nodes.iter().map(|node| self.truth(node)), false),
            Node::Any(nodes) => combine(nodes.iter().map(|node| self.truth(node)), true),
            Node::Not(node) => self.truth(node).map(|is_true| !is_true),
            Node::Compare(left, comparison, right) => self.compare(left, *comparison, right),
            Node::Literal(_) | Node::Member(..) => self.term(node).truth(),
        }
    }

    fn term(self, node: &'a Node) -> Term<'a> {
        match node {
            Node::Literal(value) => Term::Of(value),
            Node::Member(Root::Claims, _) if self.claims.is_anonymous() => Term::Senseless,
            Node::Member(Root::Claims, path) => {
                member(self.claims.members(), path).map_or(Term::NULL, Term::Of)
            }
            Node::Member(Root::Params, path) => {
                member(self.params, path).map_or(self.absent_param, Term::Of)
            }
            _ => Term::from_truth(self.truth(node)),
        }
    }

    fn compare(self, left: &'a Node, comparison: Comparison, right: &'a Node) -> Option<bool> {
        let order = || self.term(left).order(self.term(right));
        match comparison {
            Comparison::Contains => self.contains(left, right),
            Comparison::Equal => self.equals(left, right),
            Comparison::Less => order().map(Ordering::is_lt),
            Comparison::LessOrEqual => order().map(Ordering::is_le),
            Comparison::More => order().map(Ordering::is_gt),
            Comparison::MoreOrEqual => order().map(Ordering::is_ge),
            Comparison::Unequal => self.equals(left, right).map(|is_equal| !is_equal),
        }
    }

    fn equals(self, left: &'a Node, right: &'a Node) -> Option<bool> {
        match (left, right) {
            (other, Node::Literal(Value::Null)) | (Node::Literal(Value::Null), other) => {
                self.is_null(other)
            }
            _ => {
                let left_value = self.term(left).non_null()?;
                let right_value = self.term(right).non_null()?;
                Some(equality(left, right)(left_value, right_value))
            }
        }
    }

    fn is_null(self, node: &'a Node) -> Option<bool> {
        if matches!(node, Node::Member(Root::Claims, _)) && self.claims.is_anonymous() {
            return Some(true);
        }
        self.term(node).value().map(Value::is_null)
    }

    fn contains(self, list: &'a Node, element: &'a Node) -> Option<bool> {
        match (self.term(list).value()?, self.term(element).value()?) {
            // A missing param is an empty list, but a missing claim could have had any element.
            (Value::Null, _) => matches!(list, Node::Member(Root::Params, _)).then_some(false),
            (Value::Array(items), Value::Null) => items.iter().all(Value::is_null).then_some(false),
            (Value::Array(items), wanted) => {
                let is_equal = equality(list, element);
                Some(items.iter().any(|item| is_equal(item, wanted)))
            }
            (Value::Object(members), Value::String(name)) => Some(members.contains_key(name)),
            (Value::String(text), Value::String(wanted)) => Some(match list {
                Node::Member(Root::Claims, path) => {
                    Claims::elements(path, text).contains(&&**wanted)
                }
                _ => text.split_whitespace().any(|word| word == wanted),
            }),
            _ => None,
        }
    }
}

fn equality(left: &Node, right: &Node) -> Equality {
    let is_param = |node: &Node| matches!(node, Node::Member(Root::Params, _));
    if is_param(left) || is_param(right) {
        is_same_id
    } else {
        is_equal
    }
}

fn member<'a>(root: &'a Map<String, Value>, path: &[String]) -> Option<&'a Value> {
    let (first, rest) = path.split_first()?;
    rest.iter()
        .try_fold(root.get(first)?, |value, name| value.as_object()?.get(name))
}

/// Returns `decisive` if any operand is, unknown if any is, and otherwise the opposite.
fn combine(truths: impl Iterator<Item = Option<bool>>, decisive: bool) -> Option<bool> {
    let mut combined = Some(!decisive);
    for truth in truths {
        match truth {
            Some(truth) if truth == decisive => return Some(decisive),
            Some(_) => {}
            None => combined = None,
        }
    }
    combined
}
