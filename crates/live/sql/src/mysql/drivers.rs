//! Finds the parameters whose meaning depends on the application's driver.
//!
//! MySQL gives a prepared parameter the type of the operand next to it, while a literal has its
//! own. A recording does not say which of the two the driver has sent, and we always prepare.
//!
//! | condition | value | as a literal | as a parameter |
//! |---|---|---|---|
//! | `a_time in (?, ?)` | `'10:00:00'` | finds 10:00 | finds nothing |
//! | `a_year = ?` | `20` | finds 2020 | finds nothing |
//! | `coalesce(price, ?)` | `'1.1'` | is text | is a number |

use database::{Catalog, Type};

use super::comparisons::is_comparison;
use super::functions::is_among;
use crate::bind::{Expr, Op, Tree};
use crate::form::Literal;
use crate::input::{Input, Inputs};
use crate::posted::ParamClass;

/// The functions that convert their arguments to one type.
const UNIFYING: &str = "coalesce|field|greatest|if|ifnull|least|nullif";

/// The functions and the cast that return a `time`.
const TIMES_OF_DAY: &str = "current_time|curtime|maketime|sec_to_time|time|timediff|utc_time";

pub(crate) fn depends_on_driver(tree: &Tree, catalog: &Catalog, inputs: &Inputs) -> bool {
    let param = |expr: &Expr| {
        let input = &inputs.all[expr.input()?];
        let is_bound = input.substitution.literal.is_none();
        (is_bound && input.class != Some(ParamClass::Null)).then_some(input)
    };
    let mut parents = tree
        .exprs
        .iter()
        .filter(|expr| is_comparison(expr) || unifies(expr) || matches!(expr.op, Op::Add));
    parents.any(|parent| {
        let operands = parent
            .args
            .iter()
            .filter(|arg| arg.fields().iter().any(|field| field.input().is_none()));
        let mut pairs = operands.flat_map(|operand| {
            let others = parent.args.iter();
            others.flat_map(|other| operand.fields().iter().zip(other.fields()))
        });
        pairs.any(|(operand, other)| {
            param(other).is_some_and(|param| !is_typed_alike(parent, operand, param, catalog))
        })
    })
}

/// Marks the literals in conditions such as `id = 7` and `id in (7, 8)`, which compare an integer
/// column only with integers. As parameters, they let all pages share one prepared statement.
pub(crate) fn mark_bindable_literals(tree: &Tree, catalog: &Catalog, inputs: &mut Inputs) {
    let tests = tree.exprs.iter();
    for test in tests.filter(|expr| is_comparison(expr) && !unifies(expr)) {
        let operand = &test.args[0];
        let column = operand.ty.stored_column(catalog);
        if operand.column().is_none() || column.is_none_or(|column| column.kind != Type::Int) {
            continue;
        }
        let is_integer = |index: &usize| {
            let literal = inputs.substitution(*index).literal;
            matches!(literal, Some(Literal::Integer | Literal::BigInteger))
        };
        let values = test.args[1..].iter();
        let integers: Option<Vec<_>> = values.map(|arg| arg.input().filter(is_integer)).collect();
        for index in integers.unwrap_or_default() {
            inputs.all[index].is_bindable_literal = true;
        }
    }
}

fn unifies(expr: &Expr) -> bool {
    match &expr.op {
        Op::Case => true,
        // The binder has made it up for `CASE a WHEN b`.
        Op::Compare(..) => expr.sql.is_empty(),
        Op::Call(name) => is_among(name, UNIFYING),
        _ => false,
    }
}

/// True if `param` means the same as a literal, next to `operand` among the arguments of `parent`.
fn is_typed_alike(parent: &Expr, operand: &Expr, param: &Input, catalog: &Catalog) -> bool {
    let uses = |types: &str| {
        let parts = operand.parts().into_iter();
        let mut columns = parts.filter_map(|part| part.ty.stored_column(catalog));
        columns.any(|column| is_among(&column.type_name, types))
    };
    let is_time_of_day =
        |op: &Op| matches!(op, Op::Call(name) | Op::Cast(name) if is_among(name, TIMES_OF_DAY));
    let is_json = operand.ty.kind == Type::Json
        || matches!(&operand.op, Op::Call(name) if name == "json_extract");
    let has_row = parent.args.iter().any(|arg| matches!(arg.op, Op::Row));
    let has_two_sides = matches!(parent.op, Op::Compare(..) | Op::Is(_)) && !has_row;
    let is_string = param.class == Some(ParamClass::Text);
    match operand.ty.kind {
        Type::Bool => true,
        _ if operand.input().is_some() => true,
        _ if uses("year") || operand.contains(&is_time_of_day) => false,
        _ if uses("float|time") => has_two_sides && operand.column().is_some(),
        _ if is_json => has_two_sides,
        Type::Enum | Type::Text | Type::Uuid => true,
        Type::Time => is_string && !unifies(parent),
        _ if is_string => !unifies(parent) && (param.kind == Type::Int || !uses("bigint")),
        _ => true,
    }
}
