//! Finds the forms of statements, and restores their texts.

use auth::Claims;
use database::Session;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::json;

use super::*;
use crate::input::Inputs;
use crate::posted::{self, Posted};

fn form(sql: &str, params: &Json, dialect: Dialect) -> Form {
    let form = Form::of(sql, params.as_array().unwrap(), dialect);
    form.unwrap().expect(sql)
}

/// What the database receives for `form`, without white space.
fn restored(form: &Form, dialect: Dialect) -> Result<(String, usize), String> {
    let posted = Posted {
        params: &form.classes,
        substitutions: &form.substitutions,
        search_path: &[],
        session: &Session::default(),
        stated_role: None,
        allowed_tables: &BTreeSet::new(),
    };
    let mut inputs = Inputs::new(dialect);
    let text = posted.substitute(&form.sql, dialect, &mut inputs)?;
    for input in &mut inputs.all {
        if let Some(Literal::Integer | Literal::BigInteger) = input.substitution.literal {
            input.kind = database::Type::Int;
        }
    }
    let template = inputs.template(&text);
    let params = posted::by_name(&form.params);
    let bound = inputs.bind(&Claims::new(Default::default(), None), &params);
    let statement = inputs.statement(&template, &bound.map_err(|error| format!("{error:?}"))?);
    Ok((statement.sql.replace(' ', ""), statement.params.len()))
}

#[test]
fn lists_and_compared_literals_become_inputs_and_are_restored() {
    for (sql, params, expected, values) in [
        (
            "a where org = 7 and id in ($1, $2, $3) and rank > $4 limit 20",
            json!([4, 5, 6, 0]),
            "a where org = $3 and id in ($2) and rank > $1 limit $4",
            json!([0, [4, 5, 6], 7, 20]),
        ),
        (
            "a where (b, c) not in ((1, $1::uuid), (-2, $2::uuid)) offset 40",
            json!(["x", "y"]),
            "a where (b, c) not in (($1, $2::uuid)) offset $3",
            json!([[1, -2], ["x", "y"], 40]),
        ),
        (
            "a where b in (CAST($1::text AS \"s\".\"E\"), CAST($2::text AS \"s\".\"E\"))",
            json!(["x", null]),
            "a where b in (CAST($1::text AS \"s\".\"E\"))",
            json!([["x", null]]),
        ),
        (
            "a where b = any (array['it''s', 'b']) and c like upper('%d') and 1.50 < e",
            json!([]),
            "a where b = any (array[ $1 ]) and c like upper($2) and $3 < e",
            json!([["it's", "b"], "%d", "1.50"]),
        ),
        (
            "a, (values (1, 'x'), (2, 'y')) v where b ->> 'k' between '1' and '5'",
            json!([]),
            "a, (values ($1, $2)) v where b ->> 'k' between $3 and $4",
            json!([[1, 2], ["x", "y"], "1", "5"]),
        ),
        (
            "a where b in ($1, $2) or c in ($1, $2)",
            json!([1, 2]),
            "a where b in ($1) or c in ($1)",
            json!([[1, 2]]),
        ),
    ] {
        let form = form(sql, &params, Dialect::Postgres);
        assert_eq!((&*form.sql, json!(form.params)), (expected, values));
        let count = params.as_array().unwrap().len();
        let original = (sql.replace(' ', ""), count);
        assert_eq!(restored(&form, Dialect::Postgres), Ok(original));
    }
}

#[test]
fn a_chain_of_keys_is_analysed_as_a_list_and_runs_as_a_chain() {
    let sql = "a where t.b = ? and t.c = 'x' or ((t.b = ?) and (t.c = 'y')) order by 1";
    let form = form(sql, &json!([1, 2]), Dialect::Sqlite);
    assert_eq!(form.sql, "a where (t.b, t.c) IN (($1, $2)) order by 1");
    let chain = "awhere((t.b=?1ANDt.c='x')OR(t.b=?2ANDt.c='y'))orderby1";
    assert_eq!(restored(&form, Dialect::Sqlite), Ok((chain.into(), 2)));
}

#[test]
fn a_list_has_the_widest_type_of_its_integers() {
    let sql = "a where b in ($1::INTEGER, $2::BIGINT) and c in (1, 5000000000)";
    let form = form(sql, &json!([1, 5_000_000_000_i64]), Dialect::Postgres);
    assert_eq!(form.sql, "a where b in ($1::BIGINT) and c in ($2)");
    assert_eq!(form.substitutions[1].literal, Some(Literal::BigInteger));
}

#[test]
fn a_list_of_whole_reals_can_contain_zero() {
    let form = form("a where b in (?, ?)", &json!([0.0, 7.0]), Dialect::Sqlite);
    assert_eq!(form.classes, [ParamClass::Real]);
}

#[test]
fn literals_stay_where_sqlite_makes_them_a_table() {
    let sql = "select * from (values (1, 'a'), (2, 'b'))";
    assert_eq!(form(sql, &json!([]), Dialect::Sqlite).sql, sql);
}

#[test]
fn what_decides_the_meaning_of_a_statement_stays() {
    for (sql, params) in [
        (
            "select 1, a -> 'b', f('c') where 1 = 1 order by 2",
            json!([]),
        ),
        ("a where due < 'today' and b in ('now', 'x')", json!([])),
        (
            "a where b = 007 or c = 0x10 or d = E'x' offset 0",
            json!([]),
        ),
        ("select (select b from a limit 1)", json!([])),
        (
            "sum(c) over (rows between 1 preceding and 2 following)",
            json!([]),
        ),
        ("select b = 1, count(*) from a group by b = 1", json!([])),
        (
            "select distinct b in (1, 2) from a order by b in (1,2)",
            json!([]),
        ),
        ("a where b in ($1, $2) and c = $1", json!([1, 2])),
        (
            "a where b in ($1, c) or b in ($2::int, $3::text)",
            json!([1, 2, 3]),
        ),
        (
            "a where a.b = $1 and c.d = $2 or a.b = $3 and c.d = $4",
            json!([1, 2, 3, 4]),
        ),
        ("a where b = $1 or c = $2 or b = $3 and d", json!([1, 2, 3])),
    ] {
        let form = form(sql, &params, Dialect::Postgres);
        assert_eq!((&*form.sql, form.substitutions), (sql, Vec::new()));
    }
}

#[test]
fn comments_and_zeros_do_not_divide_a_form() {
    let forms = [("a where b = $1 /* 1 */", 0), ("a where b = $1 -- 2", 7)];
    let [first, second] = forms.map(|(sql, value)| form(sql, &json!([value]), Dialect::Postgres));
    assert_eq!((first.sql, first.classes), (second.sql, second.classes));
}

#[test]
fn a_long_list_is_sorted_unless_its_items_are_rows() {
    let numbers = (0..=UNSORTED_LEN_MAX).rev();
    let set = Vec::from_iter(numbers.clone().map(|number| number.to_string())).join(", ");
    let rows = Vec::from_iter(numbers.map(|number| format!("({number}, 1)"))).join(", ");
    let sql = format!("a where b in ({set}) and (c, d) in ({rows})");
    let params = form(&sql, &json!([]), Dialect::Sqlite).params;
    assert_eq!(json!([params[0][0], params[1][0]]), json!([0, 500]));
}

#[test]
fn a_list_has_a_limit() {
    let sql = |len| format!("a where b in ({})", vec!["1"; len].join(","));
    assert!(Form::of(&sql(LIST_LEN_MAX), &[], Dialect::Sqlite).is_ok());
    let error = Form::of(&sql(LIST_LEN_MAX + 1), &[], Dialect::Sqlite).unwrap_err();
    assert!(error.starts_with("a list has 10001 items"), "{error}");
}

const TOKENS: &[&str] = &[
    "(",
    "(",
    ")",
    ")",
    "[",
    "]",
    ",",
    ".",
    "::",
    "-",
    "=",
    "=",
    "a",
    "a",
    "1",
    "2.5",
    "'b'",
    "$1",
    "and",
    "or",
    "in (",
    "(values",
    "any (array [",
    "where",
    "between",
    "limit",
    "as",
    "cast (",
    "group by",
    "(1, 2)",
    "a = 1",
    "a in ($1)",
    "(a = 1 or a = 2)",
    "distinct on (",
    "a.in (1)",
    "array",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3_000))]

    #[test]
    fn any_tokens_are_restored(
        tokens in prop::collection::vec(select(TOKENS), 0..12),
        dialect in select(&[Dialect::Postgres, Dialect::Sqlite][..]),
    ) {
        let sql = tokens.join(" ");
        let params = Vec::from_iter(sql.contains('$').then(|| json!(1)));
        if let Some(form) = Form::of(&sql, &params, dialect).unwrap()
            && let Ok((restored, _)) = restored(&form, dialect)
        {
            // A chain gains brackets, and SQLite's rows can lose VALUES.
            let essence = |sql: &str| {
                let sql = sql.to_lowercase().replace("values", "").replace('?', "$");
                let sql = sql.replace("$2", "$1");
                sql.replace(['(', ')', ' '], "")
            };
            prop_assert_eq!(essence(&restored), essence(&sql));
        }
    }
}
