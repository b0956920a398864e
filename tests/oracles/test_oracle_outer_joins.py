"""Generated ORs across inner and outer joins equal the database after every commit."""

import os
import random

from query_cases import Case, assert_live
from read_counts import assert_no_repairs

SEED = int(os.environ.get("TIDINGS_TEST_SEED", "1"))
TABLES = ["a", "b", "c"]
COLUMNS = ["x_id", "y_id", "status"]
JOINS = ["join", "left join", "left join", "right join", "full join"]


def query(rng):
    def column(tables):
        return f"{rng.choice(tables)}.{rng.choice(['id', *COLUMNS])}"

    def test(tables):
        forms = ["{} = :n"] * 5 + ["{} = 2", "{} > 4", "{} is null", "{} is not null"]
        return rng.choice(forms).format(column(tables))

    def branch():
        return " and ".join(test(TABLES) for _ in range(rng.choice([1, 1, 2])))

    def join(left, right, factor):
        value = column(left)
        if rng.random() < 0.2:
            value = f"coalesce({value}, {column(left)})"
        sql = f" {rng.choice(JOINS)} {factor} on {column(right)} = {value}"
        return f"{sql} and {test(left + right)}" if rng.random() < 0.3 else sql

    sql = "select a.id as a, b.id as b, c.id as c from a"
    if rng.random() < 0.3:
        sql += join(["a"], ["b", "c"], f"(b{join(['b'], ['c'], 'c')})")
    else:
        sql += join(["a"], ["b"], "b") + join(["a", "b"], ["c"], "c")
    condition = " or ".join(branch() for _ in range(rng.choice([1, 2, 2, 3])))
    sql += f" where ({condition})" + rng.choice(["", "", f" and {test(TABLES)}"])
    sql += " order by 1, 2, 3" + rng.choice(["", " limit 2"])
    return Case(sql, {"n": 1} if ":n" in sql else {})


def write(rng):
    def value():
        return rng.choice(["null", 1, *range(1, 8)])

    table = rng.choice(TABLES)
    key = rng.randint(1, 7)
    delete = f"delete from {table} where id = {key}"
    insert = f"insert into {table} values ({key}, {value()}, {value()}, {value()})"
    update = f"update {table} set {rng.choice(COLUMNS)} = {value()} where id = {key}"
    return rng.choice([delete, f"begin; {delete}; {insert}; commit", update, update])


def test_results_equal_the_database_after_every_commit(app):
    rng = random.Random(SEED)
    columns = ", ".join(f"{name} integer" for name in COLUMNS)
    for table in TABLES:
        app.sql(f"create table {table} (id integer primary key, {columns})")
    for _ in range(200):
        app.sql(write(rng))
    app.env["TIDINGS_LIMITS_WEB_WATCHES_PER_SOCKET"] = "1000"
    cases = [query(rng) for _ in range(60)]
    subscriber = assert_live(app, cases, [write(rng) for _ in range(60)])
    assert sum(len(states) > 1 for states in subscriber.states.values()) > len(cases) / 2
    assert_no_repairs(app)
