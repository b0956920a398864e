//! Infers the types of inputs from their use. Those that Postgres reports take precedence.

use std::cmp::Ordering;
use std::sync::Arc;

use database::{Catalog, Column, Type};
use sqlparser::tokenizer::Token;

use crate::bind::{Expr, Op, Tree};
use crate::clause::at;
use crate::clock::TextSource;
use crate::input::{Inputs, Source};
use crate::text::{Edit, Text};
use crate::value_type::Structure;

pub(crate) fn infer(tree: &Tree, inputs: &mut Inputs) {
    // In `meta ->> 'zip' = coalesce(:zip, '')`, the default says nothing about the other side.
    let is_untyped_test = |test: &&Arc<Expr>| {
        let is_untyped = |arg: &Arc<Expr>| arg.ty.kind == Type::Any && arg.ty.origin.is_none();
        matches!(test.op, Op::Compare(Ordering::Equal, _) | Op::Is(_))
            && test.args.iter().any(is_untyped)
    };
    let untyped = Vec::from_iter(
        tree.exprs
            .iter()
            .filter(is_untyped_test)
            .flat_map(|test| &test.args),
    );
    for expr in &tree.exprs {
        match (&expr.op, &expr.args[..]) {
            (Op::Assign, [column, value]) => {
                expect(value, column.ty.kind, inputs);
                if let Some(index) = value.input() {
                    inputs.all[index].is_nullable = column.ty.is_nullable;
                }
            }
            (
                Op::Add | Op::Between(_) | Op::Compare(..) | Op::In(_) | Op::Is(_),
                [first, rest @ ..],
            ) => {
                for other in rest {
                    unify(first, other, inputs);
                    if let (Op::Is(_), Some(index)) = (&expr.op, other.input()) {
                        inputs.all[index].is_nullable = true;
                    }
                }
            }
            (Op::Cast(_), [operand]) => expect(operand, expr.ty.kind, inputs),
            (Op::Textual, operands) => {
                for operand in operands {
                    expect(operand, Type::Text, inputs);
                }
            }
            (Op::Call(name), [first, second, ..])
                if is_coalesce(name) && !untyped.iter().any(|other| Arc::ptr_eq(other, expr)) =>
            {
                unify(first, second, inputs);
            }
            (Op::Call(name), [.., text]) if ["lower", "upper", "instr"].contains(&&**name) => {
                expect(text, Type::Text, inputs);
            }
            _ => {}
        }
    }
}

/// Marks the claims that are stored in or compared with a column that has numeric affinity.
pub(crate) fn mark_numeric_claims(tree: &Tree, catalog: &Catalog, inputs: &mut Inputs) {
    for expr in &tree.exprs {
        let mut columns = expr
            .args
            .iter()
            .filter_map(|arg| arg.ty.stored_column(catalog));
        if matches!(
            expr.op,
            Op::Assign | Op::Compare(..) | Op::In(_) | Op::Is(_)
        ) && columns.any(has_numeric_affinity)
        {
            for index in expr.args.iter().filter_map(|arg| arg.input()) {
                let input = &mut inputs.all[index];
                input.is_numeric_claim = matches!(input.source, Source::Claim(_));
            }
        }
    }
}

/// In a SQLite query, neither the URL nor the database says whether `10115` is a number or text.
/// Returns edits that repeat each such test for equality with the text:
/// `meta ->> 'zip' = :zip` becomes `(meta ->> 'zip' = ?1 OR meta ->> 'zip' = ?2)`.
pub(crate) fn accept_text_too(
    tree: &Tree,
    text: &Text,
    catalog: &Catalog,
    inputs: &mut Inputs,
) -> Result<Vec<Edit>, String> {
    let mut edits = Vec::new();
    for test in &tree.exprs {
        let (Op::Compare(Ordering::Equal, is_negated) | Op::In(is_negated) | Op::Is(is_negated)) =
            test.op
        else {
            continue;
        };
        let mut columns = test
            .args
            .iter()
            .filter_map(|arg| arg.ty.stored_column(catalog));
        let params = Vec::from_iter(test.args.iter().flat_map(|arg| untyped_params(arg, inputs)));
        // The tests of a simple CASE have no text of their own.
        if params.is_empty() || test.sql.is_empty() || columns.any(has_numeric_affinity) {
            continue;
        }
        let mut ranges = text.find(&test.sql).into_iter();
        let range = ranges.find(|range| params.iter().all(|param| range.contains(&param.position)));
        let Some(range) = range else {
            let name = &params[0].name;
            return Err(format!(
                "`:{name}` can be a number or text; write `cast(:{name} as TYPE)`"
            ));
        };
        let mut copy = text.slice(range.clone());
        for param in params {
            let index = inputs.add(Source::ParamText(param.name));
            inputs.all[index].is_list = param.is_list;
            copy.lexemes[param.position - range.start].token =
                Token::Placeholder(format!("${index}"));
        }
        let connective = if is_negated { "AND" } else { "OR" };
        edits.push(text.edit(at(range.start), "(")?);
        edits.push(text.edit(at(range.end), &format!("{connective} {copy})"))?);
    }
    Ok(edits)
}

/// True for a SQLite column such as DATETIME or DECIMAL, which reads digits in text as a number.
pub(crate) fn has_numeric_affinity(column: &Column) -> bool {
    let name = &column.type_name;
    column.kind == Type::Any && !name.is_empty() && name != "any" && !name.contains("blob")
}

struct UntypedParam {
    name: String,
    is_list: bool,
    position: usize,
}

/// The untyped parameters whose value `operand` can be.
fn untyped_params(operand: &Expr, inputs: &Inputs) -> Vec<UntypedParam> {
    let in_args = || {
        operand
            .args
            .iter()
            .flat_map(|arg| untyped_params(arg, inputs))
            .collect()
    };
    match &operand.op {
        Op::Input(index, position) => match &inputs.all[*index] {
            input if let (Source::Param(name), Type::Any) = (&input.source, input.kind) => {
                vec![UntypedParam {
                    name: name.clone(),
                    is_list: input.is_list,
                    position: *position,
                }]
            }
            _ => Vec::new(),
        },
        Op::Call(name) if is_coalesce(name) || name == "nullif" => in_args(),
        Op::Collate | Op::Row => in_args(),
        _ => Vec::new(),
    }
}

fn unify(left: &Expr, right: &Expr, inputs: &mut Inputs) {
    if let (Op::Row, Op::Row) = (&left.op, &right.op) {
        for (left, right) in left.args.iter().zip(&right.args) {
            unify(left, right, inputs);
        }
    }
    for (operand, other) in [(left, right), (right, left)] {
        expect(operand, implied_kind(other), inputs);
        let collation = operand
            .ty
            .collation
            .as_ref()
            .or(other.ty.collation.as_ref());
        for source in operand
            .ty
            .text_sources
            .iter()
            .filter(|_| collation.is_some())
        {
            if let TextSource::Input(index) = source {
                inputs.all[*index].collation = collation.cloned();
            }
        }
    }
}

/// The type of an input that is compared with `expr`. Any number can be compared with `n + 1`, and
/// computed JSON is compared as text.
fn implied_kind(expr: &Expr) -> Type {
    match (&expr.op, expr.ty.kind) {
        (Op::Collate, Type::Any) => Type::Text,
        (Op::Call(name), _) if name == "abs" => Type::Any,
        (Op::Call(name), Type::Any) if is_coalesce(name) || name == "min" || name == "max" => {
            let mut kinds = expr.args.iter().map(|arg| implied_kind(arg));
            kinds.find(|kind| *kind != Type::Any).unwrap_or(Type::Any)
        }
        (_, Type::Json) if expr.ty.structure != Structure::Unknown => Type::Any,
        (
            Op::Add | Op::Any | Op::Case | Op::Literal | Op::Other,
            Type::Bool | Type::Int | Type::Float,
        ) => Type::Any,
        (_, kind) => kind,
    }
}

fn expect(expr: &Expr, kind: Type, inputs: &mut Inputs) {
    if let Some(index) = expr
        .input()
        .filter(|index| inputs.all[*index].kind == Type::Any)
    {
        inputs.all[index].kind = kind;
    }
}

fn is_coalesce(name: &str) -> bool {
    name == "coalesce" || name == "ifnull"
}
