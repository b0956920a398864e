"""Which of the values that a driver writes into the SQL share a parameter."""

import json

import pytest
from psycopg.types.json import Jsonb
from tidings.orm.parameters import from_psycopg


@pytest.mark.parametrize(
    "expected",
    [
        "SELECT f(a, $1) FROM t WHERE b = $2 GROUP BY f(a, $1) HAVING f(a, $1) > $3",
        "SELECT DISTINCT $1 || a FROM t ORDER BY $1 || a DESC",
        "SELECT f(a, $1), f(b, $2) FROM t GROUP BY a, b",
        # An enum and a text can be compared with equal strings.
        "SELECT a IN ($1), b IN ($2), a = ($3), b = ($4), a = ANY($5), b = ANY($6) GROUP BY a, b",
        "SELECT (SELECT a = $1 FROM t), (SELECT a = $2 FROM u) GROUP BY 1",
        "SELECT CASE WHEN c THEN $1 ELSE a END, CASE WHEN c THEN $2 ELSE b END GROUP BY 1, 2",
        # Otherwise these would not share a plan with statements whose values differ.
        "SELECT a FROM t WHERE a IN ($1::UUID, $2::UUID) AND b = $3::UUID GROUP BY a",
        "SELECT f(a, $1) FROM t ORDER BY f(a, $2)",
    ],
)
def test_equal_values_share_a_number_only_in_equal_expressions(expected: str) -> None:
    first, *rest = expected.split("$")
    sql = first + "".join(f"%s{part[1:]}" for part in rest)
    assert from_psycopg(sql, ["x"] * len(rest), are_inlined=True)[0] == expected


def test_each_execution_of_a_statement_compares_its_own_values() -> None:
    sql = "SELECT f(a, %s) FROM t GROUP BY f(a, %s)"
    for params, expected in [([1, 1], [1]), ([1, True], [1, True]), (["x", "x"], ["x"])]:
        assert from_psycopg(sql, params, are_inlined=True)[1] == expected


def test_a_string_stays_a_string_where_it_must_be_a_literal() -> None:
    converted = from_psycopg("SELECT date %s", ["'; --"], are_inlined=True)
    assert converted == ("SELECT date '''; --'", [])


def test_values_with_the_same_repr_keep_their_own_numbers() -> None:
    plans = [{"event": "subscription_changed", "plan": plan} for plan in ["pro", "max"]]
    sql = "SELECT f(a, %s), f(a, %s) FROM t GROUP BY a"
    _, values = from_psycopg(sql, [Jsonb(plan) for plan in plans], are_inlined=True)
    assert [json.loads(str(value)) for value in values] == plans
